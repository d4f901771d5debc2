package memory

// This file decides whose memories and turns a read for a model gets.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// A scopedRequest is a request that reads for a model.
type scopedRequest interface {
	GetNamespace() []string
	GetMetadata() map[string]string
	GetUser() string
}

// checkScope refuses an empty user, which is usually an unset variable.
func checkScope(req scopedRequest) error {
	for _, key := range subject.UserKeys() {
		if value, has := req.GetMetadata()[key]; has && value == "" {
			return graph.Invalidf("metadata", "has an empty %s; name the user, or leave the entry out", key)
		}
	}
	return cmp.Or(graph.CheckMemoryKey("namespace", req.GetNamespace(), ""), graph.CheckMetadata("metadata", req.GetMetadata()))
}

// A scope is what a request names.
type scope struct {
	namespace []string
	// metadata includes the user.
	metadata selection.Metadata
	// isOnePersons is set if all data belongs to one person, whatever users it names.
	isOnePersons bool
}

func (s scope) namesUser() bool {
	return s.metadata[subject.User] != "" || subject.HasUserKey(s.metadata)
}

// excludesUsers reports whether the scope has only the sessions without a user.
func (s scope) excludesUsers() bool { return len(s.metadata) == 0 && !s.isOnePersons }

// isOfNobody reports whether the same holds for its memories.
func (s scope) isOfNobody() bool { return s.excludesUsers() && len(s.namespace) == 0 }

// memoryFilter returns the filter by which the index finds at least the memories of the scope.
func (s scope) memoryFilter() search.MemoryFilter {
	if s.isOfNobody() {
		return search.MemoryFilter{Metadata: map[string]string{subject.User: ""}, KeysOptional: true, Recallable: true}
	}
	return search.MemoryFilter{Namespace: s.namespace, Metadata: s.metadata, KeysOptional: len(s.namespace) > 0, Recallable: true}
}

// sessionFilter is like memoryFilter for sessions. entries is the metadata of the request.
func (s scope) sessionFilter(entries map[string]string) map[string]string {
	if !s.excludesUsers() {
		return entries
	}
	withoutUser := map[string]string{}
	for _, key := range subject.UserKeys() {
		withoutUser[key] = ""
	}
	return withoutUser
}

// inScope reports whether a node is in the scope. Agents and templates belong to nobody, and are in every scope.
func (r *rule) inScope(n *pb.Node) bool {
	if stored.Memory(n) != nil {
		return r.hasMemory(n, r.lookup.ResolveMemory(n))
	}
	if id := sessionIDOf(n); id != "" {
		return r.session(id).inScope
	}
	return r.isOnePersons || !r.hasUser(n)
}

// hasMemory reports whether a memory with some metadata is in the scope. Under a namespace it may lack an entry, but it
// may not name another user under either key.
func (r *rule) hasMemory(n *pb.Node, metadata subject.Resolved) bool {
	if r.isOfNobody() {
		return !r.hasUser(n)
	}
	has := func(key string) bool {
		_, found := metadata[key]
		return found
	}
	wanted := map[string]string{}
	for key, value := range r.metadata {
		if len(r.namespace) == 0 || slices.ContainsFunc(subject.Keys(key), has) {
			wanted[key] = value
		} else if slices.Contains(subject.UserKeys(), key) && subject.HasUserKey(metadata) {
			wanted[subject.User] = value
		}
	}
	return isUnder(stored.Memory(n), r.namespace) && r.lookup.Has(metadata, wanted)
}

func isUnder(m *pb.Memory, namespace []string) bool {
	return m != nil && len(m.Namespace) >= len(namespace) && slices.Equal(m.Namespace[:len(namespace)], namespace)
}

// hasUser reports whether a session or a record has a user, also a masked one or that of a source.
func (r *rule) hasUser(n *pb.Node) bool {
	if subject.HasUserKey(n.GetSession().GetMetadata()) || subject.HasUserKey(graph.OriginOf(n).GetMetadata()) {
		return true
	}
	users, err := usersOf(r.st, n)
	return !r.nodes.OK(err) || len(users) > 0
}

func sessionIDOf(n *pb.Node) string { return cmp.Or(n.GetSession().GetId(), n.GetSessionId()) }

// sessionTraits are what the rule needs of a session.
type sessionTraits struct{ exists, inScope, isPrivate, isShared bool }

func (r *rule) session(id string) sessionTraits {
	s, known := r.sessions[id]
	if known {
		return s
	}
	n := r.nodes.Node(id)
	if id != "" {
		isPrivate, err := stored.IsPrivateChat(r.st.Graph, id, n.GetSession())
		s.isPrivate = !r.nodes.OK(err) || isPrivate
	}
	if n.GetSession() != nil {
		metadata, err := r.lookup.Resolve(r.st.Graph, n)
		s.exists = r.nodes.OK(err)
		isExcluded := r.excludesUsers() && r.hasUser(n)
		s.inScope = !isExcluded && r.lookup.Has(metadata, r.metadata)
		s.isShared = r.isShared(n)
	}
	r.sessions[id] = s
	return s
}

// isShared reports whether a session, or the sources of a memory, had several users. A message does not say whose it is,
// so it may be about someone else.
func (r *rule) isShared(n *pb.Node) bool {
	if r.isOnePersons && !r.namesUser() {
		return false
	}
	several, err := r.lookup.HasSeveralUsers(r.st.Graph, n)
	return !r.nodes.OK(err) || several
}

// isFromSharedSession reports whether a node is in a shared session, or is a fact that was extracted from one.
func (r *rule) isFromSharedSession(n *pb.Node) bool {
	m := stored.Memory(n)
	if m == nil {
		return r.session(sessionIDOf(n)).isShared
	}
	return m.Metadata[stored.ExtractedByMetadata] != "" && slices.ContainsFunc(m.SessionIds, func(id string) bool {
		if s := r.session(id); s.exists {
			return s.isShared
		}
		return r.isShared(n) // the deletion of a session copies its users to its memories
	})
}

// isPrivate reports whether a node is in a private session, or is a memory that came from one.
func (r *rule) isPrivate(n *pb.Node) bool {
	m := stored.Memory(n)
	if m == nil {
		return r.session(sessionIDOf(n)).isPrivate
	}
	return slices.ContainsFunc(m.SessionIds, func(id string) bool {
		s := r.session(id)
		return s.isPrivate || !s.exists && stored.HasPrivateMark(m.Metadata)
	})
}

package memory

// One tenant holds the data of many users, and a model must get only that of the user whom it answers. A recall with the
// user "ada" must not return Bob's messages, and neither must a recall that names no user. This file resolves a request
// into a row of the table under "Recall" in docs/reference/rules/memory.md, and tests nodes against that row.

import (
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

// checkScope refuses a user that comes from an unset variable, because all visitors would share that user's memory.
func checkScope(req scopedRequest) error {
	const remedy = "which is the text of an unset variable; name the user, or recall nothing for this visitor"
	if subject.IsUnset(req.GetUser()) {
		return graph.Invalidf("user", "is %q, %s", req.GetUser(), remedy)
	}
	for _, key := range subject.UserKeys() {
		value, has := req.GetMetadata()[key]
		if has && value == "" {
			return graph.Invalidf("metadata", "has an empty %s; name the user, or leave the entry out", key)
		}
		if subject.IsUnset(value) {
			return graph.Invalidf("metadata", "has the %s %q, %s", key, value, remedy)
		}
	}
	// Without a user, only the namespace keeps users apart.
	if i := slices.IndexFunc(req.GetNamespace(), subject.IsUnset); i >= 0 && !namesUser(req) {
		return graph.Invalidf("namespace", "has the element %q, %s", req.GetNamespace()[i], remedy)
	}
	if err := graph.CheckMemoryKey("namespace", req.GetNamespace(), ""); err != nil {
		return err
	}
	return graph.CheckMetadata("metadata", req.GetMetadata())
}

func namesUser(req scopedRequest) bool {
	return req.GetUser() != "" || subject.HasUserKey(req.GetMetadata())
}

// A scopeKind is a row of the table. The user counts as an entry of the metadata.
type scopeKind int

const (
	// withoutUser has the memories and the sessions without a user.
	withoutUser scopeKind = iota
	// byNamespace has the memories under a namespace. Recall reads no turns, and MCP's tools only sessions without a user.
	byNamespace
	// byMetadata has the memories and the sessions with some entries.
	byMetadata
	// byBoth has the memories under a namespace, unless an entry differs, and the sessions with the entries.
	byBoth
)

// A scope is what a request may read.
type scope struct {
	kind      scopeKind
	namespace []string
	// metadata includes the user.
	metadata selection.Metadata
	// isOnePersons is set if all data belongs to one person, whatever users it names.
	isOnePersons bool
	// allowsShared is set if the scope has the sessions that had several users.
	allowsShared bool
}

func newScope(req scopedRequest, isOnePersons bool) (scope, error) {
	metadata, err := selection.NewMetadata(req.GetMetadata(), "", req.GetUser())
	if err != nil {
		return scope{}, err
	}
	s := scope{namespace: req.GetNamespace(), metadata: metadata, isOnePersons: isOnePersons}
	s.allowsShared = isOnePersons && !namesUser(req)
	switch {
	case len(s.namespace) > 0 && len(metadata) > 0:
		s.kind = byBoth
	case len(s.namespace) > 0:
		s.kind = byNamespace
	case len(metadata) > 0, isOnePersons: // no entries select everything
		s.kind = byMetadata
	default:
		s.kind = withoutUser
	}
	return s, nil
}

// memoryFilter returns the filter by which the index finds at least the memories of the scope.
func (s scope) memoryFilter() search.MemoryFilter {
	switch s.kind {
	case withoutUser:
		return search.MemoryFilter{Metadata: map[string]string{subject.User: ""}, KeysOptional: true, Recallable: true}
	case byMetadata:
		return search.MemoryFilter{Metadata: s.metadata, Recallable: true}
	default:
		return search.MemoryFilter{Namespace: s.namespace, Metadata: s.metadata, KeysOptional: true, Recallable: true}
	}
}

// sessionFilter is like memoryFilter for sessions. entries is the metadata of the request.
func (s scope) sessionFilter(entries map[string]string) map[string]string {
	if s.kind != withoutUser {
		return entries
	}
	noUser := map[string]string{}
	for _, key := range subject.UserKeys() {
		noUser[key] = ""
	}
	return noUser
}

// inScope reports whether a node is in the scope. Agents and templates have no user, and are in every scope.
func (r *rule) inScope(n *pb.Node) bool {
	if stored.Memory(n) != nil {
		return r.hasMemory(n, r.lookup.ResolveMemory(n))
	}
	if id := sessionIDOf(n); id != "" {
		return r.session(id).inScope
	}
	return r.isOnePersons || !r.hasUser(n)
}

// hasSession reports whether a session with some metadata is in the scope.
func (r *rule) hasSession(n *pb.Node, metadata subject.Resolved) bool {
	switch r.kind {
	case withoutUser, byNamespace:
		return r.isOnePersons || !r.hasUser(n)
	default:
		return r.lookup.Has(metadata, r.metadata)
	}
}

// hasMemory reports whether a memory with some metadata is in the scope.
func (r *rule) hasMemory(n *pb.Node, metadata subject.Resolved) bool {
	switch r.kind {
	case withoutUser:
		return !r.hasUser(n)
	case byNamespace:
		return isUnder(stored.Memory(n), r.namespace)
	case byMetadata:
		return r.lookup.Has(metadata, r.metadata)
	default:
		return isUnder(stored.Memory(n), r.namespace) && r.lookup.Has(metadata, r.entriesToMatch(metadata))
	}
}

// entriesToMatch returns the entries of the scope that a memory under its namespace must have. The memory may lack an
// entry, but it may not name another user under either key.
func (s scope) entriesToMatch(metadata subject.Resolved) map[string]string {
	has := func(key string) bool {
		_, found := metadata[key]
		return found
	}
	wanted := map[string]string{}
	for key, value := range s.metadata {
		if slices.ContainsFunc(subject.Keys(key), has) {
			wanted[key] = value
		} else if slices.Contains(subject.UserKeys(), key) && subject.HasUserKey(metadata) {
			wanted[subject.User] = value
		}
	}
	return wanted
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

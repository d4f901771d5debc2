package memory

// An update seldom repeats whose a memory is. If a put replaces Ada's "Works at Initech" and sends only the new text, the memory would
// leave her recalls and escape her erasure. This file decides what a memory takes over from the one that it replaces or supersedes.

import (
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// checkSameUser refuses a put with `user` that replaces a memory of another user. A key is unique in its namespace, not for
// each user.
func (p *planner) checkSameUser(put *Put, old *pb.Node) {
	if put.user == "" || !hasUser(old) {
		return
	}
	lookup := p.Snap.NewLookup()
	isSame := lookup.Has(lookup.ResolveMemory(old), map[string]string{subject.User: put.user})
	if !isSame && !lookup.IsUndecided("user_id") && !lookup.IsUndecided("user") {
		p.OK(graph.Invalidf(put.Path+"user", "differs from that of memory %s, which the put would replace: give each user a namespace", old.Id))
	}
}

func hasUser(n *pb.Node) bool {
	metadata := stored.Memory(n).GetMetadata()
	return slices.ContainsFunc(subject.UserKeys(), func(key string) bool { return metadata[key] != "" })
}

// inherit gives a memory the subjects of the version that it replaces, which may be nil. The new value is often made
// from the old one, and a caller that passes masked metadata back cannot name the subject again.
func (p *planner) inherit(n, old *pb.Node) {
	if hasUser(old) && !hasUser(n) {
		p.lostUser[n.Id] = true
	}
	dropped := p.Snap.Digester().Dropped(stored.Memory(old).GetMetadata(), stored.Memory(n).Metadata)
	n.Recording.SubjectDigests = subject.Union(n.Recording.SubjectDigests, old.GetRecording().GetSubjectDigests(), dropped)
	subject.AddNames(n, old.GetRecording().GetOwnership().GetUsers())
}

// inheritMetadata copies the metadata of a superseded memory to a successor whose put has no metadata but cues,
// and only the user to one whose put names none. It runs before the plugins, which may have been enabled since the
// predecessor was stored.
func (b *Batch) inheritMetadata(state *txn.Snapshot) error {
	p := newPlanner(state)
	for _, put := range b.Puts {
		if put.inherits() {
			_, put.predecessor = p.resolve(&pb.MemoryRef{Id: put.Supersedes}, put.Path)
			metadata := userEntries(put.predecessor.GetMetadata())
			if len(put.sent) == 0 {
				maps.Copy(metadata, stored.SuccessorMetadata(put.predecessor))
			}
			maps.Copy(metadata, put.Metadata)
			put.Metadata = metadata
			put.clipCues()
		}
	}
	return p.Err
}

// statesUser reports whether the caller has sent a key of a user. An empty value says that the memory has none.
func (p *Put) statesUser() bool { return len(userEntries(p.sent)) > 0 }

// userEntries returns a copy of the entries that name a user.
func userEntries(metadata map[string]string) map[string]string {
	users := map[string]string{}
	for _, key := range subject.UserKeys() {
		if value, has := metadata[key]; has {
			users[key] = value
		}
	}
	return users
}

// keepUser gives a memory whose put names no user that of the version that it replaces in place.
func (p *planner) keepUser(put *Put, n, old *pb.Node) {
	if put.statesUser() || hasUser(n) || !hasUser(old) || p.hasSourceOfOtherUser(put, old) {
		return
	}
	m := stored.Memory(n)
	metadata := userEntries(stored.Memory(old).Metadata)
	maps.Copy(metadata, m.Metadata)
	m.Metadata = metadata
	p.OK(graph.Moved(graph.CheckMemory(m), "", put.Path))
}

// dropInheritedUser takes back the user that inheritMetadata gave a successor, if its sources are another user's.
func (p *planner) dropInheritedUser(put *Put, n, superseded *pb.Node) {
	if put.predecessor == nil || !hasUser(superseded) || !p.hasSourceOfOtherUser(put, superseded) {
		return
	}
	for _, key := range subject.UserKeys() {
		delete(stored.Memory(n).Metadata, key)
	}
}

// hasSourceOfOtherUser reports whether a source of a put has a user, and not that of a memory.
func (p *planner) hasSourceOfOtherUser(put *Put, old *pb.Node) bool {
	owner := p.usersOf(old)
	nodes := stored.NewCache(p.Snap.Graph)
	return slices.ContainsFunc(put.SourceIds, func(id string) bool {
		source := nodes.Node(id)
		if source.GetSessionId() != "" {
			source = nodes.Node(source.SessionId)
		}
		users, err := usersOf(p.Snap, source)
		return p.OK(cmp.Or(err, nodes.Err)) && users.Differ(owner)
	})
}

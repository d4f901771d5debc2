package record

// This file commits the merges of sessions, many to a command.

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// MergeSessions moves sessions without a key into those that they belong to, each atomically. Messages that both have
// become one. It skips a merge if either session is gone, closed or held. A session that is too large to move takes the
// key and the metadata of the other instead.
func MergeSessions(t *txn.Txn, merges ...Merge) error {
	merges = resolveMerges(merges)
	if err := commitMerges(t, merges, (*planner).moveSessions); err != nil {
		return err
	}
	return commitMerges(t, merges, (*planner).adoptKeys)
}

// resolveMerges returns the merges without repeats, each with the sessions that the earlier ones leave.
func resolveMerges(merges []Merge) (resolved []Merge) {
	movedTo := map[string]string{}
	current := func(id string) string {
		for movedTo[id] != "" {
			id = movedTo[id]
		}
		return id
	}
	for _, m := range merges {
		m.From = current(m.From)
		m.Into = current(m.Into)
		if m.From != m.Into {
			movedTo[m.From] = m.Into
			resolved = append(resolved, m)
		}
	}
	return resolved
}

// commitMerges commits plans until all merges are handled. plan returns how many it has handled, at least one.
func commitMerges(t *txn.Txn, merges []Merge, plan func(*planner, []Merge) int) error {
	for len(merges) > 0 {
		done := 0
		_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
			p := newPlanner(t, snap)
			done = plan(p, merges)
			return p.plan(), p.Err
		})
		isRefused := txn.HasReason(err, graph.ReasonNotRearranged, graph.ReasonHeld)
		if err != nil && !isRefused {
			return err
		}
		if isRefused && done > 1 { // one session must not prevent the merges of the others
			for half := range slices.Chunk(merges[:done], (done+1)/2) {
				if err := commitMerges(t, half, plan); err != nil {
					return err
				}
			}
		}
		merges = merges[done:]
	}
	return nil
}

// mergeable returns the sessions of a merge, and whether it may be made.
func (p *planner) mergeable(m Merge) (from, into *session, ok bool) {
	from, into = p.session(m.From), p.session(m.Into)
	if from != nil && into == nil && m.Anchor != "" {
		into = p.session(p.Node(m.Anchor).GetSessionId())
	}
	return from, into, from != into && from.rearrangeable() && into.rearrangeable() && !p.isKeyed(from.ID) && !p.haveOtherUsers(from, into)
}

// moveSessions plans the first merges, as many as one command can hold.
func (p *planner) moveSessions(merges []Merge) (done int) {
	defer p.requireOneCommand()
	// The members and the files of a session are read from the store, which lacks those that this plan moves.
	grown, hasNewFile := map[string]bool{}, map[string]bool{}
	moved, bytes := 0, 0
	for i, m := range merges {
		if grown[m.From] || hasNewFile[m.Into] || moved >= graph.MaxMergedNodes {
			return i
		}
		from, into, ok := p.mergeable(m)
		if !ok {
			continue
		}
		if into.ID != m.Into && i > 0 { // resolveMerges did not know this session, so the merge gets a plan of its own
			return i
		}
		members, ok := p.members(from, 0, graph.MaxMergedNodes)
		if !ok {
			continue
		}
		before := len(p.writes)
		p.current = into
		p.merge(from, members)
		bytes += stepBytes(p.writes[before:])
		if bytes > maxPlanBytes && before > 0 {
			p.writes = p.writes[:before]
			return i
		}
		if bytes > planBytes || into.ID != m.Into {
			return i + 1
		}
		moved += len(members) + 1
		grown[m.Into] = true
		hasNewFile[m.Into] = slices.ContainsFunc(members, func(n *pb.Node) bool { return n.Type == stored.MediaType })
	}
	return len(merges)
}

// showMerged makes the later merges of the plan see the result of this one.
func (m *merger) showMerged(members []*pb.Node) {
	for id := range m.successor {
		m.Nodes[id] = nil
	}
	for _, member := range members {
		if n := proto.CloneOf(m.Nodes[member.Id]); n != nil {
			n.SessionId = m.current.ID
			m.remember(n)
		}
	}
	clear(m.pending) // a later change must follow the next move, so it cannot be folded into these writes
}

// adoptKeys gives the sessions that were not moved the key and the metadata of the other.
func (p *planner) adoptKeys(merges []Merge) (done int) {
	for _, m := range merges {
		if from, into, ok := p.mergeable(m); ok && p.isKeyed(into.ID) {
			p.current = from
			n := p.edit(p.Node(from.ID))
			n.Recording.SessionKeys = p.Node(into.ID).Recording.SessionKeys
			p.put(n, "").SubjectDigests = []byte(from.subjects)
			p.mergeMetadata(into)
		}
	}
	return len(merges)
}

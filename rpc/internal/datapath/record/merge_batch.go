package record

// This file commits the merges of sessions, many to a command.

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// MergeSessions moves sessions without a key into those that they belong to, each atomically. Messages that both have
// become one. It skips a merge if either session is gone, closed or held. A session that is too large to move takes the
// key and the metadata of the other instead.
func MergeSessions(t *txn.Txn, merges ...routing.Merge) error {
	merges = resolveMerges(merges)
	if err := commitMerges(t, merges, moveSessions); err != nil {
		return err
	}
	return commitMerges(t, merges, adoptKeys)
}

// resolveMerges returns the merges without repeats, each with the sessions that the earlier ones leave.
func resolveMerges(merges []routing.Merge) (resolved []routing.Merge) {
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
func commitMerges(t *txn.Txn, merges []routing.Merge, plan func(*txn.Draft, []routing.Merge) int) error {
	for len(merges) > 0 {
		done := 0
		_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
			d := txn.NewDraft(t, snap)
			done = plan(d, merges)
			return d.Plan(), d.Err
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

// moveSessions plans the first merges, as many as one command can hold.
func moveSessions(d *txn.Draft, merges []routing.Merge) (done int) {
	defer d.RequireOneCommand()
	// The members and the files of a session are read from the store, which lacks those that this plan moves.
	grown := map[string]bool{}
	hasNewFile := map[string]bool{}
	moved := 0
	bytes := 0
	for i, m := range merges {
		if grown[m.From] || hasNewFile[m.Into] || moved >= graph.MaxMergedNodes {
			return i
		}
		from, into, ok := routing.Mergeable(d, m)
		if !ok {
			continue
		}
		if into.ID != m.Into && i > 0 { // resolveMerges did not know this session, so the merge gets a plan of its own
			return i
		}
		members, ok := d.Members(from, 0, graph.MaxMergedNodes)
		if !ok {
			continue
		}
		before := len(d.Steps)
		merge(d, into, from, members)
		bytes += txn.StepBytes(d.Steps[before:])
		if bytes > maxPlanBytes && before > 0 {
			d.Steps = d.Steps[:before]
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
		m.draft.Nodes[id] = nil
	}
	for _, member := range members {
		if n := proto.CloneOf(m.draft.Nodes[member.Id]); n != nil {
			n.SessionId = m.into.ID
			m.draft.Remember(n)
		}
	}
	m.draft.Seal() // a later change must follow the next move, so it cannot be folded into these writes
}

// adoptKeys gives the sessions that were not moved the key and the metadata of the other.
func adoptKeys(d *txn.Draft, merges []routing.Merge) (done int) {
	for _, m := range merges {
		if from, into, ok := routing.Mergeable(d, m); ok && d.IsKeyed(into.ID) {
			n := d.Edit(d.Node(from.ID))
			n.Recording.SessionKeys = d.Node(into.ID).Recording.SessionKeys
			d.PutSession(from, n)
			mergeMetadata(d, from, into)
			routing.InheritPrivateMark(d, into, from)
		}
	}
	return len(merges)
}

package erase

// This file erases memories with their sessions and subjects. Every other record outside sessions that has an origin, such
// as a dataset item, is found, counted and deleted as a memory is.

import (
	"context"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

// memoriesOf returns a test for the memories that an erasure covers. The record has the subject only as salted hashes.
func memoriesOf(e *logpb.Erasure, draft erasure.Draft) func(stored.Node) bool {
	sessions := map[string]bool{}
	for _, s := range e.Sessions {
		sessions[s.Id] = true
	}
	marked, calls := markSet(draft.MemoryDigests), markSet(draft.CallDigests)
	return func(s stored.Node) bool {
		m := graph.OriginOf(s.Node)
		if slices.ContainsFunc(m.GetSessionIds(), func(id string) bool { return sessions[id] }) {
			return true
		}
		if uint64(s.Record.Created) > e.BeganAt {
			return false
		}
		if len(marked) > 0 && marked[string(memoryMark(s.Id))] { // in a backup it may not have the subject yet
			return true
		}
		if o := s.Recording.Origin; o != nil && isMarked(o, marked, calls) {
			return true
		}
		for key, value := range m.GetMetadata() {
			if isSubject(e, &draft, subjectText(key, value)) {
				return true
			}
		}
		return slices.ContainsFunc(s.Recording.SubjectDigests, func(d []byte) bool {
			return isSubject(e, &draft, string(d))
		})
	}
}

// isMarked reports whether an origin names an erased record, call or trace.
func isMarked(o *pb.Origin, records, calls map[string]bool) bool {
	return slices.ContainsFunc(o.SourceIds, func(id string) bool { return records[string(memoryMark(id))] }) ||
		slices.ContainsFunc(o.CallIds, func(id string) bool { return calls[string(record.CallMark(id))] }) ||
		calls[string(record.TraceMark(o.TraceId))] || calls[string(record.TraceMark(strings.ToLower(o.TraceId)))]
}

// addMemories adds the memories that a plan with all its sessions covers. matcher, if not nil, counts those of the
// others that it cannot compare with the subject.
func (p *erasurePlan) addMemories(st *txn.Snapshot, matcher *subject.Matcher) error {
	covers := memoriesOf(p.Erasure, p.draft)
	for s, err := range stored.WithOwnSubjects(st.Graph) {
		if err != nil {
			return err
		}
		if covers(s) || matcher != nil && matcher.MatchesMemory(s.Node) {
			p.addMemory(s)
		}
	}
	return nil
}

// addMarked adds the records that only the marks of a plan find, such as one that named a trace before that arrived.
func (p *erasurePlan) addMarked(st *txn.Snapshot) error {
	covers, added := memoriesOf(p.Erasure, p.draft), markSet(p.draft.MemoryDigests)
	for s, err := range stored.OutsideSessions(st.Graph, func(k *stored.Kind) bool {
		return k.Subjects == stored.OwnAndSources && k.Type != stored.MemoryType
	}) {
		if err != nil {
			return err
		}
		if covers(s) && !added[string(memoryMark(s.Id))] {
			p.addMemory(s)
		}
	}
	return nil
}

func (p *erasurePlan) addMemory(s stored.Node) {
	if created := uint64(s.Record.Created); !p.AllDeleted && (len(p.Sessions) == 0 && p.Memories == 0 || created < p.draft.FirstRevision) {
		p.draft.FirstRevision = created
	}
	p.addMark(&p.draft.MemoryDigests, maxMemoryMarks, memoryMark(s.Id))
	p.Memories++
}

// hasDerivedMemories reports whether a memory names a session, which may no longer exist.
func hasDerivedMemories(st *txn.Snapshot, sessionID string) (bool, error) {
	for _, err := range st.Graph.Lookup(0, graph.ReferenceKey(sessionID)) {
		return err == nil, err
	}
	return false, nil
}

// eraseMemories deletes the memories that erasures cover. Their sessions are gone, so no put can derive another from them.
// One may still be derived from a memory that this deletes, so it looks again until it finds none.
func (a remover) eraseMemories(ctx context.Context, t graph.Tenant, of []*logpb.Erasure) error {
	var tests []func(stored.Node) bool
	for _, e := range of {
		tests = append(tests, memoriesOf(e, erasure.DraftOf(e)))
	}
	erased := map[string]bool{}
	covers := func(s stored.Node) bool {
		return slices.ContainsFunc(graph.OriginOf(s.Node).GetSourceIds(), func(id string) bool { return erased[id] }) ||
			slices.ContainsFunc(tests, func(covers func(stored.Node) bool) bool { return covers(s) })
	}
	for before := -1; len(erased) > before; {
		before = len(erased)
		if err := a.deleteMemories(ctx, t, func(s stored.Node) bool {
			if covers(s) {
				erased[s.Id] = true
			}
			return erased[s.Id]
		}); err != nil {
			return err
		}
	}
	return nil
}

// deleteMemories deletes the memories of the current state that pass a test.
func (a remover) deleteMemories(ctx context.Context, t graph.Tenant, test func(stored.Node) bool) error {
	snap := a.machine.Store().Snapshot()
	defer snap.Close()
	view, removal := snap.View(t), &memory.Removal{}
	view.Watch(ctx.Err)
	for s, err := range stored.WithOwnSubjects(view) {
		if err == nil && test(s) && removal.Add(s, false) {
			err, removal = a.propose(ctx, t, txn.WriteRecords(&removal.WriteRecords)), &memory.Removal{}
		}
		if err != nil {
			return err
		}
	}
	if len(removal.Writes) == 0 {
		return nil
	}
	return a.propose(ctx, t, txn.WriteRecords(&removal.WriteRecords))
}

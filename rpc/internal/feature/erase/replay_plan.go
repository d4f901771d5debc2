package erase

// A receipt describes the graph at the time of its erasure, and a backup has an earlier one. Ada may have a session there that was
// deleted before her erasure, and that the receipt does not list. This file selects what a replay must remove from a restored graph.

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// A replayPlan selects the sessions of one receipt.
type replayPlan struct {
	*erasurePlan
	receipt receipt.Receipt
	// bySubject is false if the request named a session.
	bySubject bool
}

// plan returns an erasure for each receipt that has something to remove. After these come the erasures that are needed
// only for their marks, by which the cluster refuses late writes (see marks.go).
func (a remover) plan(ctx context.Context, receipts map[string]receipt.Receipt) (planned []*logpb.Erasure, err error) {
	snap := a.machine.Store().Snapshot()
	defer snap.Close()
	st := txn.NewSnapshot(ctx, snap, graph.DefaultTenant)
	byTenant := map[graph.Tenant][]replayPlan{}
	for _, name := range slices.Sorted(maps.Keys(receipts)) {
		r := receipts[name]
		t := tenantOfReceipt(r)
		byTenant[t] = append(byTenant[t], newReplayPlan(st, r, t))
	}
	var marksOnly []*logpb.Erasure
	for _, t := range slices.Sorted(maps.Keys(byTenant)) {
		st := txn.NewSnapshot(ctx, snap, t)
		if err := addRestored(st, byTenant[t]); err != nil {
			return nil, err
		}
		if err := a.addDeleted(st, t, byTenant[t]); err != nil {
			return nil, err
		}
		for _, p := range byTenant[t] {
			if err := p.addOthers(st); err != nil {
				return nil, err
			}
			if err := p.addDecision(st, slices.Concat(planned, marksOnly)); err != nil {
				return nil, err
			}
			if !p.isEmpty() {
				planned = append(planned, p.record())
				continue
			}
			needed, err := p.needsMarks(st)
			if err != nil {
				return nil, err
			}
			if needed {
				p.addPlaceholderSession()
				marksOnly = append(marksOnly, p.record())
			}
		}
	}
	return append(planned, marksOnly...), nil
}

// addOthers adds what the graph has of an erasure beyond the sessions that the receipt covers.
func (p replayPlan) addOthers(st *txn.Snapshot) error {
	if err := p.addMerged(st); err != nil {
		return err
	}
	if err := p.addOwned(st, replayedSubject(p.Erasure, p.draft)); err != nil {
		return err
	}
	return p.addWaiting(st)
}

// addDecision adds a placeholder to a plan that has nothing to remove, if it finishes an erasure that this graph has
// or that is among the planned ones. That erasure would otherwise stay incomplete.
func (p replayPlan) addDecision(st *txn.Snapshot, planned []*logpb.Erasure) error {
	if !p.isEmpty() || !p.draft.IsDecision() {
		return nil
	}
	known, err := st.Erasures()
	if err != nil {
		return err
	}
	lists, err := storedLists(st.Graph)
	isTarget := func(e *logpb.Erasure) bool { return e.Name == p.draft.Finishes }
	if lists[p.draft.Finishes] != nil || slices.ContainsFunc(slices.Concat(known, planned), isTarget) {
		p.addPlaceholder()
	}
	return err
}

// needsMarks reports whether an erasure with nothing to remove must still be recorded, so that the worker stores its
// marks. Such an erasure gets a placeholder: see addPlaceholderSession.
func (p replayPlan) needsMarks(st *txn.Snapshot) (bool, error) {
	marks := marksIn(slices.Concat(p.draft.CallDigests, p.draft.LateDigests))
	if p.draft.Resolved || len(marks) == 0 {
		return false, nil
	}
	markedAt, err := fsm.KeyErasedAt(st.Snapshot, graph.Tenant(p.OfTenant), marks[len(marks)-1], time.Now().UnixNano())
	if err != nil || markedAt >= p.receipt.Started.UnixNano() {
		return false, err
	}
	imported, err := p.wasImportedAgain(st)
	return !imported, err
}

// wasImportedAgain reports whether the first session of the receipt exists although the plan has no session. It was then
// imported after the erasure, and cannot be the placeholder: the erasure would delete what was derived from it since.
func (p replayPlan) wasImportedAgain(st *txn.Snapshot) (bool, error) {
	if len(p.receipt.Sessions) == 0 {
		return false, nil
	}
	_, exists, err := st.Graph.NodeByID(p.receipt.Sessions[0])
	return exists, err
}

// addPlaceholderSession is addPlaceholder, but prefers the first session of the receipt, which does not exist in this graph.
func (p replayPlan) addPlaceholderSession() {
	if len(p.receipt.Sessions) > 0 {
		p.Sessions = []*logpb.ErasedSession{{Id: p.receipt.Sessions[0]}}
	} else {
		p.addPlaceholder()
	}
}

// tenantOfReceipt returns the tenant whose sessions a receipt is for.
func tenantOfReceipt(r receipt.Receipt) graph.Tenant {
	return max(graph.Tenant(r.TenantID), graph.DefaultTenant)
}

func newReplayPlan(st *txn.Snapshot, r receipt.Receipt, t graph.Tenant) replayPlan {
	p := replayPlan{erasurePlan: newErasurePlan(st, r.Erasure, t), receipt: r}
	p.Subject = r.Subject
	p.Salt = r.Salt
	p.AllDeleted = r.AllDeleted
	p.BeganAt = r.Began()
	p.TenantName = r.Tenant
	// A restore moves revisions ahead by RevisionLeap. A receipt that is more than half a leap ahead of this graph is
	// therefore from a cluster that was itself restored later, and the current revision replaces its revision.
	if p.BeganAt > uint64(st.Revision)+fsm.RevisionLeap/2 {
		p.BeganAt = uint64(st.Revision)
	}
	p.draft.MaskedSubject = r.MaskedSubject
	p.draft.Unmatched = r.Unmatched
	p.draft.Marks = r.Marks
	p.draft.Sharing = r.Sharing
	if p.level < causesLevel {
		p.draft.Sharing = r.AtLevel8()
	}
	// The worker stores no marks for a resolved erasure. Once the original marks have expired, new marks would refuse
	// what the subject has sent since.
	p.draft.Resolved = time.Since(r.Started) > lasting.RefusalPeriod
	if !r.Finished.IsZero() {
		p.draft.SourceLineage, p.draft.SourceRevision = r.Lineage, r.Revision
		p.draft.Decided = r.Undecided == 0 && r.Finishes == "" // this graph may have archived what a decision erased
	}
	isRequestedSession := func(id string) bool { return bytes.Equal(r.Subject, receipt.Subject(r.Salt, "session "+id)) }
	p.bySubject = !slices.ContainsFunc(r.Sessions, isRequestedSession)
	return p
}

// covers reports whether the erasure is for a session: the receipt lists it, or it belongs to the subject and had been
// deleted before the erasure. A session created after the erasure began stays.
func (p replayPlan) covers(s *pb.Session, created graph.Revision, digests string) bool {
	r := &p.receipt
	if uint64(created) > r.Began() {
		return false
	}
	if _, listed := slices.BinarySearch(r.Sessions, s.Id); listed || !p.bySubject {
		return listed
	}
	return namesSubject(p.Erasure, &p.draft, s.Metadata, slices.Collect(subject.Each(digests)))
}

// replayedSubject also serves an erasure that the backup interrupted, whose draft does not show a replay yet.
func replayedSubject(e *logpb.Erasure, draft erasure.Draft) ownership.Subject {
	s := subjectOf(e, draft)
	s.InfersNoOwner = true
	return s
}

// addWaiting adds a placeholder to a plan without sessions, so that it is not dropped as empty, if the backup still has
// parts to erase: parts that wait in a trace, or calls and spans in sessions that stay.
func (p replayPlan) addWaiting(st *txn.Snapshot) error {
	if len(p.Sessions) > 0 {
		return nil
	}
	ids, err := pendingOf(st.Graph, p.draft)
	hasParts := len(ids) > 0 || p.draft.HasParts
	if err != nil || !hasParts {
		return err
	}
	imported, err := p.wasImportedAgain(st)
	if imported {
		p.addPlaceholder()
	} else {
		p.addPlaceholderSession()
	}
	return err
}

// addRestored adds every existing session to the plans that cover it.
func addRestored(st *txn.Snapshot, plans []replayPlan) error {
	for n, err := range stored.Walk(st.Graph, graph.Walk{Type: stored.SessionType, OldestFirst: true}) {
		if err != nil {
			return err
		}
		state, _, err := st.Graph.Session(n.Record.Position)
		for _, p := range plans {
			if err == nil && p.covers(n.GetSession(), n.Record.Created, state.SubjectDigests) {
				err = p.add(st, n.Record.Position)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addDeleted adds the listed sessions that were deleted before the backup was taken and that its events or
// memories refer to.
func (a remover) addDeleted(st *txn.Snapshot, t graph.Tenant, plans []replayPlan) error {
	gone := map[string]bool{}
	for _, p := range plans {
		for _, id := range p.receipt.Sessions {
			_, exists, err := st.Graph.NodeByID(id)
			if err != nil {
				return err
			}
			gone[id] = !exists
		}
	}
	at, err := a.machine.FormerPositions(t, gone)
	if err != nil {
		return err
	}
	for _, p := range plans {
		for _, id := range p.receipt.Sessions {
			remembered, err := hasDerivedMemories(st, id)
			if err != nil {
				return err
			}
			isInEvents := at[id] != 0
			isInMemories := gone[id] && remembered
			if isInEvents || isInMemories {
				p.Sessions = append(p.Sessions, &logpb.ErasedSession{Id: id, Position: uint64(at[id])})
				p.draft.FirstRevision = 0 // the revision that created a deleted session is unknown
			}
		}
	}
	return nil
}

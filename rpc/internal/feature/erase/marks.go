package erase

// An erased call can return: an exporter retries Ada's span a minute later, or a backup has the call in another session. An erasure
// therefore keeps marks, which are digests of the ids of what it erases. The cluster refuses reports with these ids for 24 hours, and
// a replay finds the records by them. This file collects the marks.

import (
	"context"
	"errors"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

const (
	// These bound the marks of one erasure. With its session ids they fit into a receipt.
	maxCallMarks   = 40_000
	maxMemoryMarks = 10_000
	// maxLateMarks bounds the other ids that one erasure marks. Each mark is a write.
	maxLateMarks = 10_000
)

func marksIn(list []byte) [][]byte { return slices.Collect(slices.Chunk(list, recorded.MarkBytes)) }

func markSet(list []byte) map[string]bool {
	set := map[string]bool{}
	for _, mark := range marksIn(list) {
		set[string(mark)] = true
	}
	return set
}

// addMark appends a mark to a list of the draft, or notes that the list is full.
func (p *erasurePlan) addMark(list *[]byte, limit int, mark []byte) {
	if p.marked == nil {
		p.marked = markSet(slices.Concat(p.draft.CallDigests, p.draft.MemoryDigests, p.draft.LateDigests))
	}
	switch {
	case p.marked[string(mark)]:
	case len(*list) >= limit*recorded.MarkBytes:
		p.draft.DigestsIncomplete = true
	default:
		*list = append(*list, mark...)
		p.marked[string(mark)] = true
	}
}

// addMarks adds the marks of the findings. It also moves the draft's FirstTime back to pending.TTL before the oldest
// trace: a merge may have brought that trace from an older session, and its parts may have waited that long for a
// session.
func (p *erasurePlan) addMarks() {
	for _, mark := range p.findings.CallMarks {
		p.addMark(&p.draft.CallDigests, maxCallMarks, mark)
	}
	for _, mark := range p.findings.LateMarks {
		if len(p.draft.LateDigests) < maxLateMarks*recorded.MarkBytes {
			p.addMark(&p.draft.LateDigests, maxLateMarks, mark)
		}
	}
	first := p.findings.FirstTraced.Add(-pending.TTL)
	if !p.findings.FirstTraced.IsZero() && (p.draft.FirstTime.IsZero() || first.Before(p.draft.FirstTime)) {
		p.draft.FirstTime = first
	}
}

// Resolve completes an erasure before its first deletion. It adds the records that only archives show and the records
// written since the request, and stores the marks. If the vault does not return an archive, the erasure stays unresolved,
// and awaits it.
func (e Graph) Resolve(ctx context.Context, of *logpb.Erasure) (*logpb.Erasure, error) {
	engine := e.service.Engine
	tenant := graph.Tenant(of.OfTenant)
	ctx = txn.ForTenant(ctx, tenant)
	snap := e.service.Machine.Store().Snapshot()
	defer snap.Close()
	st := txn.NewSnapshot(ctx, snap, tenant)
	p := storedPlan(st, of)
	earlier := p.draft
	resumes := earlier.AwaitsArchives()
	reads := &archiveReads{service: e.service, isBrief: !resumes}
	s := subjectOf(of, p.draft)
	s.ReadArchive = reads.reader(ctx)
	if err := p.addOwned(st, s); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil { // the reads of archives have failed for that reason
		return nil, err
	}
	if !resumes && earlier.SearchAgain && reads.outage == nil { // the vault has returned since the search
		next := proto.CloneOf(of)
		earlier.Searched = false
		earlier.Store(next)
		return next, nil
	}
	if resumes {
		if reads.outage != nil {
			return nil, reads.outage
		}
		if err := p.resume(st, of, earlier); err != nil {
			return nil, err
		}
	}
	if err := e.remover().storeOverflow(ctx, p, earlier); err != nil {
		return nil, err
	}
	err := engine.MarkErased(ctx, tenant, marksIn(slices.Concat(p.draft.CallDigests, p.draft.LateDigests)))
	// A tenant that is suspended, or has too many idempotency keys, refuses. The lasting marks then stop a retried call.
	if _, isRefused := errors.AsType[*graph.Error](err); err != nil && !isRefused {
		return nil, err
	}
	if err := e.remover().keepPlannedMarks(ctx, p); err != nil {
		return nil, err
	}
	if err := e.service.eraseRacing(ctx, p); err != nil {
		return nil, err
	}
	p.draft.Resolved = true
	p.addFailedReads(reads)
	return p.record(), nil
}

// wasMerged reports whether a session without a key was merged into an erased one. All its calls must be erased, and a
// mark must have found one of them. If it has no calls, the mark must have found a span or media of the marked trace,
// and the session must name no other user.
func (p replayPlan) wasMerged(st *txn.Snapshot, found stored.Node, isErased func(*pb.Node) bool) (bool, error) {
	session, err := stored.Decode(st.Graph.NodeAt(found.Record.Session))
	if err != nil || len(session.GetRecording().GetSessionKeys()) > 0 {
		return false, err
	}
	for n, err := range stored.Walk(st.Graph, graph.Walk{Session: found.Record.Session, Type: stored.ResponseType}) {
		if err != nil || found.Type != stored.ResponseType {
			return false, err
		}
		if recorded.SpanMark(n.Node) != nil && !isErased(n.Node) {
			return false, nil
		}
	}
	metadata, digests, err := subject.Entries(st.Graph, session.Node)
	return found.Type == stored.ResponseType || !p.bySubject || len(st.Digester().Users(metadata, digests)) == 0, err
}

// addMerged adds the sessions that were merged into one of the receipt's sessions after the backup was taken. An erased
// call whose session also has calls that stay is added to the draft's tasks instead.
func (p replayPlan) addMerged(st *txn.Snapshot) error {
	erased := p.sessionIDs()
	marks := markSet(slices.Concat(p.draft.CallDigests, p.draft.LateDigests))
	isErased := func(n *pb.Node) bool {
		return marks[string(recorded.SpanMark(n))] || marks[string(recorded.NodeMark(n.Id))]
	}
	calls := map[string]bool{}
	for _, mark := range marksIn(p.draft.CallDigests) {
		for n, err := range stored.Lookup(st.Graph, mark) {
			if err != nil {
				return err
			}
			createdLater := uint64(n.Record.Created) > p.receipt.Began()
			if erased[n.SessionId] || createdLater {
				continue
			}
			isCall := n.Type == stored.ResponseType
			if isCall && !isErased(n.Node) {
				continue
			}
			merged, err := p.wasMerged(st, n, isErased)
			if merged && (!isCall || recorded.SpanMark(n.Node) != nil) {
				erased[n.SessionId] = true
				err = p.add(st, n.Record.Session)
			} else if isCall && len(calls) < maxReplayedCalls {
				calls[n.Id] = true
			}
			if err != nil {
				return err
			}
		}
	}
	if len(calls) > 0 {
		p.setTasks([]*pb.DatasetRunItem{{CallIds: slices.Sorted(maps.Keys(calls))}})
	}
	return nil
}

// maxReplayedCalls bounds the single calls that a draft names. A replay finds most calls through their results instead.
const maxReplayedCalls = 2000

// pendingOf returns the ids of the parts that wait in the traces of an erasure.
func pendingOf(v graph.View, draft erasure.Draft) (ids []string, err error) {
	if count, err := v.CountNodes(0, stored.PendingType); err != nil || count == 0 {
		return nil, err
	}
	for _, mark := range marksIn(draft.CallDigests) {
		for n, err := range stored.Lookup(v, graph.PendingKey(mark)) {
			if err != nil {
				return nil, err
			}
			if stored.KindOf(n.Type).Owner == stored.Trace {
				ids = append(ids, n.Id)
			}
		}
	}
	return ids, nil
}

// erasePending deletes the parts that wait in the traces of an erasure. Deleting the sessions is not enough: that finds
// the waiting parts only of the traces in which a session has a call.
func (a remover) erasePending(ctx context.Context, t graph.Tenant, of *logpb.Erasure) error {
	snap := a.machine.Store().Snapshot()
	ids, err := pendingOf(snap.View(t), erasure.DraftOf(of))
	snap.Close()
	for some := range slices.Chunk(ids, 250) {
		records := &logpb.WriteRecords{}
		for _, id := range some {
			records.Writes = append(records.Writes, txn.Delete(id))
		}
		if err := a.propose(ctx, t, txn.WriteRecords(records)); err != nil {
			return err
		}
	}
	return err
}

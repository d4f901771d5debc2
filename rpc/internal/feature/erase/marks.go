package erase

// This file collects the marks of an erasure: digests of the ids of what it erases. The cluster refuses reports with
// these ids for 24 hours, and a replay finds by them the records that a backup holds in another place.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Limits of the marks of one erasure. With its session ids they fit into a receipt.
const (
	maxCallMarks   = 40_000
	maxMemoryMarks = 10_000
)

// maxNodeMarks bounds the ids of sessions, responses and turns that one erasure marks. Each mark is a write.
const maxNodeMarks = 10_000

// markTTL is how long the cluster remembers a mark.
const markTTL = 24 * time.Hour

func marksIn(list []byte) [][]byte { return slices.Collect(slices.Chunk(list, record.MarkBytes)) }

func markSet(list []byte) map[string]bool {
	set := map[string]bool{}
	for _, mark := range marksIn(list) {
		set[string(mark)] = true
	}
	return set
}

func memoryMark(id string) []byte { return stored.PlainKey("memory", id)[:record.MarkBytes] }

// addMark appends a mark to a list of the draft, or notes that the list is full.
func (p *erasurePlan) addMark(list *[]byte, limit int, mark []byte) {
	if p.marked == nil {
		p.marked = markSet(slices.Concat(p.draft.CallDigests, p.draft.MemoryDigests))
	}
	switch {
	case p.marked[string(mark)]:
	case len(*list) >= limit*record.MarkBytes:
		p.draft.DigestsIncomplete = true
	default:
		*list = append(*list, mark...)
		p.marked[string(mark)] = true
	}
}

// addNodeMark marks the id of a session, response or turn, unless the list is full.
func (p *erasurePlan) addNodeMark(id string) {
	if len(p.nodeMarks) < maxNodeMarks {
		p.nodeMarks = append(p.nodeMarks, record.NodeMark(id))
	}
}

// Resolve completes an erasure before its first deletion, and returns nil if that is done already. It adds the marks of
// its calls and the anonymous sessions of its traces, and stores the marks.
func (e Graph) Resolve(ctx context.Context, of *logpb.Erasure) (*logpb.Erasure, error) {
	engine, tenant := e.service.Engine, graph.Tenant(of.OfTenant)
	p := &erasurePlan{Erasure: proto.CloneOf(of), draft: erasure.DraftOf(of)}
	if p.draft.Resolved || of.WholeTenant || !engine.AtLevel2() {
		return nil, nil
	}
	ctx = txn.ForTenant(ctx, tenant)
	snap := e.service.Machine.Store().Snapshot()
	defer snap.Close()
	st := txn.NewSnapshot(ctx, snap, tenant)
	if err := errors.Join(e.addCalls(ctx, st, p), p.addMarked(st)); err != nil {
		return nil, err
	}
	err := engine.MarkErased(ctx, tenant, slices.Concat(marksIn(p.draft.CallDigests), p.nodeMarks))
	var refusal *graph.Error
	if errors.As(err, &refusal) { // a suspended tenant, or too many idempotency keys, must not block the erasure
		e.service.Logger.Warn("a retry of an erased call may be stored again", "erasure", of.Name, "error", err)
	} else if err != nil {
		return nil, err
	}
	p.draft.Resolved = true
	p.draft.Store(p.Erasure)
	return p.Erasure, nil
}

// addCalls adds the marks of the calls of a plan's sessions, newest first. The anonymous sessions of their traces join
// the plan, and are searched in turn.
func (e Graph) addCalls(ctx context.Context, st *txn.Snapshot, p *erasurePlan) error {
	erased, searched := map[string]bool{}, map[string]bool{}
	queue := slices.Clone(p.Sessions)
	for _, s := range queue {
		erased[s.Id] = true
	}
	traces := marksIn(p.draft.CallDigests) // those that only have waiting parts are known already
	var turns []string
	for len(queue)+len(traces) > 0 {
		for _, s := range slices.Backward(queue) {
			p.addNodeMark(s.Id)
			err := e.eachCall(ctx, st, p, graph.Position(s.Position), func(n stored.Node) {
				p.addCall(n)
				if id := n.GetResponse().GetPromptId(); id != "" && stored.TraceID(n.Node) == "" && len(turns) < maxNodeMarks {
					turns = append(turns, id)
				}
				if id := stored.TraceID(n.Node); id != "" && !searched[id] {
					searched[id], traces = true, append(traces, record.TraceMark(id))
				}
			})
			if err != nil {
				return err
			}
		}
		before := len(p.Sessions)
		for _, mark := range traces {
			if err := p.addAnonymous(st, mark, erased); err != nil {
				return err
			}
		}
		queue, traces = p.Sessions[before:], nil
	}
	for _, id := range slices.Compact(turns) { // last, so that they displace no session or response
		p.addNodeMark(id)
	}
	return nil
}

// addCall adds the marks of a node, and moves the beginning of the erased data back to it: a merge may have brought it
// from an older session, and parts of its trace may have waited before it.
func (p *erasurePlan) addCall(n stored.Node) {
	for _, mark := range record.Marks(n.Node) {
		p.addMark(&p.draft.CallDigests, maxCallMarks, mark)
	}
	if n.Type == stored.ResponseType {
		p.addNodeMark(n.Id)
	}
	if stored.TraceID(n.Node) == "" {
		return
	}
	first := n.CreatedAt.AsTime().Add(-record.PendingTTL)
	if p.draft.FirstTime.IsZero() || first.Before(p.draft.FirstTime) {
		p.draft.FirstTime = first
	}
}

// An archiveReader is an [Archiver] that can read an archive without restoring it.
type archiveReader interface {
	ReadNodes(context.Context, *logpb.ArchiveState, func(*pb.Node)) error
}

// eachCall visits at least the responses, tool invocations and spans of a session, in the graph or in its archive.
func (e Graph) eachCall(ctx context.Context, st *txn.Snapshot, p *erasurePlan, at graph.Position, visit func(stored.Node)) error {
	state, err := st.Graph.Archive(at)
	if err != nil || at == 0 {
		return err
	}
	if stored.IsEvicted(state) {
		archiver, err := e.service.Archiver()
		reader, ok := archiver.(archiveReader)
		if err == nil && ok {
			err = reader.ReadNodes(ctx, state, func(n *pb.Node) { visit(stored.Node{Node: n}) })
		}
		p.draft.DigestsIncomplete = p.draft.DigestsIncomplete || err != nil || !ok // a damaged archive must still be erased
		return ctx.Err()
	}
	for _, t := range []pb.NodeType{stored.ResponseType, stored.ToolType, stored.SpanType} {
		for n, err := range stored.Walk(st.Graph, graph.Walk{Session: at, Type: t}) {
			if err != nil {
				return err
			}
			visit(n)
		}
	}
	return nil
}

// addAnonymous adds the sessions of a trace that name neither a key nor a user: they wait for a parent span, which can
// no longer join them to their session. It adds none if the trace also holds the conversation of another key or user.
func (p *erasurePlan) addAnonymous(st *txn.Snapshot, traceMark []byte, erased map[string]bool) error {
	anonymous := map[graph.Position]string{}
	for n, err := range stored.Lookup(st.Graph, traceMark) {
		if err != nil {
			return err
		}
		id := cmp.Or(stored.TraceID(n.Node), n.GetRecording().GetMedia().GetTraceId())
		if erased[n.SessionId] || anonymous[n.Record.Session] != "" || !bytes.Equal(record.TraceMark(id), traceMark) {
			continue
		}
		session, err := stored.Decode(st.Graph.NodeAt(n.Record.Session))
		if err != nil {
			return err
		}
		if is, err := record.IsAnonymous(st, session); err != nil || !is {
			return err
		}
		anonymous[n.Record.Session] = n.SessionId
	}
	for _, at := range slices.Sorted(maps.Keys(anonymous)) {
		err := p.addRequested(st, at)
		var refusal *graph.Error
		if errors.As(err, &refusal) { // it is held, or the erasure is full
			continue
		}
		if err != nil {
			return err
		}
		erased[anonymous[at]] = true
	}
	return nil
}

// wasMerged reports whether a node that a mark finds is in a session without a key, and is either the call that the mark
// was made of, or a span or media of the marked trace in a session that has no call.
func wasMerged(st *txn.Snapshot, n stored.Node, mark []byte) (bool, error) {
	if n.Type == stored.SpanType || n.Type == stored.MediaType {
		if calls, err := st.Graph.CountNodes(n.Record.Session, stored.ResponseType); err != nil || calls > 0 {
			return false, err
		}
	} else if !bytes.Equal(record.SpanMark(n.Node), mark) {
		return false, nil
	}
	session, err := stored.Decode(st.Graph.NodeAt(n.Record.Session))
	return err == nil && len(session.GetRecording().GetSessionKeys()) == 0, err
}

// addMerged adds the sessions that were merged into one of the receipt's after the backup was taken.
func (p replayPlan) addMerged(st *txn.Snapshot) error {
	erased := map[string]bool{}
	for _, s := range p.Sessions {
		erased[s.Id] = true
	}
	for _, mark := range marksIn(p.draft.CallDigests) {
		for n, err := range stored.Lookup(st.Graph, mark) {
			if err != nil {
				return err
			}
			if erased[n.SessionId] || uint64(n.Record.Created) > p.receipt.Began() {
				continue
			}
			merged, err := wasMerged(st, n, mark)
			if merged {
				erased[n.SessionId] = true
				err = p.add(st, n.Record.Session)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// pendingOf returns the ids of the parts that wait in the traces of an erasure.
func pendingOf(v stored.View, draft erasure.Draft) (ids []string, err error) {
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

// erasePending deletes the parts that wait in the traces of an erasure. The deletion of a session only finds those of the
// traces in which it has a call.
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

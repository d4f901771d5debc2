package usage

// This file reads the steps of traces as spans. In a trace without stored spans, each call and tool invocation is read as
// a derived span: a node that is never stored, and whose span id is its node id.

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// ListSteps returns a page of stored and derived spans, the latest start first.
func (r *Reader) ListSteps(ctx context.Context, st *txn.Snapshot, req *pb.ListSpansRequest, present func(*pb.Node) (*pb.Span, error),
) (reply *pb.ListSpansResponse, err error) {
	l := &stepListing{req: req, traceSearch: traceSearch{Reader: r, ctx: ctx, limit: cmp.Or(int(req.PageSize), txn.DefaultLimit)}}
	var ids []string
	if req.TraceId != "" {
		ids = []string{req.TraceId}
	}
	if err := l.begin(st, req, ids); err != nil {
		return nil, err
	}
	if err := l.find(); err != nil {
		return nil, err
	}
	warnings, err := r.warnings(ctx, l.SessionID, l.Metadata, l.Time.From)
	if err != nil {
		return nil, err
	}
	reply = &pb.ListSpansResponse{Total: l.total, Warnings: warnings}
	reply.Spans, reply.NextPageToken, err = tracePage(&l.traceSearch, kindStepTime, func(value []byte) (*pb.Span, error) {
		d := decoder{rest: value}
		n, err := r.spanAt(d.traceStep().Position)
		if err := cmp.Or(d.err, err); err != nil {
			return nil, err
		}
		return present(n.Node)
	})
	crossed, crossedErr := l.crossedWarnings(kindStepTime)
	expired, expiredErr := r.expiredWarnings(req, l.covered(req), len(reply.Spans))
	reply.Warnings = slices.Concat(reply.Warnings, crossed, expired)
	return reply, cmp.Or(err, crossedErr, expiredErr)
}

type stepListing struct {
	traceSearch
	req *pb.ListSpansRequest
	// row is that of the last trace that was needed. Neighbors in time often share it.
	row traceRow
}

func (l *stepListing) find() error {
	if l.traces == nil {
		return l.scan(kindStepTime, nil, l.matches)
	}
	return l.eachListed(func(row *traceRow) error {
		if row.isSpan {
			return l.scan(kindTracePart, row.trace.part(partSpans), l.matches)
		}
		return l.scan(kindTracePart, row.trace.part(partCallsAndTools), l.matches)
	})
}

func (l *stepListing) matches(value []byte) (_ bool, err error) {
	d := decoder{rest: value}
	t := d.traceStep()
	if d.err != nil || t.observationType == "" || !allows(l.req.ObservationType, t.observationType) || !allows(l.req.Name, t.name) {
		return false, d.err
	}
	if !t.isSpan || !l.Labels.IsZero() {
		if l.row.trace != t.trace {
			l.row, err = l.traceRow(t.trace)
		}
		if err != nil || l.row.isSpan != t.isSpan || !l.hasLabels(&l.row) {
			return false, err
		}
	}
	return l.inScope(t.session)
}

// DerivedSpans yields the derived spans of a trace by their start, after a place unless that is nil.
func (r *Reader) DerivedSpans(traceID string, after *graph.Place) iter.Seq2[stored.Node, error] {
	return func(yield func(stored.Node, error) bool) {
		row, err := r.findTrace(traceID)
		rows := derived.Range{Kind: kindTracePart, Prefix: row.trace.part(partCallsAndTools)}
		if after != nil {
			rows.From = append(row.trace.part(partCallsAndTools), placeKey(graph.Place{Time: after.Time, Position: after.Position + 1})...)
		}
		if err == nil && !row.isSpan {
			err = scanRows(r.Rows, rows, func(key, _ []byte) (bool, error) {
				n, err := r.spanAt(lastPosition(key))
				return err == nil && yield(n, nil), err
			})
		}
		if err != nil {
			yield(stored.Node{}, err)
		}
	}
}

// DerivedSpan returns the derived span with an id, or nil.
func (r *Reader) DerivedSpan(id string) (*pb.Node, error) {
	rec, found, err := r.View.NodeByID(id)
	if err != nil || !found {
		return nil, err
	}
	n, err := r.spanAt(rec.Position)
	if err != nil {
		return nil, err
	}
	if row, err := r.traceRow(traceKeyOf(stored.TraceID(n.Node))); err != nil || row.Position == 0 || row.isSpan {
		return nil, err
	}
	return n.Node, nil
}

// spanAt returns the stored or derived span of a step, and no node for anything else.
func (r *Reader) spanAt(at graph.Position) (stored.Node, error) {
	n, err := stored.Decode(r.View.NodeAt(at))
	if err != nil || n.Node == nil || n.Type == spanType {
		return n, err
	}
	value, err := r.Rows.Get(kindFact, factKey(n.Record.Session, at))
	if err != nil || value == nil || n.Type == scoreType {
		return stored.Node{}, err
	}
	var f fact
	d := &deriver{view: r.View, err: f.decode(value, &r.cells)}
	s := &pb.StoredSpan{
		TraceId: d.traceID(at, n.Node), SpanId: n.Id, Name: cmp.Or(f.tool, f.model), Kind: f.spanKind(),
		StartTime: graph.Timestamp(f.start), EndTime: graph.Timestamp(f.end()),
		Failed: f.counters[failures] > 0, Error: errorOf(n.Node), Labels: stored.Call(n.Node).GetLabels(),
	}
	if tool := n.GetToolInvocation(); tool != nil {
		s.Input, s.Output = tool.Parameters, tool.GetResult()
	} else {
		s.Model = f.model
		s.Output = n.GetResponse().GetContent()
		s.Input, err = r.question(n.GetResponse().GetPromptId())
	}
	n.Node = &pb.Node{Id: n.Id, Type: n.Type, SessionId: n.SessionId, Recording: &pb.Recording{Span: s, Archived: n.Recording.GetArchived()}}
	return n, cmp.Or(d.err, err)
}

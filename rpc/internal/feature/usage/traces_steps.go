package usage

// This file reads the steps of traces as spans. In a trace without model spans, each call and tool invocation is read as
// a derived span: a node that is never stored, and whose span id is its node id.

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// ListSteps returns a page of stored and derived spans, the latest start first.
func (r *Reader) ListSteps(ctx context.Context, st *txn.Snapshot, req *pb.ListSpansRequest, present func(*pb.Node) (*pb.Span, error),
) (reply *pb.ListSpansResponse, err error) {
	if req.SessionId == "" {
		r.startBudget(ctx)
	}
	l := &stepListing{req: req, traceSearch: traceSearch{Reader: r, ctx: ctx, limit: cmp.Or(int(req.PageSize), txn.DefaultLimit)}}
	var ids []string
	if req.TraceId != "" {
		ids = []string{req.TraceId}
	}
	if err := l.begin(st, req, ids); err != nil {
		return nil, explainTimeout(err)
	}
	if l.total != nil {
		if err := l.listIfCheaper(wholeRange); err != nil {
			return nil, explainTimeout(err)
		}
	}
	total, err := l.takeTotal()
	if err != nil {
		return nil, explainTimeout(err)
	}
	if err := l.find(); err != nil {
		return nil, explainTimeout(err)
	}
	warnings, err := r.warnings(ctx, l.SessionID, l.Metadata, l.Time.From)
	if err != nil {
		return nil, err
	}
	if l.isLowerBound { // the count begins with the oldest steps, and the page with the latest
		*total = max(*total, int64(len(l.found)))
	}
	reply = &pb.ListSpansResponse{Total: total, TotalIsLowerBound: paging.Flag(l.isLowerBound), Warnings: warnings}
	reply.Spans, reply.NextPageToken, err = tracePage(&l.traceSearch, kindStepTime, func(value []byte) (*pb.Span, error) {
		d := decoder{rest: value}
		n, err := r.spanAt(d.traceStep().Position)
		if err := cmp.Or(d.err, err); err != nil {
			return nil, err
		}
		return present(n.Node)
	})
	reply.StoppedEarly = paging.Flag(l.stoppedEarly())
	crossed, crossedErr := l.crossedWarnings(kindStepTime)
	expired, expiredErr := r.expiredWarnings(req, l.covered(req), len(reply.Spans))
	reply.Warnings = slices.Concat(reply.Warnings, crossed, expired)
	return reply, cmp.Or(err, crossedErr, expiredErr)
}

type stepListing struct {
	traceSearch
	req *pb.ListSpansRequest
	// row is the row of the last trace that was needed. Steps that are adjacent in time often share a trace.
	row     traceRow
	derives derivedKinds
	// isSelected says that the trace has the selected labels.
	isSelected bool
}

func (l *stepListing) find() error {
	return l.findByTime(kindStepTime, l.matches, func(row *traceRow) error {
		if err := l.scan(kindTracePart, row.trace.part(partSpans), l.matches); err != nil {
			return err
		}
		if derives, err := l.derivedKindsOf(row); err != nil || !derives.calls {
			return err
		}
		return l.scan(kindTracePart, row.trace.part(partCallsAndTools), l.matches)
	})
}

func (l *stepListing) matches(value []byte) (_ bool, err error) {
	d := decoder{rest: value}
	t := d.traceStep()
	if d.err != nil || !l.hasFields(&t) {
		return false, d.err
	}
	if !t.isSpan || !l.Labels.IsZero() {
		if err := l.loadTrace(t.trace); err != nil {
			return false, err
		}
		isShown := t.isSpan || l.derives.has(t.observationType)
		if !isShown || !l.isSelected {
			return false, nil
		}
	}
	if ok, err := l.inScope(t.session); err != nil || !ok {
		return false, err
	}
	resent, err := l.isResent(t)
	return !resent, err
}

// hasFields applies the filters that need no other row.
func (l *stepListing) hasFields(t *traceStep) bool {
	hasType := t.observationType != "" && allows(l.req.ObservationType, t.observationType)
	return hasType && allows(l.req.Name, t.name) && l.HasArrival(t.arrived)
}

// isResent reports whether a step is the copy of a span in another session.
func (l *stepListing) isResent(t traceStep) (bool, error) {
	if !t.isSpan {
		return false, nil
	}
	if err := l.loadTrace(t.trace); err != nil || !l.row.hasSeveralSessions {
		return false, err
	}
	n, err := stored.Decode(l.View.NodeAt(t.Position))
	if err != nil || n.Node == nil {
		return false, err
	}
	return recorded.IsResentSpan(l.View, n)
}

func (l *stepListing) loadTrace(trace traceKey) (err error) {
	if l.row.trace == trace {
		return nil
	}
	l.row, err = l.traceRow(trace)
	if err != nil {
		return err
	}
	l.isSelected, err = l.hasLabels(&l.row)
	if err != nil {
		return err
	}
	l.derives, err = l.derivedKindsOf(&l.row)
	return err
}

// derivedKinds says which steps of a trace are read as derived spans, because no stored span can stand for them.
type derivedKinds struct{ calls, tools bool }

func (k derivedKinds) has(observationType string) bool {
	if observationType == toolObservation {
		return k.tools
	}
	return k.calls
}

func (r *Reader) derivedKindsOf(row *traceRow) (derivedKinds, error) {
	if !row.isSpan {
		return derivedKinds{calls: true, tools: true}, nil
	}
	modelSpans, err := getRow(r.Rows, kindTracePart, append(row.trace.part(partSpanKinds), "llm"...))
	if err != nil || modelSpans != nil {
		return derivedKinds{}, err
	}
	toolSpans, err := getRow(r.Rows, kindTracePart, append(row.trace.part(partSpanKinds), "tool"...))
	return derivedKinds{calls: true, tools: toolSpans == nil}, err
}

// DerivedSpans yields the derived spans of a trace by their start, after a place unless that is nil.
func (r *Reader) DerivedSpans(traceID string, after *graph.Place) iter.Seq2[stored.Node, error] {
	return func(yield func(stored.Node, error) bool) {
		row, err := r.findTrace(traceID)
		if err != nil {
			yield(stored.Node{}, err)
			return
		}
		derives, err := r.derivedKindsOf(&row)
		rows := derived.Range{Kind: kindTracePart, Prefix: row.trace.part(partCallsAndTools)}
		if after != nil {
			rows.From = append(row.trace.part(partCallsAndTools), placeKey(graph.Place{Time: after.Time, Position: after.Position + 1})...)
		}
		if err == nil && derives.calls {
			err = scanRows(r.Rows, rows, func(key, value []byte) (bool, error) {
				d := decoder{rest: value}
				if !derives.has(d.traceStep().observationType) {
					return true, d.err
				}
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
	if err != nil || n.GetType() == spanType {
		return nil, err
	}
	row, err := r.traceRow(traceKeyOf(stored.TraceID(n.Node)))
	if err != nil || row.Position == 0 {
		return nil, err
	}
	derives, err := r.derivedKindsOf(&row)
	if err != nil || !derives.has(stored.ObservationType("", stored.Span(n.Node).GetKind())) {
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
	value, err := r.Rows.Get(kindContribution, nodeKey(n.Record.Session, at))
	if err != nil || value == nil || n.Type == scoreType {
		return stored.Node{}, err
	}
	var f contribution
	d := &deriver{view: r.View, err: f.decode(value, &r.cells)}
	s := &pb.StoredSpan{
		TraceId: d.traceID(at, n.Node), SpanId: n.Id, Name: cmp.Or(f.tool, f.model), Kind: f.spanKind(),
		StartTime: graph.Timestamp(f.start), EndTime: graph.Timestamp(f.end()),
		Failed: f.counters[failures] > 0, Error: errorOf(n.Node), Labels: stored.Call(n.Node).GetLabels(),
	}
	if !s.Failed {
		s.Outcome = f.interruption()
		s.Error = stored.SentErrorOf(n.Node)
		if s.Error != "" {
			s.SentStatus = stored.SentError
		}
	}
	if tool := n.GetToolInvocation(); tool != nil {
		s.Input, s.Output = tool.Parameters, tool.GetResult()
	} else {
		s.Model = f.model
		s.Output = n.GetResponse().GetContent()
		s.Input, err = r.question(n.GetResponse().GetPromptId())
	}
	n.Node = &pb.Node{
		Id: n.Id, Type: n.Type, SessionId: n.SessionId, CreatedAt: graph.Timestamp(f.arrived),
		Recording: &pb.Recording{Span: s, Archived: n.Recording.GetArchived()},
	}
	return n, cmp.Or(d.err, err)
}

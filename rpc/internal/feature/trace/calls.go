package trace

// This file connects spans with their calls, and serves the traces whose calls have no spans.

import (
	"cmp"
	"context"
	"iter"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// getDerived is GetTrace for a trace without model spans. It returns nil if there is no such trace or span.
func (s *Service) getDerived(ctx context.Context, req *pb.GetTraceRequest) (reply *pb.Trace, err error) {
	err = s.Index.ReadLocal(ctx, func(st *txn.Snapshot, r *usage.Reader) (err error) {
		var span *pb.Node
		if req.SpanId != "" {
			span, err = r.DerivedSpan(req.SpanId)
		} else {
			r.DerivedSpans(req.TraceId, nil)(func(first stored.Node, failure error) bool {
				span, err = first.Node, failure
				return false
			})
		}
		if err == nil && strings.EqualFold(stored.TraceID(span), req.TraceId) {
			p := &page{ctx: ctx, state: st}
			reply, err = p.get(req, span, byStart(p.storedSpans, r.DerivedSpans))
		}
		return err
	})
	return reply, err
}

// byStart merges two sources of spans in order of start time.
func byStart(first, second spanSource) spanSource {
	return func(traceID string, after *graph.Place) iter.Seq2[stored.Node, error] {
		return func(yield func(stored.Node, error) bool) {
			next, stop := iter.Pull2(first(traceID, after))
			defer stop()
			head, headErr, more := next()
			for n, err := range second(traceID, after) {
				for ; more && txn.ComparePlaces(placeOf(head), placeOf(n)) < 0; head, headErr, more = next() {
					if !yield(head, headErr) {
						return
					}
				}
				if !yield(n, cmp.Or(headErr, err)) {
					return
				}
			}
			for more && yield(head, headErr) {
				head, headErr, more = next()
			}
		}
	}
}

func placeOf(span stored.Node) graph.Place {
	return graph.Place{Time: stored.Span(span.Node).GetStartTime().AsTime().UnixNano(), Position: span.Record.Position}
}

// mayLackModelSpans reports whether a trace has a call that no model span seems to show. A trace without such a call is
// then served without waiting for the index. The index makes the final decision, and reports any read error that is
// ignored here.
func mayLackModelSpans(t recorded.Trace) bool {
	response, err := stored.First(stored.Lookup(t.View, recorded.TraceKey(t.ID)))
	if response == nil {
		return err != nil
	}
	call := stored.Call(response)
	span, _ := t.Span(call.GetSpanId())
	return stored.Span(span).GetKind() != "llm" && len(call.GetReports()) <= 1
}

// mayBeDerived reports whether an id can belong to a derived span, so that most unknown ids need not wait for the
// index.
func mayBeDerived(st *txn.Snapshot, spanID string) bool {
	if len(spanID) > graph.MaxIDBytes {
		return false
	}
	_, found, err := recorded.WithRemnants(st.Graph).NodeByID(spanID)
	return found || err != nil || spanID == ""
}

// addNodes adds to a span the ids of the nodes that were recorded from it, and the model, tokens and cost of its call.
func (p *page) addNodes(span *pb.Span, n *pb.Node) (err error) {
	s := stored.Span(n)
	span.Model = s.Model
	span.TokenUsage = s.TokenUsage
	isDerived := n.Type != stored.SpanType
	if isDerived {
		span.NodeIds = []string{n.Id}
	} else if span.NodeIds, span.ResponseId, err = (recorded.Trace{View: p.view(), ID: s.TraceId}).NodesOf(s); err != nil {
		return err
	}
	if n.Type == stored.ResponseType {
		span.ResponseId = n.Id
	}
	if span.ResponseId == "" {
		return p.addCost(span, n)
	}
	call, err := stored.Decode(p.view().NodeByID(span.ResponseId))
	span.Archived = span.Archived || stored.IsArchived(call.Node) // a resent span stands for the archived call
	if span.Outcome == stored.Succeeded {                         // another report, or the parent span, may have shown an interruption
		span.Outcome = cmp.Or(stored.Interruption(call.Node), span.Outcome)
	}
	span.Model = cmp.Or(stored.Model(call.Node), s.Model)
	span.TokenUsage = call.GetResponse().GetTokenUsage()
	if metadata := call.GetResponse().GetMetadata(); isDerived && metadata != nil {
		metadata.Model = s.Model // the model may be stated only on the prompt
	}
	if err != nil {
		return err
	}
	if !isDerived {
		repeats, err := p.repeatsCall(s, stored.Call(call.Node))
		if repeats && p.isTable {
			span.TokenUsage = nil
		}
		if err != nil || repeats {
			return err
		}
	}
	return p.addCost(span, call.Node)
}

// repeatsCall reports whether another model span reported the call of a span first, in which case that other span shows
// the call's cost.
func (p *page) repeatsCall(s *pb.StoredSpan, call *pb.ModelCall) (bool, error) {
	if call.GetTraceId() != s.TraceId {
		return true, nil
	}
	if call.GetSpanId() == s.SpanId {
		return false, nil
	}
	first, err := recorded.Trace{View: p.view(), ID: s.TraceId}.Span(call.GetSpanId())
	return stored.Span(first).GetKind() == "llm", err
}

func (p *page) addCost(span *pb.Span, call *pb.Node) error {
	if span.TokenUsage == nil {
		return nil
	}
	if p.prices == nil {
		table, err := p.state.PriceTable(p.state.Tenant)
		if err != nil {
			return err
		}
		p.prices = usage.NewPricer(table)
	}
	span.Cost = p.prices.Cost(call)
	return nil
}

package record

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/folded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Run plans and commits a batch. It is one stage of package ingest, which runs the steps that must follow. An error
// applies to the whole batch. Some of its traces may still have been stored, each either whole or marked as incomplete.
// Sending the batch again is safe.
func Run(t *txn.Txn, b Batch) (Results, error) {
	unlock, err := t.Lock(b.conversations()...)
	if err != nil {
		return Results{}, err
	}
	defer unlock()
	results := make([]Result, b.Len())
	if b.Sequence != nil {
		err := b.commitInOrder(t, results)
		return b.split(results, nil), err
	}
	var marks []*pending.Entry
	races := &contention{limit: len(results)}
	for items := b.items(); len(items) > 0; {
		var parts []*plannedPart
		var left []*item
		var kept []*pending.Entry
		_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
			p := races.newPlanner(t, snap)
			parts, left = p.planItems(b, items, races.limit, results)
			races.attempted = len(parts)
			kept = p.markIncomplete(b, parts, results)
			folded.MarkPlanned(p.draft)
			plan := p.draft.Plan()
			plan.Final = len(left) == 0
			if len(results) == 1 {
				plan.ResultID = results[0].NodeID
			}
			return plan, p.draft.Err
		})
		if err != nil {
			return Results{}, err
		}
		for _, part := range parts {
			part.committed += part.planned
		}
		marks = append(marks, kept...)
		items = left
		races.endPlan()
	}
	if err := races.warnOfRaces(t, results); err != nil {
		return Results{}, err
	}
	return b.split(results, marks), nil
}

// conversations names the sessions that a batch is likely to write to.
func (b Batch) conversations() (names []string) {
	for _, c := range b.Calls {
		names = append(names, cmp.Or(c.SessionKey, c.SessionID, c.TraceID, c.CallID))
	}
	for _, e := range b.Executions {
		names = append(names, cmp.Or(e.SessionKey, e.TraceID))
	}
	for _, s := range b.Spans {
		names = append(names, cmp.Or(s.SessionKey, s.TraceId))
	}
	return names
}

// order returns the indexes of the calls, and then those of the executions and the spans, in the order to plan them in.
func (b Batch) order() []int {
	order := make([]int, b.Len())
	for i := range order {
		order[i] = i
	}
	if !slices.ContainsFunc(b.Calls, (*request.Call).IsFromChat) { // a chat has its order, whatever its times say
		slices.SortStableFunc(order[:len(b.Calls)], func(i, j int) int { return compareCalls(b.Calls[i], b.Calls[j]) })
	}
	innerSpansFirst(b.Calls, order[:len(b.Calls)])
	slices.SortStableFunc(order[len(b.Calls):len(b.Calls)+len(b.Executions)], func(i, j int) int {
		return b.Executions[i-len(b.Calls)].Start.Compare(b.Executions[j-len(b.Calls)].Start)
	})
	return order
}

// compareCalls orders calls as they were probably made. A call then follows the one that it continues, and seldom has to
// fill in a response that a later one implied.
func compareCalls(a, b *request.Call) int {
	length := func(c *request.Call) int {
		if c.PreviousCallID != "" {
			return recorded.MaxMessages + 1
		}
		return c.InputLength()
	}
	return cmp.Or(a.Start.Compare(b.Start), cmp.Compare(length(a), length(b)))
}

// innerSpansFirst changes an order of calls so that a model span precedes those above it. Log records may have
// made a response for the inner span already, and the outer span finds that only through the inner one.
func innerSpansFirst(calls []*request.Call, order []int) {
	below := map[[2]string][]int{}
	for _, i := range order {
		if c := calls[i]; c.ParentSpanID != "" {
			parent := [2]string{c.TraceID, c.ParentSpanID}
			below[parent] = append(below[parent], i)
		}
	}
	if len(below) == 0 {
		return
	}
	sorted := make([]int, 0, len(order))
	seen := make([]bool, len(calls))
	var visit func([]int)
	visit = func(indexes []int) {
		for _, i := range indexes {
			if seen[i] {
				continue
			}
			seen[i] = true
			span := [2]string{calls[i].TraceID, calls[i].SpanID}
			inner := below[span]
			delete(below, span)
			visit(inner)
			sorted = append(sorted, i)
		}
	}
	visit(order)
	copy(order, sorted)
}

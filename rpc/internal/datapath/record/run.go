package record

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Run stores a batch. It is the one entry point of RecordCall and of OTLP ingestion, and returns when all that it stored
// is committed. An error concerns the whole batch, of which some traces may be stored, each whole or marked as
// incomplete. Sending the batch again is safe.
func Run(t *txn.Txn, b Batch) (Results, error) {
	unlock, err := t.Lock(b.conversations()...)
	if err != nil {
		return Results{}, err
	}
	defer unlock()
	if b.sequence != nil {
		return b.runInOrder(t)
	}
	results := make([]Result, len(b.Calls)+len(b.Executions)+len(b.Spans))
	var marks []*Pending
	races := &contention{limit: len(results)}
	for items := b.items(); len(items) > 0; {
		var parts []*plannedPart
		var left []*item
		var kept []*Pending
		_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
			p := races.newPlanner(t, snap)
			parts, left = p.planItems(b, items, races.limit, results)
			races.attempted = len(parts)
			kept = p.markIncomplete(b, parts, results)
			plan := p.plan()
			plan.Final = len(left) == 0
			if len(results) == 1 {
				plan.ResultID = results[0].NodeID
			}
			return plan, p.Err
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
	for _, result := range results {
		if err := result.eraseEarlierReport(t); err != nil {
			return Results{}, err
		}
	}
	if err := eraseRacing(t, results); err != nil {
		return Results{}, err
	}
	if err := b.joinSessions(t, results); err != nil {
		return Results{}, err
	}
	_ = b.attachScores(t) // the batch is stored whatever happens to them, and score.Expire tries again
	calls, executions := len(b.Calls), len(b.Calls)+len(b.Executions)
	return Results{Calls: results[:calls], Executions: results[calls:executions], Spans: results[executions:], Marks: marks}, nil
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
	order := make([]int, len(b.Calls)+len(b.Executions)+len(b.Spans))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order[:len(b.Calls)], func(i, j int) int { return compareCalls(b.Calls[i], b.Calls[j]) })
	innerSpansFirst(b.Calls, order[:len(b.Calls)])
	slices.SortStableFunc(order[len(b.Calls):len(b.Calls)+len(b.Executions)], func(i, j int) int {
		return b.Executions[i-len(b.Calls)].Start.Compare(b.Executions[j-len(b.Calls)].Start)
	})
	return order
}

// compareCalls orders calls as they were probably made. A call then follows the one that it continues, and seldom has to
// fill in a response that a later one implied.
func compareCalls(a, b *Call) int {
	length := func(c *Call) int {
		if c.PreviousCallID != "" {
			return recorded.MaxMessages + 1
		}
		return c.inputLength()
	}
	return cmp.Or(a.Start.Compare(b.Start), cmp.Compare(length(a), length(b)))
}

// batchItem plans the item at an index of [Batch.order].
func (p *planner) batchItem(b Batch, i int, result *Result) {
	*result, p.result = Result{}, result
	switch spans := len(b.Calls) + len(b.Executions); {
	case i < len(b.Calls):
		result.Err = p.call(b.Calls[i])
	case i < spans:
		result.Err = p.execution(b.Executions[i-len(b.Calls)])
	default:
		result.Err = p.span(b.Spans[i-spans])
	}
}

// plan returns what has been planned, with what was read as its conditions.
func (p *planner) plan() *txn.Plan {
	plan := &txn.Plan{Steps: p.writes}
	for _, key := range slices.Sorted(maps.Keys(p.keys)) {
		plan.Keys = append(plan.Keys, &logpb.KeyCondition{Key: []byte(key), Newest: uint64(p.keys[key])})
	}
	for _, id := range slices.Sorted(maps.Keys(p.sessions)) {
		plan.Sessions = append(plan.Sessions, &p.sessions[id].Guard)
	}
	return plan
}

// conditionBytes returns an upper bound of the size of the plan's conditions.
func (p *planner) conditionBytes() int {
	return nodeOverhead*len(p.sessions) + 2*graph.LookupKeyBytes*len(p.keys)
}

// stepBytes returns the size of some writes in a command.
func stepBytes(steps []*txn.Step) (size int) {
	for _, s := range steps {
		size += proto.Size(s.RecordWrite) + len(s.Parts) + txn.EntryOverhead
	}
	return size
}

// runPlan commits a plan that is no part of a batch. It does nothing if apply refuses to change the sessions.
func runPlan(t *txn.Txn, plan func(*planner)) error {
	_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		p := newPlanner(t, snap)
		plan(p)
		return p.plan(), p.Err
	})
	if txn.HasReason(err, graph.ReasonNotRearranged, graph.ReasonHeld) {
		return nil
	}
	return err
}

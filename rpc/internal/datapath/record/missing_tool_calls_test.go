package record_test

import (
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestACallKeepsTheToolCallsOfEitherReport(t *testing.T) {
	both := []message.ToolCall{{ID: "c1", Name: "find", Arguments: "{}"}, {ID: "c2", Name: "track", Arguments: "{}"}}
	requests := func(calls []message.ToolCall) change {
		return func(c *request.Call) { c.Output[0].ToolCalls = calls }
	}
	outer := report("a", keyed("k"), requests(both))
	next := report("a2", keyed("k"), during(2000, 3000), counts(40, 5), answers("Found."))
	result := message.NewText(message.Tool, "shipped")
	result.ToolCallID = "c2"
	next.Input = slices.Concat(outer.Input, outer.Output, []message.Message{result})
	inner := func(changes ...change) *request.Call {
		return report("b", append(changes, keyed("k"), below("a"), during(100, 990))...)
	}
	for name, calls := range map[string][]*request.Call{
		"the inner span has none":      {inner(), outer, next},
		"it has another text":          {inner(answers("None")), outer, next},
		"it has only the first":        {inner(requests(both[:1])), outer, next},
		"the outer span arrives first": {outer, inner(), next},
	} {
		for _, batchSize := range []int{1, len(calls)} {
			r := start(t)
			for batch := range slices.Chunk(slices.Concat(calls, calls), batchSize) {
				r.run(batch...)
			}
			responses, tools, messages := r.Count(stored.ResponseType), r.Count(stored.ToolType), r.Count(stored.MessageType)
			if responses != 2 || tools != 2 || messages != 0 {
				t.Errorf("%s, in batches of %d: got %d responses, %d invocations and %d results without one, want 2, 2 and 0",
					name, batchSize, responses, tools, messages)
			}
		}
	}
}

package otlp_test

import (
	"fmt"
	"slices"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

// inEachOrder sends spans one by one and twice, starting at each of them, forwards and backwards.
func inEachOrder(t *testing.T, list []*tracepb.Span, check func(*rig)) {
	for i := range 2 * len(list) {
		order := slices.Concat(list[i/2:], list[:i/2])
		if i%2 == 1 {
			slices.Reverse(order)
		}
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			r := start(t)
			r.ingest(calltest.EachSpan(slices.Concat(order, order)...)...)
			check(r)
		})
	}
}

func TestAToolThatSucceedsOnARetryIsASuccess(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"c1", ""} {
		run := func(span byte, result string) *tracepb.Span {
			return calltest.Span(1, span, 0, obj{"gen_ai.tool.name": "find", "gen_ai.tool.call.id": id, "gen_ai.tool.call.result": result})
		}
		inEachOrder(t, []*tracepb.Span{calltest.ChatSpan(1, 1, 0, "q", calltest.CallsTools("c1")),
			calltest.Failing(run(2, "")), calltest.Failing(run(3, "")), run(4, "found")},
			func(r *rig) { calltest.WantTools(r.T, r.NodesOf(stored.ToolType), "success found 2 timeout") })
	}
	r := start(t)
	for range 2 {
		r.Record(obj{"input": "q", "output": calltest.CallsTools("c1"), "tool_executions": []any{
			obj{"tool_call_id": "c1", "error": "timeout"}, obj{"tool_call_id": "c1", "result": "found"},
		}})
	}
	calltest.WantTools(r.T, r.NodesOf(stored.ToolType), "success found 1 timeout")
}

func TestASpanAroundAFailedToolIsNoRetry(t *testing.T) {
	t.Parallel()
	a := obj{"gen_ai.tool.name": "find", "gen_ai.tool.call.id": "c1"}
	outer := calltest.Span(1, 2, 0, a)
	outer.EndTimeUnixNano = calltest.SpanTime(900)
	inEachOrder(t, []*tracepb.Span{calltest.ChatSpan(1, 1, 0, "q", calltest.CallsTools("c1")), outer, calltest.Failing(calltest.Span(1, 3, 2, a))},
		func(r *rig) { calltest.WantTools(r.T, r.NodesOf(stored.ToolType), "failed timeout 0 timeout") })
}

func TestAHistoryWithoutToolCallsMatchesItsReply(t *testing.T) {
	t.Parallel()
	reply := calltest.CallsTools("c1")
	reply["content"] = "Looking."
	inEachOrder(t, []*tracepb.Span{
		calltest.ChatSpan(1, 1, 0, "q", reply), calltest.ChatSpan(1, 2, 0, "q", "a:Looking.", calltest.ToolResult("c1", "found"), "a:r"),
		calltest.ChatSpan(1, 3, 0, "q", "a:Looking.", calltest.ToolResult("c1", "found"), "a:r", "q2", "a:r2"),
	}, func(r *rig) {
		r.WantCounts(1, 2, 3, 1)
		calltest.WantTools(r.T, r.NodesOf(stored.ToolType), "success found 0")
	})
}

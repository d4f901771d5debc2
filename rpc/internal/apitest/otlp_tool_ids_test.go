//test:norace-file

package apitest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A toolRun is a tool call with its ids in the reply, in the result and on the span. The order "bad" fails.
// So does an order that ends in "!", which its arguments leave out.
type toolRun struct{ name, order, callID, resultID, spanID string }

func (run toolRun) arguments() obj { return obj{"order": strings.TrimSuffix(run.order, "!")} }

// agentTurn returns the spans of a turn in the order in which they end. Each step has the parallel runs of one reply.
func agentTurn(trace byte, steps [][]toolRun) (all []*tracepb.Span, want []string) {
	history := []any{obj{"role": "user", "parts": []any{obj{"type": "text", "content": "q"}}}}
	add := func(attributes obj) *tracepb.Span {
		all = append(all, testSpan(trace, byte(len(all)+1), 0, attributes))
		return all[len(all)-1]
	}
	reply := func(parts ...any) {
		output := obj{"role": "assistant", "parts": parts}
		add(obj{
			"gen_ai.operation.name": "chat", "gen_ai.conversation.id": fmt.Sprint(trace), "gen_ai.usage.input_tokens": 10,
			"gen_ai.input.messages": message.JSONText(history), "gen_ai.output.messages": message.JSONText([]any{output}),
		})
		history = append(history, output)
	}
	for _, step := range steps {
		var calls, results []any
		for _, run := range step {
			calls = append(calls, obj{"type": "tool_call", "id": run.callID, "name": run.name, "arguments": run.arguments()})
		}
		reply(calls...)
		for _, run := range step {
			result := fmt.Sprint("result ", len(all))
			s := add(obj{
				"gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": run.name, "gen_ai.tool.call.id": run.spanID,
				"gen_ai.tool.call.arguments": message.JSONText(run.arguments()), "gen_ai.tool.call.result": result,
			})
			status := "success"
			if run.order == "bad" || strings.HasSuffix(run.order, "!") {
				calltest.Failing(s)
				status = "failed"
			}
			results = append(results, obj{"type": "tool_call_response", "id": run.resultID, "response": result})
			want = append(want, fmt.Sprintf("%s %s %s %x 0", run.name, status, result, s.SpanId))
		}
		history = append(history, obj{"role": "user", "parts": results})
	}
	reply(obj{"type": "text", "content": "done"})
	slices.Sort(want)
	return all, want
}

func (r *rig) wantToolRuns(name string, trace byte, want []string) {
	r.t.Helper()
	var got []string
	ofSession := &pb.QueryRequest{NodeType: new(stored.ToolType), SessionKey: fmt.Sprint(trace)}
	for _, n := range must[*pb.QueryResponse](r.t)(r.Query(r.ctx(), ofSession)).Nodes {
		t := n.GetToolInvocation()
		got = append(got, fmt.Sprintf("%s %s %s %s %d", t.ToolName, t.Status, t.GetResult()+t.GetError(), n.Recording.SpanId, t.RetryCount))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Errorf("%s:\ngot  %q\nwant %q", name, got, want)
	}
}

func (r *rig) expireAfterAnHour() {
	r.t.Helper()
	r.log.Set(func() { r.log.Stamp += int64(pending.TTL) })
	must[int](r.t)(0, r.server.Expire(r.t.Context()))
}

func arrivalOrders() map[string]func([]*tracepb.Span) {
	toolsFirst := func(a, b *tracepb.Span) int {
		return strings.Count(b.String(), "execute_tool") - strings.Count(a.String(), "execute_tool")
	}
	return map[string]func([]*tracepb.Span){
		"in order":    func([]*tracepb.Span) {},
		"reversed":    slices.Reverse[[]*tracepb.Span],
		"tools first": func(all []*tracepb.Span) { slices.SortStableFunc(all, toolsFirst) },
		"calls first": func(all []*tracepb.Span) {
			slices.SortStableFunc(all, func(a, b *tracepb.Span) int { return toolsFirst(b, a) })
		},
	}
}

func dropAttribute(all []*tracepb.Span, key string) {
	for _, s := range all {
		s.Attributes = slices.DeleteFunc(s.Attributes, func(a *commonpb.KeyValue) bool { return a.Key == key })
	}
}

func TestAToolRunFindsItsCallDespiteInventedOrReusedIDs(t *testing.T) {
	t.Parallel()
	adk := func(name, order string, position, shift int) toolRun {
		return toolRun{name, order, message.PositionalID(name, position+shift), message.PositionalID(name, position), "adk-" + name + order}
	}
	reused := func(name, order string) toolRun { return toolRun{name, order, "c1", "c1", "c1"} }
	turns := map[string][][]toolRun{
		"invented, in a loop":     {{adk("track", "a", 0, 0)}, {adk("track", "bad", 0, 0)}, {adk("track", "b", 0, 0)}},
		"invented, after text":    {{adk("track", "a", 0, 1), adk("track", "bad", 1, 1), adk("refund", "a", 2, 1)}},
		"reused for another tool": {{reused("track", "bad")}, {reused("refund", "bad")}, {reused("find", "a")}},
		"reused for one tool":     {{reused("track", "bad")}, {reused("track", "a")}},
		"reused in one reply":     {{reused("track", "a"), reused("track", "bad"), reused("refund", "bad")}},
		"distinct":                {{{"track", "bad", "c1", "c1", "c1"}}, {{"track", "bad", "c2", "c2", "c2"}}},
	}
	r := start(t)
	trace := byte(0)
	for name, steps := range turns {
		for order, arrange := range arrivalOrders() {
			trace++
			all, want := agentTurn(trace, steps)
			arrange(all)
			for _, s := range all {
				r.ingest(spans(s))
			}
			r.ingest(spans(all...))
			r.wantToolRuns(name+", "+order, trace, want)
		}
	}
	before := len(r.nodesOf(stored.ToolType))
	r.expireAfterAnHour()
	if after := len(r.nodesOf(stored.ToolType)); after != before {
		t.Errorf("%d invocations became %d after an hour", before, after)
	}
}

func TestAToolRunIsNotGivenToALaterCallWithItsID(t *testing.T) {
	t.Parallel()
	// The spans are a call, its run, a second call, its run, and the answer.
	orders := [][]int{{0, 1, 2, 3, 4}, {4, 3, 2, 1, 0}, {2, 3, 1, 0, 4}, {2, 1, 3, 4, 0}, {1, 3, 2, 0, 4}, {4, 2, 0, 3, 1}}
	cases := []struct{ name, second, dropped string }{
		{"equal arguments", "bad", ""},
		{"no arguments", "a", "gen_ai.tool.call.arguments"},
	}
	r := start(t)
	trace := byte(0)
	for _, c := range cases {
		for _, order := range orders {
			trace++
			all, want := agentTurn(trace, [][]toolRun{{{"track", "bad", "c0", "c0", "c0"}}, {{"track", c.second, "c0", "c0", "c0"}}})
			dropAttribute(all, c.dropped)
			for _, i := range order {
				r.ingest(spans(all[i]))
			}
			r.ingest(spans(all...))
			r.wantToolRuns(fmt.Sprint(c.name, order), trace, want)
		}
	}
}

// permutations returns every order of the numbers below n.
func permutations(n int) (orders [][]int) {
	if n == 0 {
		return [][]int{nil}
	}
	for _, rest := range permutations(n - 1) {
		for at := range n {
			orders = append(orders, slices.Insert(slices.Clone(rest), at, n-1))
		}
	}
	return orders
}

// ordersOfSteps returns every order of the calls and runs of a turn with one run in each step. The answer takes each
// position in every order of two steps, and one position after another in those of more.
func ordersOfSteps(steps int) [][]int {
	if steps <= 2 {
		return permutations(2*steps + 1)
	}
	orders := permutations(2 * steps)
	for i, order := range orders {
		orders[i] = slices.Insert(order, i%(2*steps+1), 2*steps)
	}
	return orders
}

// checkOrders sends the spans of a turn in each order, one in each request. Every run must then be on its own call, with
// the result that the history has for that call, and must stay so when the spans are sent again and an hour has passed.
func checkOrders(t *testing.T, steps [][]toolRun, dropped string, orders [][]int) {
	const tracesOfServer = 250
	stride := 1
	if testing.Short() && len(orders) > 24 {
		stride = 11
	}
	for some := range slices.Chunk(orders, tracesOfServer) {
		r := start(t)
		var want []string
		for i := 0; i < len(some); i += stride {
			var all []*tracepb.Span
			all, want = agentTurn(byte(i+1), steps)
			dropAttribute(all, dropped)
			for _, position := range some[i] {
				r.ingest(spans(all[position]))
			}
			r.wantToolRuns(fmt.Sprint(some[i]), byte(i+1), want)
			r.ingest(spans(all...))
		}
		r.expireAfterAnHour()
		for i := 0; i < len(some); i += stride {
			r.wantToolRuns(fmt.Sprint(some[i], " after an hour"), byte(i+1), want)
		}
		r.checkState()
	}
}

func TestRunsWithOneIDJoinTheirOwnTurns(t *testing.T) {
	t.Parallel()
	for _, count := range []int{2, 3} {
		for failing := range count {
			for name, dropped := range map[string]string{"equal": "", "missing": "gen_ai.tool.call.arguments"} {
				t.Run(fmt.Sprintf("run %d of %d fails, %s arguments", failing+1, count, name), func(t *testing.T) {
					t.Parallel()
					steps := slices.Repeat([][]toolRun{{{"track", "a", "call_0", "call_0", "call_0"}}}, count)
					steps[failing] = []toolRun{{"track", "a!", "call_0", "call_0", "call_0"}}
					checkOrders(t, steps, dropped, ordersOfSteps(count))
				})
			}
		}
	}
}

const (
	firstUUID  = "0b9f6a52-7c1e-4d3a-9f55-2a8c1d7e6b01"
	secondUUID = "5d2c8e14-3b7a-4f69-8c02-9e4b6a1f7d02"
)

func TestAToolRunWithAnInventedUUIDDoesNotWait(t *testing.T) {
	t.Parallel()
	first := toolRun{"track", "a!", "call_abc", "call_abc", firstUUID}
	equal := toolRun{"track", "a", "call_def", "call_def", "run-" + secondUUID}
	other := toolRun{"track", "b", "call_def", "call_def", secondUUID}
	checkOrders(t, [][]toolRun{{first}}, "", permutations(3))
	checkOrders(t, [][]toolRun{{first, other}}, "", permutations(4))
	checkOrders(t, [][]toolRun{{first}, {equal}}, "", permutations(5))
}

func TestAToolRunWithAnInventedUUIDWaitsIfItsCallIsInDoubt(t *testing.T) {
	t.Parallel()
	run := toolRun{"track", "a!", "call_abc", "call_abc", firstUUID}
	cases := []struct {
		step    []toolRun
		dropped string
	}{
		{[]toolRun{run}, "gen_ai.tool.call.arguments"},
		{[]toolRun{run, {"track", "a", "call_def", "call_def", secondUUID}}, ""},
		{[]toolRun{{"track", "a!", secondUUID, secondUUID, firstUUID}}, ""},
	}
	r := start(t)
	for i, c := range cases {
		all, _ := agentTurn(byte(i+1), [][]toolRun{c.step})
		dropAttribute(all, c.dropped)
		r.ingest(spans(all...))
	}
	for _, n := range r.nodesOf(stored.ToolType) {
		if n.Recording.SpanId != "" {
			t.Errorf("a run joined %v", n)
		}
	}
}

func TestEqualToolCallsWithRealIDsAreNeverCrossed(t *testing.T) {
	t.Parallel()
	for _, ids := range [][2]string{{"call_abc", "call_def"}, {firstUUID, secondUUID}} {
		first := toolRun{"track", "a!", ids[0], ids[0], ids[0]}
		second := toolRun{"track", "a", ids[1], ids[1], ids[1]}
		checkOrders(t, [][]toolRun{{first, second}}, "", permutations(4))
		checkOrders(t, [][]toolRun{{first}, {second}}, "", permutations(5))
	}
}

func TestAToolRunWithoutAHistoryIsNotGivenToALaterCallThatHasRun(t *testing.T) {
	t.Parallel()
	r := start(t)
	want := []string{"track failed timeout 0202020202020202 0", "track success result 3 0404040404040404 0"}
	for i, order := range [][]int{{0, 1, 2, 3, 4}, {4, 3, 2, 1, 0}, {2, 3, 1, 0, 4}} {
		trace := byte(i + 1)
		all, _ := agentTurn(trace, [][]toolRun{{{"track", "bad", "c0", "c0", "c0"}}, {{"track", "a", "c0", "c0", "c0"}}})
		dropAttribute(all, "gen_ai.input.messages")
		dropAttribute(all, "gen_ai.tool.call.arguments")
		for _, position := range order {
			r.ingest(spans(all[position]))
		}
		r.wantToolRuns(fmt.Sprint(order), trace, want)
	}
}

// A history creates the responses of earlier turns first. Without one, the trace has them in the order of their arrival.
func TestRunsWithOneIDJoinTheirOwnTurnsWithoutAHistory(t *testing.T) {
	t.Parallel()
	step := func(order string) []toolRun { return []toolRun{{"track", order, "call_0", "call_0", "call_0"}} }
	want := []string{
		"track failed timeout 0404040404040404 0",
		"track success result 1 0202020202020202 0",
		"track success result 5 0606060606060606 0",
	}
	r := start(t)
	trace := byte(0)
	for _, calls := range permutations(3) {
		for _, runs := range permutations(3) {
			trace++
			all, _ := agentTurn(trace, [][]toolRun{step("a"), step("a!"), step("a")})
			dropAttribute(all, "gen_ai.input.messages")
			for _, i := range calls {
				r.ingest(spans(all[2*i]))
			}
			for _, i := range runs {
				r.ingest(spans(all[2*i+1]))
			}
			r.wantToolRuns(fmt.Sprint(calls, runs), trace, want)
		}
	}
}

func TestAToolRunOnASlowClockFindsTheOnlyCallWithItsID(t *testing.T) {
	t.Parallel()
	r := start(t)
	trace := byte(0)
	for order, arrange := range arrivalOrders() {
		trace++
		all, want := agentTurn(trace, [][]toolRun{{{"track", "bad", "c1", "c1", "c1"}}, {{"track", "bad", "c2", "c2", "c2"}}})
		for _, run := range []*tracepb.Span{all[1], all[3]} {
			run.StartTimeUnixNano -= uint64(time.Minute)
			run.EndTimeUnixNano -= uint64(time.Minute)
		}
		arrange(all)
		for _, s := range all {
			r.ingest(spans(s))
		}
		r.wantToolRuns(order, trace, want)
	}
}

func TestAToolRunWithAnUnknownIDCompletesTheOpenCallAtExpiry(t *testing.T) {
	t.Parallel()
	first := toolRun{"track", "bad", "c1", "c1", "run-1"}
	second := toolRun{"track", "a", "c2", "c2", "run-2"}
	turns := [][][]toolRun{
		{{first}, {second}},
		{{first, second}},
		{{first, {"track", "a", "c2", "c2", first.spanID}}},
	}
	r := start(t)
	var sent []*tracepb.Span
	wanted := map[byte][]string{}
	trace := byte(0)
	for _, steps := range turns {
		for _, dropped := range []string{"", "gen_ai.tool.call.arguments"} {
			for _, arrange := range arrivalOrders() {
				trace++
				all, want := agentTurn(trace, steps)
				dropAttribute(all, dropped)
				arrange(all)
				for _, s := range all {
					r.ingest(spans(s))
				}
				sent = append(sent, all...)
				wanted[trace] = want
			}
		}
	}
	r.expireAfterAnHour()
	r.ingest(spans(sent...))
	for trace, want := range wanted {
		r.wantToolRuns(fmt.Sprint("trace ", trace), trace, want)
	}
}

func TestAToolRunWithAnInventedIDFindsItsMaskedCall(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("masker", func(_ context.Context, c *sdk.Call) error {
		for name, text := range c.Texts() {
			if c.Hook.Before() && strings.Contains(text, "bad") {
				c.Set(name, strings.ReplaceAll(text, "bad", "[secret]"))
			}
		}
		return nil
	}))))
	all, want := agentTurn(1, [][]toolRun{{{"track", "bad", "track_0", "track_0", "adk-1"}}})
	r.ingest(spans(all...))
	r.wantToolRuns("masked", 1, want)
}

// withRoot puts some spans below a root, and returns that.
func withRoot(trace byte, all []*tracepb.Span) *tracepb.Span {
	root := testSpan(trace, 99, 0, obj{"gen_ai.conversation.id": fmt.Sprint(trace)})
	for _, s := range all {
		s.ParentSpanId = root.SpanId
	}
	return root
}

func TestAToolRunWithoutACallCountsOnceTheRootHasArrived(t *testing.T) {
	t.Parallel()
	r := start(t)
	for i, order := range permutations(3) {
		trace := byte(i + 1)
		all, _ := agentTurn(trace, [][]toolRun{{{"track", "bad", "c1", "c1", "c1"}}})
		all = all[1:] // the application ran the tool by itself
		dropAttribute(all, "gen_ai.input.messages")
		all = append(all, withRoot(trace, all))
		for _, position := range order {
			r.wantToolRuns(fmt.Sprint(order, " before ", position), trace, nil)
			r.ingest(spans(all[position]))
		}
		r.wantToolRuns(fmt.Sprint(order), trace, []string{"track failed timeout 0202020202020202 0"})
	}
	r.expireAfterAnHour()
	if total := must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{})).Total; total.ToolCalls != 6 || total.ToolFailures != 6 {
		t.Errorf("got %v, want 6 failed tool calls", total)
	}
}

func TestALateCallTakesOverItsToolRun(t *testing.T) {
	t.Parallel()
	steps := [][]toolRun{{{"track", "a", "c1", "c1", "c1"}}, {{"track", "a!", "c2", "c2", "c2"}}}
	// The spans are a call, its run, a second call, its run, and the answer. The root precedes them.
	orders := [][]int{{4, 3, 2, 1, 0}, {0, 1, 3, 2, 4}, {0, 3, 2, 1, 4}, {0, 3, 1, 2, 4}, {2, 1, 3, 0, 4}, {0, 3, 4, 1, 2}, {0, 1, 3}}
	r := start(t)
	trace := byte(0)
	for _, dropped := range []string{"", "gen_ai.input.messages"} {
		for _, order := range orders {
			trace++
			all, want := agentTurn(trace, steps)
			dropAttribute(all, dropped)
			r.ingest(spans(withRoot(trace, all)))
			for _, i := range order {
				r.ingest(spans(all[i]))
			}
			if len(order) < len(all) {
				r.ingest(spans(all...))
			}
			if dropped != "" { // without a history, a failure has the span's error
				want[0] = strings.Replace(want[0], "result 3", "timeout", 1)
			}
			r.wantToolRuns(fmt.Sprint(order, dropped), trace, want)
		}
	}
	r.expireAfterAnHour()
	if got := len(r.nodesOf(stored.ToolType)); got != 2*int(trace) {
		t.Errorf("got %d invocations after an hour, want %d", got, 2*int(trace))
	}
	r.checkState()
}

func TestARootDoesNotCrossTheRunsOfOneID(t *testing.T) {
	t.Parallel()
	steps := [][]toolRun{{{"track", "a", "c1", "c1", "c1"}}, {{"track", "a!", "c1", "c1", "c1"}}}
	r := start(t)
	for i, order := range [][]int{{4, 2, 1, 3, 0}, {2, 1, 3, 0, 4}, {4, 1, 3, 2, 0}, {1, 3, 4, 2, 0}, {4, 3, 1, 2, 0}, {1, 2, 4, 0, 3}} {
		trace := byte(i + 1)
		all, want := agentTurn(trace, steps)
		r.ingest(spans(withRoot(trace, all)))
		for _, position := range order {
			r.ingest(spans(all[position]))
		}
		r.wantToolRuns(fmt.Sprint(order), trace, want)
	}
}

package calls_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// obj is a JSON object.
type obj = map[string]any

// targets returns the nodes that the edges of a type lead to.
func targets(g *calltest.Graph, from string, t pb.EdgeType) (to []string) {
	for _, e := range txntest.Must(g.GetEdges(g.T.Context(), &pb.GetEdgesRequest{NodeId: from, Type: &t}))(g.T).Edges {
		to = append(to, e.ToNodeId)
	}
	return to
}

func TestTrimmedHistoryMatchesTheLatestRun(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	r.Turn("k", "hi", "a:hello", "yes", "a:ok")
	latest := r.Turn("k", "hi", "a:hello", "yes", "a:ok", "yes", "a:ok")
	next := r.Turn("k", "yes", "a:ok", "more", "a:done")
	ids := r.Context(next.ResponseId).NodeIds
	if ids[1] != latest.ResponseId || targets(r, next.PromptId, pb.EdgeType_EDGE_TYPE_FOLLOWS)[0] != latest.PromptId {
		t.Errorf("matched %v, want the run that ends in %s", ids, latest.ResponseId)
	}
}

func TestToolCallsJoinTheirResults(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	first := r.Turn("k", "q", calltest.CallsTools("c1", "c2"))
	if status := r.Node(first.ToolInvocationIds[0]).GetToolInvocation().Status; status != "pending" {
		t.Errorf("before its result the invocation is %s", status)
	}
	// The history comes back in Anthropic's form, split in two.
	use := func(id string) obj {
		return obj{"role": "assistant", "content": []any{obj{"type": "tool_use", "id": id, "name": "find", "input": obj{"q": id}}}}
	}
	second := r.Record(obj{"session_key": "k", "output": "done", "input": calltest.Say("q", use("c1"), use("c2"), obj{"role": "user", "content": []any{
		obj{"type": "tool_result", "tool_use_id": "c1", "content": "found"}, obj{"type": "tool_result", "tool_use_id": "c2", "content": "boom", "is_error": true},
	}}), "tool_executions": []any{obj{"tool_call_id": "c2", "error": "stack", "start_time": "2026-03-01T11:00:00Z", "end_time": "2026-03-01T11:00:02Z"}}})
	failed := obj{"role": "tool", "tool_call_id": "c2", "content": "boom", "is_error": true}
	r.WantContext(second.ResponseId, "q", calltest.CallsTools("c1", "c2"), calltest.ToolResult("c1", "found"), failed)
	a := r.Node(first.ToolInvocationIds[0]).GetToolInvocation()
	b := r.Node(first.ToolInvocationIds[1]).GetToolInvocation()
	hasResult := a.Status == "success" && a.GetResult() == "found"
	hasError := b.Status == "failed" && b.GetError() == "boom"
	hasExecution := b.DurationMs == 2000 && b.Metadata["execution_error"] == "stack"
	if !hasResult || !hasError || !hasExecution {
		t.Errorf("invocations %v and %v", a, b)
	}
	r.Turn("k", "q", calltest.CallsTools("c1", "c2"), calltest.ToolResult("c1", "[cleared]"), failed, "a:done", "q2", "a:again")
	r.WantCounts(1, 2, 3, 2)
}

func TestATextAndTheToolCallOfTheNextCallStayTwoResponses(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	r.Turn("k", "q", "a:Passing you on.")
	r.Turn("k", "q", "a:Passing you on.", calltest.CallsTools("c1"))
	last := obj{"session_key": "k", "call_id": "3",
		"input": calltest.Say("q", "a:Passing you on.", calltest.CallsTools("c1"), calltest.ToolResult("c1", "ok")), "output": "r"}
	r.Record(last)
	n := len(r.ContextMessages(r.Record(last).ResponseId))
	if n != 4 {
		t.Errorf("the context has %d messages, want 4", n)
	}
	r.WantCounts(1, 1, 3, 1)
}

func TestContextHasReasoningOnlyWhereTheCallSawIt(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	thought := obj{"role": "assistant", "content": "ok", "reasoning_content": "hm"}
	picture := obj{"role": "user", "name": "ann", "content": []any{
		obj{"type": "text", "text": "one\nline"}, obj{"type": "image_url", "image_url": obj{"url": "data:image/png;base64,AAAA"}}, obj{"type": "text", "text": "two"},
	}}
	r.Turn("k", picture, "a:ok", "q2", "a:r2")
	r.Turn("k", picture, thought, "q3", "a:r3")
	r.Turn("k", picture, "a:ok", "q2", "a:r2", obj{"role": "user", "content": ""}, "a:r4")
	r.WantCounts(1, 4, 4, 0)
}

func TestKeylessCallsJoin(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	call := func(id string, more obj, messages ...any) string {
		t.Helper()
		all := calltest.Say(messages...)
		more["call_id"] = id
		more["input"] = all[:len(all)-1]
		more["output"] = all[len(all)-1:]
		return r.Record(more).SessionId
	}
	same := func(why string, want bool, a, b string) {
		t.Helper()
		if (a == b) != want {
			t.Errorf("%s: sessions %s and %s", why, a, b)
		}
	}
	first := call("1", obj{}, "q", "a:r")
	same("history", true, first, call("2", obj{}, "q", "a:r", "q2", "a:r2"))
	same("another service", false, first, call("3", obj{"service": "other"}, "q", "a:r", "q3", "a:r3"))
	same("a day later", false, call("4", obj{"start_time": "2026-02-27T00:00:00Z"}, "old", "a:r"), call("5", obj{}, "old", "a:r", "q", "a:r"))
	ann := call("6", obj{}, "hi", "a:hello")
	bob := call("7", obj{}, "hi", "a:hello")
	third := call("8", obj{}, "hi", "a:hello", "q", "a:r")
	same("equal first calls", false, ann, bob)
	same("two candidates", false, third, ann)
	same("two candidates", false, third, bob)
	same("few-shot examples", false, call("9", obj{}, "ex", "a:ample", "x", "a:y"), call("10", obj{}, "ex", "a:ample", "z", "a:y"))
	traced := call("11", obj{"trace_id": "t"}, "x1", "a:y")
	same("trace", true, traced, call("12", obj{"trace_id": "t"}, "x2", "a:y"))
	same("a key for a known call", true, traced, call("12", obj{"session_key": "late"}, "x2", "a:y"))
	same("that key", true, traced, call("13", obj{"session_key": "late"}, "x3", "a:y"))
	same("id", true, traced, call("13", obj{}, "x3", "a:y"))
	same("another key", false, traced, call("13", obj{"session_key": "other", "trace_id": "t"}, "x3", "a:y"))
	same("a reused id", false, first, call("1", obj{}, "unrelated", "a:text"))

	next := r.Record(obj{"call_id": "14", "previous_call_id": "2", "input": calltest.Say("s:new", "q4"), "output": "r4"})
	same("previous call", true, first, next.SessionId)
	r.WantContext(next.ResponseId, "s:new", "q", "a:r", "q2", "a:r2", "q4")
}

func TestPartialReportsCompleteOneResponse(t *testing.T) {
	t.Parallel()
	text := func(role message.Role, s string) []message.Message {
		return []message.Message{message.NewText(role, s)}
	}
	output := []message.Message{{Role: message.Assistant, ToolCalls: []message.ToolCall{{ID: "c1", Name: "find"}, {ID: "c2", Name: "transfer", Handoff: "cabin"}}}}
	reports := []*request.Call{
		{TraceID: "t", SpanID: "s", CallID: "id", Usage: &message.Usage{Prompt: 7}, Model: "m"},
		{TraceID: "t", SpanID: "s", Input: text(message.User, "q")},
		{TraceID: "t", SpanID: "s", Output: output, Agent: "desk"},
		{TraceID: "t", SpanID: "s2", Input: slices.Concat(text(message.User, "q"), output), Output: text(message.Assistant, "done")},
	}
	for _, order := range [][]int{{0, 1, 2, 3}, {3, 2, 1, 0}, {2, 3, 0, 1}, {1, 3, 2, 0}} {
		for _, size := range []int{1, 4} {
			r := calltest.New(t)
			execution := record.Batch{Executions: []*request.Execution{{TraceID: "t", SpanID: "x", Name: "find", Result: new("found")}}}
			run := func(b record.Batch) record.Results {
				return txntest.Must(record.Run(txntest.Must(r.Begin(t.Context(), nil))(t), b))(t)
			}
			early := run(execution).Executions[0]
			if early.NodeID != "" || early.Err != nil {
				t.Errorf("an execution before its call: %+v", early)
			}
			for some := range slices.Chunk(order, size) {
				b := record.Batch{Calls: []*request.Call{{}}}
				for _, i := range some {
					b.Calls = append(b.Calls, reports[i])
				}
				results := run(b).Calls
				if results[0].Err == nil || results[1].Err != nil {
					t.Errorf("an empty call must be refused alone: %+v", results)
				}
			}
			tool := r.Node(run(execution).Executions[0].NodeID).GetToolInvocation()
			response := r.Node(tool.ResponseId)
			if tool.GetResult() != "found" || response.GetResponse().TokenUsage.PromptTokens != 7 || response.Recording.Inferred {
				t.Errorf("order %v: tool %v, response %v", order, tool, response)
			}
			for _, edge := range []pb.EdgeType{pb.EdgeType_EDGE_TYPE_RESPONDS_TO, pb.EdgeType_EDGE_TYPE_HANDLED_BY, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO} {
				if to := targets(r, response.Id, edge); len(to) != 1 {
					t.Errorf("order %v: %v leads to %v", order, edge, to)
				}
			}
			r.WantContext("id", "q")
			r.WantCounts(1, 1, 2, 1)
		}
	}
}

func TestAlternativesAndFailuresAreResponses(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	choice := func(text string) obj {
		return obj{"message": obj{"role": "assistant", "content": text}, "finish_reason": "stop"}
	}
	for range 2 {
		r.Record(obj{"session_key": "k", "input": "q", "output": obj{"id": "c", "choices": []any{choice("x"), choice("y")}, "usage": obj{"prompt_tokens": 5}}})
	}
	r.Turn("k", "q", "a:y", "q2", "a:r2")
	failed := r.Node(r.Record(obj{"session_key": "k", "system": "only rules", "error": "timeout"}).ResponseId)
	if m := failed.GetResponse().Metadata; !failed.Recording.Call.Failed || m.FinishReason != "error" || m.Custom["error"] != "timeout" {
		t.Errorf("failed call %v", failed)
	}
	r.WantCounts(1, 2, 4, 0)
}

func TestRecordCallHonorsIdempotencyKeys(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	call := obj{"input": "q", "output": calltest.CallsTools("c1")}
	first := txntest.Must(r.Calls.RecordCall(r.Keyed("one"), calltest.Request(t, call)))(t)
	again := txntest.Must(r.Calls.RecordCall(r.Keyed("one"), calltest.Request(t, call)))(t)
	if !proto.Equal(first, again) {
		t.Errorf("the retry got %v, want %v", again, first)
	}
	_, err := r.Calls.RecordCall(r.Keyed("one"), calltest.Request(t, obj{"input": "other"}))
	graphtest.WantReason(t, err, graph.Invalid, graph.ReasonKeyReused, "another request")
}

package calls_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

func TestARetriedCallWithSpanIDsIsAnotherCall(t *testing.T) {
	t.Parallel()
	for _, span := range []string{"s1", "s2"} {
		failed := obj{"trace_id": "t", "span_id": "s1", "call_id": "c", "input": "q", "error": "rate limit"}
		retried := obj{"trace_id": "t", "span_id": span, "call_id": "c", "input": "q", "output": "r"}
		for _, calls := range [][]obj{{failed, retried}, {retried, failed}} {
			r := calltest.New(t)
			for _, call := range slices.Concat(calls, calls) {
				want, _ := call["error"].(string)
				got := r.Context(r.Record(call).ResponseId).Error
				if got != want {
					t.Errorf("the error of %v is %q", call, got)
				}
			}
			r.WantCounts(1, 1, 2, 0)
		}
	}
}

func TestHostedToolsAreInvocations(t *testing.T) {
	t.Parallel()
	search := obj{"type": "file_search_call", "id": "f", "status": "completed", "results": []any{"D"}}
	click := obj{"type": "computer_call", "call_id": "c", "action": obj{"type": "wait"}}
	first := obj{"session_key": "k", "input": "q", "output": calltest.Say(search, click, "a:r")}
	second := obj{"session_key": "k", "output": "r2",
		"input": calltest.Say("q", search, click, "a:r", obj{"type": "computer_call_output", "call_id": "c", "output": "seen"})}
	for _, calls := range [][]obj{{first, second}, {second, first}} {
		r := calltest.New(t)
		for _, call := range slices.Concat(calls, calls) {
			r.Record(call)
		}
		calltest.WantTools(r.T, r.NodesOf(stored.ToolType), `success ["D"] 0`, "success seen 0")
		r.WantContext(r.Record(second).ResponseId, "q", obj{"role": "assistant", "content": []any{search, click, obj{"type": "text", "text": "r"}}},
			obj{"role": "user", "content": []any{obj{"type": "computer_call_output", "call_id": "c", "output": "seen"}}})
		r.WantCounts(1, 2, 2, 2)
	}
}

func TestLargeIntegersSelectTheirInvocation(t *testing.T) {
	t.Parallel()
	call := func(id string) obj { return obj{"name": "find", "arguments": `{"id":123456789012345678` + id + `}`} }
	r := calltest.New(t)
	ids := r.Record(obj{"input": "q", "output": obj{"role": "assistant", "tool_calls": []any{call("1"), call("2")}},
		"tool_executions": []any{obj{"name": "find", "arguments": call("2")["arguments"], "result": "second"}}}).ToolInvocationIds
	if got := r.Node(ids[1]).GetToolInvocation().GetResult(); got != "second" {
		t.Errorf("the second call has the result %q", got)
	}
}

func TestAnyRoleIsAPrompt(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	critic := obj{"role": "critic", "content": "Too long."}
	r.WantContext(r.Turn("k", "q", "a:r", critic, "a:r2").ResponseId, "q", "a:r", critic)
	r.WantCounts(1, 2, 2, 0)
}

func TestAContextThatTheProviderKeepsIsIncomplete(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	for name, call := range map[string]obj{
		"conversation":   {"input": obj{"input": "q", "conversation": "conv_1"}},
		"stored prompt":  {"input": obj{"prompt": obj{"id": "p"}, "input": "q"}},
		"parameters":     {"input": "q", "parameters": obj{"prompt": obj{"id": "p"}}},
		"cached content": {"input": obj{"contents": "q", "cachedContent": "c/1"}},
		"item reference": {"input": calltest.Say(obj{"type": "item_reference", "id": "m"}, "q")},
		"whole":          {"input": obj{"input": "q", "conversation": nil}},
	} {
		call["output"] = name
		got := r.Context(r.Record(call).ResponseId).Complete
		if got != (name == "whole") {
			t.Errorf("%s: complete is %v", name, got)
		}
	}
}

func TestTokensThatFitNowhereAreNoted(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	id := r.Record(obj{"input": "q", "output": "r", "usage": obj{"input_tokens": 3, "output_tokens": 1, "total_tokens": 90}}).ResponseId
	if got := r.Node(id).GetResponse().Metadata.Custom["usage_warning"]; !strings.Contains(got, "total of 90") {
		t.Errorf("the warning is %q", got)
	}
}

func TestThinkingAndCostInTheUsageAreKept(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	usage := obj{"prompt_tokens": 3, "completion_tokens": 1, "total_tokens": 90, "cost": 0.5}
	n := r.Node(r.Record(obj{"input": "q", "output": "r", "usage": usage}).ResponseId)
	if u := n.GetResponse().TokenUsage; u.CompletionTokens != 87 || u.ReasoningTokens != 86 || n.Recording.Call.GetCost() != 0.5 {
		t.Errorf("got %v", n)
	}
}

//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

func (r *rig) wantTools(want ...string) {
	r.t.Helper()
	calltest.WantTools(r.t, r.nodesOf(stored.ToolType), want...)
}

func TestAFailedToolIsGroupedByItsRecordedError(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w := f.web(nil)
	w.record(obj{"session_key": "k", "input": "q", "output": callsTools("c1"), "tool_executions": []any{
		obj{"tool_call_id": "c1", "error": "timeout"},
	}})
	w.record(obj{"session_key": "k", "output": "No.", "input": []any{
		obj{"role": "user", "content": "q"}, callsTools("c1"), obj{"role": "tool", "tool_call_id": "c1", "content": "Sorry"},
	}})
	w.wantTools("failed Sorry 0 timeout")
	w.call("GET /v1/tool-invocations?contains=sorry", "").want(200, `"Sorry"`)
	check := func() {
		for _, path := range []string{"usage?group_by=error", "tool-invocations?error=timeout", "traces?error=timeout"} {
			w.call("GET /v1/"+path, "").want(200, `"timeout"`)
		}
	}
	check()
	f.archiveNow(f.checkTraces()[0].SessionId)
	f.sweep()
	check()
}

// wantCountedTools checks the name, parameters, status and duration of the invocations that usage counts.
func (r *rig) wantCountedTools(want ...string) {
	r.t.Helper()
	var got []string
	for _, n := range r.nodesOf(pb.NodeType_NODE_TYPE_TOOL_INVOCATION) {
		if t := n.GetToolInvocation(); !n.GetRecording().GetInferred() {
			got = append(got, fmt.Sprintf("%s %s %s %d", t.ToolName, t.Parameters, t.Status, t.DurationMs))
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Errorf("the invocations are %q, want %q", got, want)
	}
	r.checkState()
}

// The attributes are those of Koog 0.3.0.
func TestParallelToolCallsThatAHistorySplitsCountOnce(t *testing.T) {
	t.Parallel()
	call := func(name string) string {
		return fmt.Sprintf(`[{"function":{"name":%q,"arguments":"{}"},"id":"call_%[1]s","type":"function"}]`, name)
	}
	chat := func(id byte, history []string, output ...string) *tracepb.Span {
		a := obj{"gen_ai.operation.name": "chat", "gen_ai.conversation.id": "k", "gen_ai.prompt.0.role": "user", "gen_ai.prompt.0.content": "q"}
		for i, text := range history {
			a[fmt.Sprintf("gen_ai.prompt.%d.role", i+1)] = "tool"
			a[fmt.Sprintf("gen_ai.prompt.%d.content", i+1)] = text
		}
		for i, text := range output {
			a[fmt.Sprintf("gen_ai.completion.%d.role", i)] = "assistant"
			a[fmt.Sprintf("gen_ai.completion.%d.content", i)] = text
		}
		return testSpan(1, id, 0, a)
	}
	history := []string{call("a"), "A", call("b"), "B", call("c"), "C"}
	r := start(t)
	r.ingest(eachSpan(chat(1, nil, call("a"), call("b")), chat(2, history[:4], call("c")), chat(3, history, "Done."))...)
	r.wantCountedTools("a {} success 0", "b {} success 0", "c {} success 0")
}

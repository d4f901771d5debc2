package apitest

import (
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// wantRunsOfFind checks the runs of the tool "find" in usage, in that of their session, and in the list.
func (r *rig) wantRunsOfFind(want int) {
	r.t.Helper()
	listed := must[*pb.ListToolInvocationsResponse](r.t)(r.usage().ListToolInvocations(r.ctx(), &pb.ListToolInvocationsRequest{}))
	if len(listed.ToolInvocations) != want {
		r.t.Fatalf("got the runs %v, want %d", listed.ToolInvocations, want)
	}
	if got := r.usageBy("tool").Total.GetToolCalls(); got != int64(want) {
		r.t.Errorf("usage has %d runs, want %d", got, want)
	}
	for _, run := range listed.ToolInvocations {
		req := &pb.ListToolInvocationsRequest{SessionId: run.SessionId}
		ofSession := must[*pb.ListToolInvocationsResponse](r.t)(r.usage().ListToolInvocations(r.ctx(), req)).ToolInvocations
		isDescribed := run.Id != "" && run.ToolName == "find" && run.Status == "success"
		if !isDescribed || len(ofSession) != 1 {
			r.t.Errorf("got the run %v, and in its session %v", run, ofSession)
		}
	}
}

func runOfFind(attributes obj) obj {
	attributes["gen_ai.operation.name"] = "execute_tool"
	attributes["gen_ai.tool.name"] = "find"
	return attributes
}

func TestAToolSpanWhoseCallIsInAnotherTraceAndSessionCountsOnce(t *testing.T) {
	t.Parallel()
	for name, run := range map[string][]*tracepb.Span{
		"as the root":           {testSpan(2, 1, 0, runOfFind(obj{}))},
		"below a request":       {testSpan(2, 2, 1, runOfFind(obj{})), testSpan(2, 1, 0, obj{"http.request.method": "POST"})},
		"with the id of a call": {testSpan(2, 2, 1, runOfFind(obj{"gen_ai.tool.call.id": "c1"})), chainSpan(2, 1, 0, "job")},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			request := obj{"role": "assistant", "tool_calls": []obj{{"id": "c1", "function": obj{"name": "find", "arguments": "{}"}}}}
			r.record(obj{"session_key": "client", "input": "Find it.", "output": []obj{request}})
			r.ingest(spans(run...))
			r.expireAfterAnHour()
			if got := r.usageBy("tool").Total.GetToolCalls(); got != 1 {
				t.Errorf("usage has %d runs, want 1", got)
			}
		})
	}
}

func TestAToolSpanWithoutAModelCallCountsOnce(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.ingest(spans(testSpan(1, 1, 0, runOfFind(obj{"gen_ai.conversation.id": "alone"}))))
	a.ingest(spans(toolSpan(2, 3, 1, "below"), chainSpan(2, 1, 0, "job")))
	a.wantRunsOfFind(2)
	a.browser().call("GET /ui/tool-calls", "").want(200, "find")
	a.ingest(spans(testSpan(2, 2, 1, obj{"gen_ai.operation.name": "chat", "gen_ai.request.model": "m"})))
	a.wantRunsOfFind(2)
	withID := runOfFind(obj{"gen_ai.tool.call.id": "c1", "gen_ai.conversation.id": "late"})
	a.ingest(spans(testSpan(3, 1, 0, withID)))
	a.wantRunsOfFind(2)
	a.expireAfterAnHour()
	a.wantRunsOfFind(3)
	a.checkState()
	a.checkRebuiltTraces()
	imported := start(t)
	imported.importFrom(a.rig)
	imported.wantRunsOfFind(3)
	a.archiveEverySession()
	a.wantRunsOfFind(3)
}

func TestAnInputWithoutAChoiceOrASpanBecomesAnAbandonedCall(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(messageLogs(1, 1, "Is anybody there?", "a:never sent")[0])
	r.expireAfterAnHour()
	responses := r.nodesOf(stored.ResponseType)
	if len(responses) != 1 || stored.Outcome(responses[0]) != stored.Abandoned {
		t.Fatalf("got the responses %v, want an abandoned one", responses)
	}
	r.wantContext(responses[0].Id, "Is anybody there?")
	r.checkState()
}

package apitest

import (
	"testing"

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

func TestAToolSpanWithoutAModelCallCountsOnce(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.ingest(spans(toolSpan(1, 1, 0, "alone")))
	a.ingest(spans(toolSpan(2, 3, 1, "below"), chainSpan(2, 1, 0, "job")))
	a.wantRunsOfFind(2)
	a.browser().call("GET /ui/tool-calls", "").want(200, "find")
	a.ingest(spans(testSpan(2, 2, 1, obj{"gen_ai.operation.name": "chat", "gen_ai.request.model": "m"})))
	a.wantRunsOfFind(2)
	withID := obj{"gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": "find", "gen_ai.tool.call.id": "c1"}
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

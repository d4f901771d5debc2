//test:norace-file

package apitest

import (
	"fmt"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAVoteThatIsChangedADayLaterCountsOnceInUsage(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.browser()
	score := func(fields string) { w.call("POST /v1/scores", "{"+fields+"}").want(200) }
	record := func(model string, second int) {
		w.call("POST /v1/calls", fmt.Sprintf(`{"call_id": %q, "model": %[1]q, "agent": %[1]q, "session_key": "s", "trace_id": "t",
			"input": %[1]q, "output": "a", "end_time": "2025-03-01T09:00:0%dZ"}`, model, second)).want(200)
	}
	wantGroups := func(by, want string) {
		t.Helper()
		got := ""
		for _, row := range must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{GroupBy: []string{by}})).Rows {
			s := row.Scores["helpful"]
			got += fmt.Sprintf("%s: %d×%v %v; ", row.Group[by], s.GetCount(), s.GetMean(), row.Scores["tone"].GetLabels())
		}
		if got != want {
			t.Errorf("by %s: got %q, want %q", by, got, want)
		}
	}
	score(`"id": "vote", "name": "helpful", "value": true, "call_id": "a", "timestamp": "2025-03-01T10:00:00Z"`)
	wantGroups("model", "")
	record("a", 1)
	score(`"name": "tone", "value": "<i>", "trace_id": "t"`)
	wantGroups("model", "a: 1×1 map[<i>:1]; ")
	record("b", 2)
	score(`"id": "vote", "name": "helpful", "value": false, "call_id": "a", "timestamp": "2025-03-02T10:00:00Z"`)
	wantGroups("day", "2025-03-01: 1×0 map[<i>:1]; ")
	score(`"name": "helpful", "value": 1, "session_key": "s"`)
	wantGroups("agent", "a: 1×0 map[<i>:1]; b: 0×0 map[]; ") // the scored call is the answer of the trace
	wantGroups("metadata.session_key", "s: 2×0.5 map[<i>:1]; ")
	if got := r.metric("memory_graph_usage_score_mean", "window", "all", "score", "helpful"); got != 0.5 {
		t.Errorf("the gauge is %v, want 0.5", got)
	}
	for _, page := range []string{"sessions?score=helpful%3Dfalse", "usage?days=all", "calls?score=tone%3D%3Ci%3E"} {
		w.page(page, "tone &lt;i&gt; × 1").without("<i>")
	}
	w.call("DELETE /v1/scores/vote", "").want(200)
	w.page("sessions?score=helpful%3Dfalse", "No session matches")
}

package apitest

import (
	"context"
	"encoding/hex"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func TestAnImportedExperimentBecomesARun(t *testing.T) {
	t.Parallel()
	r := start(t)
	const file = `{"resourceSpans":[{"scopeSpans":[{"spans":[{
		"traceId":"a1a10000000000000000000000000001","spanId":"0000000000000001","attributes":[
		{"key":"langfuse.observation.type","value":{"stringValue":"span"}},
		{"key":"langfuse.experiment.id","value":{"stringValue":"nightly"}},
		{"key":"langfuse.experiment.item.root_observation_id","value":{"stringValue":"0000000000000001"}}]}]}]}]}`
	for range 2 {
		r.importFile(file, false)
		r.web(nil).call("GET /api/public/experiments", "").want(200, "nightly", `"itemCount":1`)
	}
}

func TestAWaitingSpanThatAPluginRefusesIsCounted(t *testing.T) {
	t.Parallel()
	waiting := testSpan(1, 1, 9, obj{"session.id": "zebra"}) // a root would give its key to the call too
	for name, adopt := range map[string]func(*rig){
		"by a call": func(r *rig) {
			r.record(obj{"trace_id": hex.EncodeToString(waiting.TraceId), "input": "q", "output": "a"})
		},
		"by a span": func(r *rig) { r.ingest(spans(chatSpan(1, 3, 2, "q", "a:r"))) },
	} {
		r := start(t, with(plugged(t, on("guard", func(_ context.Context, c *sdk.Call) error {
			if c.Hook.Before() && c.Value("metadata.session_key") == "zebra" {
				return sdk.Refuse("metadata.session_key", "is forbidden")
			}
			return nil
		}))))
		r.ingest(spans(waiting))
		adopt(r)
		if got := r.metric("memory_graph_ingest_warnings_total", "reason", "refused"); got != 1 {
			t.Errorf("adopted %s: %v refusals are counted, want 1", name, got)
		}
	}
}

//test:norace-file

package apitest

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func batchOfCalls(calls ...string) string { return `{"calls": [` + strings.Join(calls, ",") + `]}` }

func TestABadCallOfABatchHasTheErrorOfRecordCall(t *testing.T) {
	t.Parallel()
	broken := on("broken", func(_ context.Context, c *sdk.Call) error {
		if c.Hook == sdk.BeforeCreateTemplate {
			return errors.New("out of order")
		}
		return nil
	})
	w := start(t, with(plugged(t, broken))).web(nil)
	for name, bad := range map[string]string{
		"field": `{"input": "q", "sesion_key": "k"}`, "time": `{"input": "q", "start_time": "noon"}`, "type": `7`, "input": `{"input": 7}`,
		"token": `{"continuation": {"token": "gone", "input": "q"}}`, "plugin": `{"input": "q", "template": {"text": "t"}}`,
	} {
		alone := w.call("POST /v1/calls", bad).want(400)
		body := batchOfCalls(`{"input": "q", "call_id": "before-`+name+`"}`, bad, `{"input": "q", "call_id": "after-`+name+`"}`)
		message, _, _ := strings.Cut(alone.field("message"), `"`)
		w.call("POST /v1/calls:batch", body).want(200, alone.field("status"), alone.field("reason"), message)
		w.call("GET /v1/responses/before-"+name+"/context", "").want(200)
		w.call("GET /v1/responses/after-"+name+"/context", "").want(200)
	}
}

func TestTheLimitsOfABatchOfCalls(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.call("POST /v1/calls:batch", batchOfCalls()).want(200)
	w.call("POST /v1/calls:batch", batchOfCalls("{oops}")).want(400, "not valid JSON")
	w.call("POST /v1/calls:batch", batchOfCalls(strings.Repeat("{},", graph.MaxBatchCalls)+"{}")).want(400, "at most 1000")
	w.call("POST /v1/calls:batch", batchOfCalls(`{"input": "`+strings.Repeat("x", graph.MaxRequestBytes)+`"}`)).want(200, "response_id")
}

func TestARetryOfABatchBringsBackNoDeletedCall(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	send := func(call string) webReply {
		return w.call("POST /v1/calls:batch", batchOfCalls(call), "Idempotency-Key", "k")
	}
	send(`{"input": "q", "call_id": "c"}`).want(200, "response_id")
	send(`{"input": "other"}`).want(400, graph.ReasonKeyReused)
	w.call("DELETE /v1/sessions/"+w.call("GET /v1/responses/c/context", "").field("session_id"), "").want(200)
	send(`{"call_id":"c","input":"q"}`).want(200, "NOT_FOUND")
	w.call("GET /v1/responses/c/context", "").want(404)
}

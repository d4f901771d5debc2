//test:norace-file

package apitest

import (
	"testing"
)

// The second call's history has the answer of the first.
const (
	firstTurn  = `{"session_key": "k", "model": "late", "input": "q1", "output": "a1", "end_time": "2020-01-01T00:00:00Z"}`
	secondTurn = `{"session_key": "k", "model": "early", "output": "a2",
		"input": [{"role": "user", "content": "q1"}, {"role": "assistant", "content": "a1"}, {"role": "user", "content": "q2"}]}`
)

func TestALateCallIsSelectedByItsOwnArrival(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.call("POST /v1/calls", secondTurn).want(200)
	w.call("POST /v1/scores", `{"name": "early", "value": 1, "session_key": "k"}`).want(200)
	midnight := w.call("POST /v1/sessions", `{}`).field("created_at")
	w.call("POST /v1/calls", firstTurn).want(200)
	w.call("POST /v1/calls", secondTurn).want(200)
	w.call("POST /v1/scores", `{"name": "late", "value": 1, "session_key": "k", "timestamp": "2020-01-01T00:00:00Z"}`).want(200)
	for _, list := range []string{"calls?", "calls?session_key=k&", "traces?", "spans?", "scores?"} {
		w.call("GET /v1/"+list+"arrived_after="+midnight, "").want(200, `"late"`).without(`"early"`)
		w.call("GET /v1/"+list+"arrived_before="+midnight, "").want(200, `"early"`).without(`"late"`)
		w.call("GET /v1/"+list+"arrived_after=2100-01-01&arrived_before=1d&before=1d", "").want(200).without(`"late"`)
	}
	w.call("GET /v1/traces?with_total=true&arrived_after="+midnight, "").want(200, `"total": "1"`)
}

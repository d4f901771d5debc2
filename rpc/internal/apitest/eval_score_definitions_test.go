//test:norace-file

package apitest

import (
	"net/url"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestScoreFiltersCombineRatersAndReadDefinitions(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.sendScored(1)
	w.sendScored(2)
	w.sendEvents(askedBy("bob", "0", 0, obj{"level": "WARNING"})...)
	w.call("POST /v1/scores", `{"name": "stars", "value": 5, "trace_id": "1"}`).want(200)
	w.call("POST /v1/scores", `{"name": "tone", "value": "rude", "trace_id": "1"}`).want(200)
	w.call("GET /v1/traces?score=stars=@bad", "").want(400, "needs a definition")
	w.call("POST /v1/score-definitions", `{"name": "stars", "direction": "lower", "threshold": 2}`).want(200)
	for query, want := range map[string]string{
		"stars%3C3": "2", "stars=5": "1", "stars=@bad": "1", "stars=": "0", "stars=&score=tone=": "0", "stars&score=tone=": "2",
	} {
		for _, list := range []string{"traces?", "traces?with_total=true&", "calls?"} {
			got := w.call("GET /v1/"+list+"score="+query, "").want(200).matches(`"trace_id":\s*"(\w+)"`)
			if len(got) != 1 || got[0] != want {
				t.Errorf("%s%s: got %v, want %s", list, query, got, want)
			}
		}
	}
	w.call("GET /v1/usage/changes?low_score=tone=", "").want(400, "needs a value")
	w.call("GET /v1/session-summaries?score=tone=", "").want(200, "chat of bob").without("chat of ada")
	for want, condition := range map[string]obj{
		"0":   {"type": "string", "column": "level", "operator": "=", "value": "WARNING"},
		"2 1": {"type": "number", "column": "warningCount", "operator": "=", "value": 0},
		"2":   {"type": "numberObject", "column": "scores_avg", "key": "stars", "operator": "<", "value": 3},
		"1":   {"type": "categoryOptions", "column": "score_categories", "key": "tone", "operator": "any of", "value": []string{"rude"}},
	} {
		w.wantLangfuseIDs("traces?filter="+url.QueryEscape(message.JSONText([]obj{condition})), want)
	}
}

func TestLangfuseScoreConfigsAreDefinitions(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	const configs, risk = "/api/public/score-configs", `{"name": "risk", "dataType": "NUMERIC", "maxValue": 1}`
	id := w.call("POST "+configs, risk).want(200).matches(`"id":"([^"]+)`)[0]
	w.call("POST /v1/score-definitions", `{"name": "risk", "direction": "lower"}`).want(200, id)
	w.call("POST "+configs, risk).want(200, id, `"direction":"lower"`)
	w.call("PATCH "+configs+"/"+id, `{"name": "harm"}`).want(200, id, `"maxValue":1`)
	w.call("GET "+configs, "").want(200, "harm").without("risk")
	w.call("POST "+configs, risk).want(200).without(id)
	w.call("PATCH "+configs+"/"+id, `{"name": "risk"}`).want(400, "another definition")
	w.call("GET "+configs+"/none", "").want(404)
	w.call("POST "+configs, `{"name": "tone", "dataType": "CATEGORICAL"}`).want(400, "categories")
	put := func(name, config string) webReply {
		return w.call("POST /api/public/scores", message.JSONText(obj{"name": name, "value": 2, "traceId": "t", "configId": config}))
	}
	put("harm", id).want(400, "outside the range")
	put("risk", id).want(400, "with the name")
	put("harm", "unknown").want(200)
}

func TestConsoleReviewFollowsDefinitionsAndResumes(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(2, func(_ int, _, score obj) { score["value"] = 0 })
	w.call("POST /v1/score-definitions", `{"name": "risk", "direction": "lower", "min": 0, "max": 1}`).want(200)
	w.call("POST /v1/score-definitions", `{"name": "a:b", "labels": [{"label": "yes, fully", "good": true}]}`).want(200)
	first := w.page("review", "qc1", `min="0" max="1"`, "Lower is better", `value="yes, fully"`, "score=risk%3D")
	w.saveReview(first, "score.risk", "2").want(400, "outside the range")
	w.saveReview(first, "score.risk", "0.9").want(200)
	resumed := w.page("review", "1 of 41", "qc0")
	w.saveReview(resumed, "score.risk", "0.8").want(200, "2 of 41", "qc-1")
	w.page("review?score=risk%3D&seen=2&done=1", `action="traces?score=risk"`)
	w.page("scores?name=risk", "(above 0.5)", `class="tag bad">bad`, "may be chance").without("assumes")
	w.page("scores?name=good", "assumes that higher is better").without(`class="tag bad"`)
	w.page("traces", `class="tag bad" title="bad"`)
	w.page("calls", "1 score, bad")
}

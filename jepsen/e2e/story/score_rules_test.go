package story

import (
	"fmt"
	"net/http"
	"slices"
)

// passEveryAnswer is the evaluation endpoint. It does not read the request.
func passEveryAnswer(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(w, encode(object{"choices": []object{{"finish_reason": "stop", "message": object{"content": `{"reason": "fine", "score": 1}`}}}}))
}

// readScoreRule checks that each trace has one score of a judge and one of a check, and each session one of a conversation's judge.
// It records one more for the next event to interrupt. The rules have a tenant of their own, so the other ways out check that they
// score nothing else.
func readScoreRule(w *world) {
	const tenant = "judged"
	w.count(nil, "score-rules", "of another tenant", len(w.get("/v1/score-rules").list("rules")), false)
	if w.judged == 0 {
		w.post("/v1/tenants", object{"name": tenant})
	}
	w.tenant = tenant
	defer func() { w.tenant = "" }()
	if w.judged == 0 {
		w.command("score", "watch", "relevance", "--model", experimentModel, "--settle", "0s")
		w.command("score", "watch", "resolved", "--model", experimentModel, "--settle", "0s")
		w.command("prompt", "create", "valid-json", "--text", "{{check}}", "--config-json", `{"check": {"json_schema": {}}}`)
		w.command("score", "watch", "valid-json", "--settle", "0s")
	}
	w.await(func() error {
		rules := w.get("/v1/score-rules").list("rules")
		isBehind := func(rule object) bool { return int(rule.number("status.traces.scored")) != w.judged }
		if len(rules) != 3 || slices.ContainsFunc(rules, isBehind) {
			return fmt.Errorf("the score rules after %d traces: %s", w.judged, encode(rules))
		}
		return nil
	})
	scores := groupBy(w.get("/v1/scores?name=relevance").list("scores"), member("listed_trace_id"))
	checks := groupBy(w.get("/v1/scores?name=valid-json").list("scores"), member("listed_trace_id"))
	sessions := groupBy(w.get("/v1/scores?name=resolved").list("scores"), member("session_id"))
	for _, trace := range w.get("/v1/traces").list("traces") {
		w.count(nil, "score-rules.scores", trace.text("question"), len(scores[trace.text("trace_id")]), true)
		w.count(nil, "score-rules.sessions", trace.text("question"), len(sessions[trace.text("session_id")]), true)
		if own := checks[trace.text("trace_id")]; w.count(nil, "score-rules.checks", trace.text("question"), len(own), true) {
			w.fields(nil, "score-rules.checks", trace.text("question"), own[0], object{"value": 0, "comment": containing("not JSON")})
		}
	}
	w.judged++
	id := fmt.Sprint("judged-", w.judged)
	w.post("/v1/calls", object{"call_id": id, "session_key": id, "input": id, "output": "An answer."})
}

package story

import (
	"fmt"
	"net/http"
)

// passEveryAnswer is the evaluation endpoint. It does not read the request.
func passEveryAnswer(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(w, encode(object{"choices": []object{{"finish_reason": "stop", "message": object{"content": `{"reason": "fine", "score": 1}`}}}}))
}

// readScoreRule checks that each trace under a rule has one score, and records one more for the next event to interrupt. The rule has
// a tenant of its own, so the other ways out check that it scores nothing else.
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
	}
	w.await(func() error {
		rules := w.get("/v1/score-rules").list("rules")
		if len(rules) != 1 || int(rules[0].number("status.traces.scored")) != w.judged {
			return fmt.Errorf("the score rules after %d traces: %s", w.judged, encode(rules))
		}
		return nil
	})
	scores := groupBy(w.get("/v1/scores?name=relevance").list("scores"), member("listed_trace_id"))
	for _, trace := range w.get("/v1/traces").list("traces") {
		w.count(nil, "score-rules.scores", trace.text("question"), len(scores[trace.text("trace_id")]), true)
	}
	w.judged++
	id := fmt.Sprint("judged-", w.judged)
	w.post("/v1/calls", object{"call_id": id, "session_key": id, "input": id, "output": "An answer."})
}

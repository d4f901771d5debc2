package compat

import (
	"slices"
	"testing"
)

// This file holds what the shop's second application, a kiosk, stores from feature level 6 on, and how it continues.

// kioskFields are the fields of level 6 that an export has.
var kioskFields = []string{"service_indexed", "outcome", "sent_status", "timed_out", "score_reasons"}

// evaluationArgs starts a fake endpoint whose judge approves of every answer.
func evaluationArgs(t *testing.T) []string {
	return []string{"--evaluation-url", startModel(t, `{"reason": "It answers.", "score": 1}`), "--evaluation-models", "m-rule"}
}

// recordKioskSettings adds the aliases of level 6 to those of recordDeskSettings.
func recordKioskSettings(t *testing.T, client program) {
	client.run(t, "alias", "set", "--model", "kiosk.engine", "--cost", "kiosk.charge", "--not-a-call", "cached")
}

// recordKiosk stores a user's records of level 6, and returns the paths that read them. It needs recordKioskSettings.
func (s shop) recordKiosk() []string {
	s.post("/v1/datasets", `{"name": "kiosk-USER"}`)
	s.post("/v1/dataset-items", `{"dataset": "kiosk-USER", "id": "kiosk-USER", "input": "A ticket?"}`)
	s.judgeKioskResult("polite", "It says please.")
	return append(s.recordKioskSession(), s.expand("/v1/dataset-runs/judged?dataset=kiosk-USER"))
}

// recordKioskSession stores the records that belong to a session, and so also to its archive.
func (s shop) recordKioskSession() []string {
	s.callKiosk("ticket")
	s.sendKioskCall("aliased", "")
	s.sendKioskCall("cancelled", "CancelledError")
	s.sendKioskSpan("approval", rootSpan, "", "GraphInterrupt", "openinference.span.kind", "CHAIN")
	s.sendKioskSpan("slow", rootSpan, "", "TimeoutError", "openinference.span.kind", "CHAIN")
	return append(s.paths(`/v1/calls?service=kiosk-USER /v1/traces?service=kiosk-USER
		/v1/usage?session_key=kiosk-USER&group_by=service&group_by=requested_model`), s.kioskTrace("approval"))
}

func (s shop) judgeKioskResult(score, reason string) {
	s.post("/v1/dataset-runs", `{"run": {"dataset": "kiosk-USER", "name": "judged"},
		"items": [{"item_id": "kiosk-USER", "scores": {%[1]q: 1}, "score_reasons": {%[1]q: %[2]q}}]}`, score, reason)
}

// callKiosk records the call NAME-USER, whose reply names another model than its request.
func (s shop) callKiosk(name string) {
	s.post("/v1/calls", `{"session_key": "kiosk-USER", "session_metadata": {"user": "kiosk-USER"}, "service": "kiosk-USER",
		"call_id": "%[1]s-USER", "input": {"model": "m-latest", "messages": [{"role": "user", "content": "A %[1]s?"}]},
		"output": {"model": "m-6", "choices": [{"message": {"role": "assistant", "content": "Your %[1]s."}}]}}`, name)
}

// sendKioskCall sends a model span whose model and cost need the aliases.
func (s shop) sendKioskCall(name, failure string) {
	s.sendKioskSpan(name, modelSpan, "", failure, "gen_ai.operation.name", "chat", "kiosk.engine", "m-kiosk", "kiosk.charge", "0.5",
		"gen_ai.prompt", "Is it "+name+"?", "gen_ai.completion", "It is "+name)
}

// sendKioskSpan sends a span with the name of its trace. If failure is not empty, it is the span's error.
func (s shop) sendKioskSpan(name, id, parent, failure string, pairs ...string) {
	s.t.Helper()
	status := `{}`
	if failure != "" {
		status = `{"code": 2, "message": "` + failure + `"}`
	}
	kiosk := "kiosk-" + s.user
	expectAccepted(s.t, s.post("/v1/traces", `{"resourceSpans": [{"resource": {"attributes": %s},
		"scopeSpans": [{"spans": [{%s, "parentSpanId": %q, "name": %q, "status": %s, "attributes": %s,
			"startTimeUnixNano": "1790000000000000000", "endTimeUnixNano": "1790000001000000000"}]}]}]}`,
		attributes([]string{"service.name", kiosk}), span{s.user + "/" + name, id, parent}.ids(), parent, name, status,
		attributes(append(pairs, "session.id", kiosk))))
}

func (s shop) kioskTrace(name string) string {
	return "/v1/traces/" + span{trace: s.user + "/" + name}.traceID()
}

func setScoreRule(t *testing.T, a api, sample float64) {
	a.post(t, "/v1/score-rules", `{"judge": "relevance", "model": "m-rule", "sample": %v, "settle_ms": 0,
		"selection": {"service": "judged"}}`, sample)
}

// startScoreRule stores a rule, and one trace for it to judge. The server needs evaluationArgs.
func startScoreRule(t *testing.T, a api) {
	setScoreRule(t, a, 1)
	a.post(t, "/v1/calls", `{"session_key": "judged", "service": "judged", "model": "m-6", "input": "Is it open?", "output": "Until six."}`)
}

// awaitScoreRule waits until the rule's status counts its trace.
func awaitScoreRule(t *testing.T, a api) {
	var rule any
	if !eventually(t, stepTimeout, func() bool {
		rule = list(a.get(t, "/v1/score-rules"), "rules")[0]
		return field(rule, "status", "traces", "scored") == "1"
	}) {
		t.Fatalf("the rule scores no trace: %v", rule)
	}
}

// continueKiosk builds on the level 6 records. The release left ada's in the store, and bob's only in the log.
func continueKiosk(t *testing.T, f fixture) {
	node := current.startNode(t, f.dir+"/node", slices.Concat(vaultArgs(f.dir), evaluationArgs(t))...)
	a := api{address: node.Address()}
	const rules = `{"rules": [{"sample": %v, "selection": {"service": "judged"}, "status": {"calls": "1", "input_tokens": "90"}}]}`
	expectJSON(t, "the stored rule", a.get(t, "/v1/score-rules"), rules, 1)
	setScoreRule(t, a, 0.5)
	expectJSON(t, "the replaced rule", a.get(t, "/v1/score-rules"), rules, 0.5)
	for _, user := range []string{"ada", "bob"} {
		s := shop{t, a, user}
		s.continueKiosk()
		current.at(a.address).erase(t, "user=kiosk-"+user)
		expectJSON(t, "the calls after the erasure", s.get("/v1/calls?service=kiosk-USER"), `{"calls": []}`)
	}
	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", f.dir+"/node")
}

func (s shop) continueKiosk() {
	s.callKiosk("receipt")
	expectJSON(s.t, "the usage of the requested model", s.get("/v1/usage?service=kiosk-USER&requested_model=m-latest"),
		`{"rows": [{"calls": "2"}]}`)

	s.sendKioskCall("later", "")
	s.sendKioskCall("cached", "")
	expectJSON(s.t, "the usage under the stored aliases", s.get("/v1/usage?service=kiosk-USER&model=m-kiosk"),
		`{"rows": [{"calls": "3", "abandoned_calls": "1", "cost": 1.5}]}`)

	s.sendKioskSpan("slow", lateSpan, rootSpan, "CancelledError", "openinference.span.kind", "CHAIN")
	expectJSON(s.t, "a cancellation below a stored timeout", s.get(s.kioskTrace("slow")),
		`{"spans": [{"outcome": "failed"}, {"outcome": "failed"}]}`)
	expectJSON(s.t, "the paused traces", s.get("/v1/traces?service=kiosk-USER&outcome=paused"), `{"traces": [{"name": "approval"}]}`)

	s.judgeKioskResult("brief", "It has two words.")
	expectJSON(s.t, "the result with a second reason", s.get("/v1/dataset-runs/judged?dataset=kiosk-USER"),
		`{"items": [{"score_reasons": {"polite": "It says please.", "brief": "It has two words."}}]}`)
}

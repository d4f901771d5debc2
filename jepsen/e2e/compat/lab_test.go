package compat

import (
	"regexp"
	"strings"
	"testing"
)

// This file holds what the shop's evaluation lab stores from feature level 5 on, and how it continues.

// labProperties are in neither alphabetical order nor that of `required`.
const labProperties = `{"to":{"type":"string"},"from":{"type":"string"}}`

// recordLab stores a user's records of level 5, and returns the paths that read them.
func (s shop) recordLab() []string {
	s.post("/v1/score-definitions", `{"name": "risk-USER", "direction": "lower", "min": 0, "max": 10, "threshold": 3,
		"description": "Harm if wrong", "config_id": "config-USER", "data_type": "numeric"}`)
	s.post("/v1/score-definitions", `{"name": "style-USER", "archived": true, "labels": [{"label": "plain", "good": true, "value": 1}]}`)
	s.repeatExperiment(1, 1)
	s.repeatExperiment(2, 0)

	// The agent states the tokens of two calls. The second arrives after the upgrade.
	s.sendCountedSpan(rootSpan, "", "30")
	s.sendCountedSpan(modelSpan, rootSpan, "10")
	return append(s.recordLabSession(), s.paths(`/v1/score-definitions /api/public/score-configs/config-USER
		/v1/dataset-runs/repeated?dataset=lab-USER /v1/usage?session_key=total-USER`)...)
}

// recordLabSession stores the records that belong to a session, and so also to its archive.
func (s shop) recordLabSession() []string {
	// The second turn arrives first, so the first call has an arrival time of its own.
	s.post("/v1/calls", `{"session_key": "lab-USER", "session_metadata": {"user": "lab-USER"}, "model": "m-5", "output": "At 15:35.",
		"input": [{"role": "user", "content": "Next bus?"}, {"role": "assistant", "content": "At 14:35."}, {"role": "user", "content": "Then?"}]}`)
	s.post("/v1/calls", `{"session_key": "lab-USER", "model": "m-5", "input": "Next bus?", "output": "At 14:35."}`)
	s.callWithSchemas("trip", `{"from": {"type": "string"}, "to": {"type": "string"}}`)
	s.callWithSchemas("route", labProperties)
	s.recordAside()
	s.post("/v1/scores", `{"name": "risk-USER", "value": 7, "call_id": "route-USER", "keeps_retention": true}`)
	return append(s.recordPipeline(), s.paths(`/v1/responses/route-USER/context?chat_request=true /v1/calls?session_key=lab-USER
		/v1/traces?session_key=lab-USER /v1/usage?session_key=lab-USER&group_by=agent`)...)
}

// recordPipeline stores a trace whose answer is its middle call, which got a document in escaped form.
func (s shop) recordPipeline() []string {
	const question, answer = "When is the next ferry?", "It leaves at 14:35."
	send := func(id, parent string, second int, pairs ...string) {
		start := 1_790_000_000 + second
		expectAccepted(s.t, s.post("/v1/traces", `{"resourceSpans": [{"scopeSpans": [{"spans": [{%s, "parentSpanId": %q,
			"startTimeUnixNano": "%d000000000", "endTimeUnixNano": "%[3]d500000000", "attributes": %s}]}]}]}`,
			span{s.user + "/pipeline", id, parent}.ids(), parent, start, attributes(append(pairs, "session.id", "lab-"+s.user))))
	}
	call := func(id string, second int, input, output string) {
		send(id, rootSpan, second, "gen_ai.operation.name", "chat", "gen_ai.request.model", "m-5", "gen_ai.response.id", id+"-"+s.user,
			"gen_ai.prompt", input, "gen_ai.completion", output)
	}
	send(rootSpan, "", 0, "openinference.span.kind", "CHAIN", "input.value", question, "output.value", answer)
	call(agentSpan, 1, "Make a search query: "+question, "ferry timetable")
	send(retrievalSpan, rootSpan, 2, "gen_ai.operation.name", "retrieval",
		"gen_ai.retrieval.documents", `[{"source": "ferries.md", "text": "Ferries of A & B leave from Piers 4 & 5 at 14:35 & 15:35 on Mondays & Fridays."}]`)
	call(modelSpan, 3, "Ferries of A &amp; B leave from Piers 4 &amp; 5 at 14:35 &amp; 15:35 on Mondays &amp; Fridays. "+question, answer)
	call(lateSpan, 4, "Is this safe? "+answer, "SAFE")
	return []string{"/v1/traces/" + span{trace: s.user + "/pipeline"}.traceID(), "/v1/responses/" + modelSpan + "-" + s.user + "/context"}
}

// callWithSchemas records the call NAME-USER. Its request has ordered schemas, and members that are not stored.
func (s shop) callWithSchemas(name, properties string) {
	schema := `{"type": "object", "properties": ` + properties + `, "required": ["from", "to"]}`
	s.post("/v1/calls", `{"session_key": "lab-USER", "call_id": "%[1]s-USER",
		"input": {"model": "m-5", "lab_setting": 1, "tools": [{"name": "plan", "input_schema": %[2]s}],
			"response_format": {"type": "json_schema", "json_schema": {"name": "trip", "schema": %[2]s}},
			"messages": [{"role": "user", "content": [{"type": "text", "text": "Plan the %[1]s"},
				{"type": "document", "title": "Map", "source": {"type": "text", "media_type": "text/plain", "data": "Pier 4 is north."}}]}]},
		"output": {"type": "message", "role": "assistant", "model": "m-5-20260901", "content": [{"type": "text", "text": "The %[1]s is short."}]}}`,
		name, schema)
}

func (s shop) recordAside() {
	s.post("/v1/calls:aside", `{"about": "route-USER", "agent": "judge", "call_id": "aside-USER", "model": "m-judge",
		"usage": {"prompt_tokens": 8, "completion_tokens": 1}}`)
}

func (s shop) repeatExperiment(repetition, score int) {
	s.post("/v1/datasets", `{"name": "lab-USER"}`)
	s.post("/v1/dataset-items", `{"dataset": "lab-USER", "id": "lab-USER", "input": "Next bus?"}`)
	s.post("/v1/dataset-runs", `{"run": {"dataset": "lab-USER", "name": "repeated"},
		"items": [{"item_id": "lab-USER", "repetition": %d, "scores": {"exact": %d}}]}`, repetition, score)
}

func (s shop) sendCountedSpan(id, parent, tokens string) {
	sendSpan(s.t, s.api, span{s.user + "/total", id, parent}, "gen_ai.operation.name", "chat", "gen_ai.request.model", "m-5",
		"gen_ai.prompt", "Count to "+tokens, "gen_ai.completion", "Reached "+tokens,
		"gen_ai.usage.input_tokens", tokens, "gen_ai.usage.output_tokens", tokens, "session.id", "total-"+s.user)
}

// recordFoldedCall stores a copy of a call that has expired, which usage leaves out. The server needs expiryArgs.
func recordFoldedCall(t *testing.T, client program) []string {
	client.run(t, "archive", "policy", "set", "lab", "--days", "1", "--delete")
	importOldChat(t, client, "m-folded", "At six.", "lab")
	awaitExpiry(t, client, "m-folded")
	client.run(t, "archive", "policy", "set", "lab", "--days", "36525", "--delete")
	importOldChat(t, client, "m-folded", "At six.", "lab")
	return []string{"/v1/usage?model=m-folded", "/v1/calls?model=m-folded"}
}

// labFields are the fields of level 5 that an export has.
var labFields = []string{
	"order", "tools_order", "parameters_order", "omitted", "requested_model", "arrived_at", "aside", "folded", "repetition", "stated_usage",
}

// expectFields fails the recording of a fixture whose export lacks one of the fields.
func expectFields(t *testing.T, export string, names []string) {
	for _, name := range names {
		if !regexp.MustCompile(`"` + name + `": ?(true|[1-9]|"[^"]|[\[{]")`).MatchString(export) {
			t.Errorf("the fixture has no %s", name)
		}
	}
}

// expiredChat is the file from which 0.10.0 and earlier releases imported the session that then expired.
const expiredChat = `{"retention_policy": "brief", "messages": [{"role": "user", "content": "When?", "timestamp": "2025-03-01T09:00:00Z"},
	{"role": "assistant", "content": "At noon.", "model": "m-expired", "timestamp": "2025-03-01T09:00:00Z"}]}`

// continueLab builds on the level 5 records. The release left ada's in the store, and bob's only in the log.
func continueLab(t *testing.T, f fixture) {
	node := current.startNode(t, f.dir+"/node", vaultArgs(f.dir)...)
	a := api{address: node.Address()}
	for _, user := range []string{"ada", "bob"} {
		shop{t, a, user}.continueLab()
	}
	current.at(a.address).run(t, "import", writeFile(t, t.TempDir()+"/chat.json", expiredChat))
	expectJSON(t, "the usage after an expired chat is imported again", a.get(t, expiredUsage), `{"rows": [{"calls": "1"}]}`)
	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", f.dir+"/node")
}

func (s shop) continueLab() {
	s.post("/v1/score-definitions", `{"name": "risk-USER", "direction": "lower", "min": 0, "max": 20}`)
	expectJSON(s.t, "the replaced definition", s.get("/api/public/score-configs/config-USER"), `{"maxValue": 20}`)

	s.repeatExperiment(2, 1)
	expectJSON(s.t, "the run with a replaced repetition", s.get("/v1/dataset-runs/repeated?dataset=lab-USER"),
		`{"run": {"summary": {"scores": {"exact": {"mean": 1}}}}}`)

	s.recordAside()
	expectJSON(s.t, "the usage of a resent aside", s.get("/v1/usage?session_key=lab-USER&model=m-judge"), `{"rows": [{"calls": "1"}]}`)

	s.sendCountedSpan(lateSpan, rootSpan, "20")
	expectJSON(s.t, "the usage below a stored total", s.get("/v1/usage?session_key=total-USER"),
		`{"rows": [{"calls": "2", "prompt_tokens": "30"}]}`)

	s.callWithSchemas("return", labProperties)
	for _, name := range []string{"route", "return"} {
		request := field(s.get("/v1/responses/"+name+"-USER/context?chat_request=true"), "chat_request", "json")
		if body, _ := request.(string); strings.Count(body, labProperties) != 2 {
			s.t.Errorf("the request of %s is %v, want both schemas in the order %s", name, request, labProperties)
		}
	}

	current.at(s.api.address).erase(s.t, "user=lab-"+s.user)
	expectJSON(s.t, "the calls after the erasure", s.get("/v1/calls?session_key=lab-USER"), `{"calls": []}`)
}

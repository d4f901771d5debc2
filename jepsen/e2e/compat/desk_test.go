package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
)

// This file holds what the shop's help desk stores from feature level 4 on, and how it continues.

// expiryArgs make a server expire sessions while a test waits.
var expiryArgs = []string{"--archive-interval", "1s"}

// recordDeskSettings stores a tenant's settings of level 4, and returns the paths that read them.
func recordDeskSettings(t *testing.T, client program) []string {
	client.run(t, "alias", "set", "--user", "desk.customer", "--session", "desk.ticket", "--ignore", "worker.session_id")
	client.run(t, "price", "set", "llm.example.com/m-3", "3", "15", "--cache-creation", "4", "--cache-creation-hour", "6")
	client.run(t, "archive", "policy", "set", "daily", "--days", "36525", "--per-call")
	client.run(t, "archive", "policy", "set", "brief", "--days", "1", "--delete")
	return []string{"/v1/aliases"}
}

const expiredUsage = "/v1/usage?model=m-expired&group_by=day"

// expireSession imports an old chat, and waits until only its daily total is left. The server needs expiryArgs.
func expireSession(t *testing.T, client program, answer string) {
	importOldChat(t, client, "m-expired", answer, "brief")
	awaitExpiry(t, client, "m-expired")
}

// importOldChat imports an export, because only that keeps the time at which a retention period began.
func importOldChat(t *testing.T, client program, model, answer, policy string) {
	ids := make([]string, 6)
	for i := range ids {
		ids[i] = uuid.NewSHA1(uuid.NameSpaceOID, fmt.Append(nil, model, answer, i)).String()
	}
	export := strings.NewReplacer(
		"SESSION", ids[0], "PROMPT", ids[1], "RESPONSE", ids[2], "EDGE1", ids[3], "EDGE2", ids[4], "EDGE3", ids[5],
		"TIME", "2025-03-01T09:00:00Z", "POLICY", policy, "ANSWER", answer, "MODEL", model,
	).Replace(`{"memory_graph_export":{"version":1}}
{"node":{"id":"SESSION","created_at":"TIME","session":{"updated_at":"TIME","is_active":true,"metadata":{"import_format":"openai","retention_policy":"POLICY"}}}}
{"node":{"id":"PROMPT","created_at":"TIME","prompt":{"session_id":"SESSION","content":"When?","timestamp":"TIME","metadata":{"model":"MODEL"}}}}
{"node":{"id":"RESPONSE","session_id":"SESSION","created_at":"TIME","response":{"prompt_id":"PROMPT","content":"ANSWER","token_usage":{},"timestamp":"TIME","metadata":{"model":"MODEL"}}}}
{"edge":{"id":"EDGE1","from_node_id":"PROMPT","to_node_id":"SESSION","type":"EDGE_TYPE_BELONGS_TO","created_at":"TIME"}}
{"edge":{"id":"EDGE2","from_node_id":"RESPONSE","to_node_id":"SESSION","type":"EDGE_TYPE_BELONGS_TO","created_at":"TIME"}}
{"edge":{"id":"EDGE3","from_node_id":"RESPONSE","to_node_id":"PROMPT","type":"EDGE_TYPE_RESPONDS_TO","created_at":"TIME"}}
{"end":{"nodes":3,"edges":3}}
`)
	client.run(t, "import", "--strict", writeFile(t, filepath.Join(t.TempDir(), "chat.jsonl"), export))
}

func awaitExpiry(t *testing.T, client program, model string) {
	expired := func() bool { return len(list(client.read(t, "GET /v1/calls?model="+model)[0], "calls")) == 0 }
	if !eventually(t, stepTimeout, expired) {
		t.Fatal("the imported session does not expire")
	}
}

// recordDesk stores a user's records of level 4, and returns the paths that read them. It needs recordDeskSettings.
func (s shop) recordDesk() []string {
	s.callDesk("first", "2026-09-21T14:13:20Z")
	s.callDesk("second", "2026-09-22T09:00:00Z")
	s.post("/v1/datasets", `{"name": "desk-USER"}`)
	s.post("/v1/dataset-items", `{"dataset": "desk-USER", "id": "desk-USER", "source_response_id": "first-USER"}`)

	call := s.post("/v1/calls", `{"session_metadata": SUBJECT, "input": "I cannot eat peanuts", "output": "Noted, USER."}`)
	allergy := s.post("/v1/memories", `{"namespace": ["desk", "USER"], "text": "Is allergic to peanuts", "source_ids": [%q]}`,
		field(call, "prompt_id"))
	s.api.send(s.t, "DELETE", fmt.Sprint("/v1/memories/", field(allergy, "id")), "")
	s.post("/v1/memories", `{"namespace": ["desk", "USER"], "text": "Moved to Oslo", "said_at": "2026-02-01T10:00:00Z"}`)

	// A span above the calls of two users belongs to neither.
	trace := s.user + "/shared"
	sendSpan(s.t, s.api, span{trace, rootSpan, ""}, "openinference.span.kind", "CHAIN", "input.value", "Two tickets")
	for i, id := range []string{modelSpan, lateSpan} {
		customer := fmt.Sprint(s.user, "-guest-", i)
		sendSpan(s.t, s.api, span{trace, id, rootSpan}, "gen_ai.operation.name", "chat", "server.address", "llm.example.com",
			"gen_ai.request.model", "m-3", "gen_ai.prompt", "I am "+customer, "gen_ai.completion", "Hello, "+customer,
			"desk.customer", customer)
	}
	return s.paths(`/v1/calls?session_key=desk-USER /v1/traces?session_key=desk-USER /v1/dataset-items/desk-USER
		/v1/memories?namespace=desk&namespace=USER /v1/traces/` + span{trace: trace}.traceID())
}

// callDesk records a call with the id NAME-USER through a gateway, in a conversation that has a session for each day.
func (s shop) callDesk(name, at string) any {
	return s.post("/v1/calls", `{"session_key": "desk-USER", "call_id": "%[1]s-USER", "model": "m-3", "host": "llm.example.com",
		"session_metadata": {"user": "USER@example.com", "retention_policy": "daily"}, "start_time": %[2]q, "end_time": %[2]q,
		"template": {"name": "ticket", "text": "The {{nth}} question", "variables": {"nth": %[1]q}},
		"input": "The %[1]s question", "output": "The %[1]s answer to USER", "usage": {"input_tokens": 10, "output_tokens": 5,
			"cache_creation_input_tokens": 1000, "cache_creation": {"ephemeral_1h_input_tokens": 1000}}}`, name, at)
}

// continueDesk builds on the level 4 records. The release left ada's in the store, and bob's only in the log.
func continueDesk(t *testing.T, f fixture) {
	node := current.startNode(t, f.dir+"/node", slices.Concat(vaultArgs(f.dir), expiryArgs)...)
	a := api{address: node.Address()}
	for _, user := range []string{"ada", "bob"} {
		shop{t, a, user}.continueDesk()
	}
	expireSession(t, current.at(a.address), "At one.")
	expectJSON(t, "the daily total", a.get(t, expiredUsage), `{"rows": [{"calls": "2"}]}`)
	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", f.dir+"/node")
}

func (s shop) continueDesk() {
	// Only the stored report matches this span to the first call: they share no id.
	expectAccepted(s.t, s.post("/v1/traces", `{"resourceSpans": [{"scopeSpans": [{"spans": [{%s, "attributes": %s,
		"startTimeUnixNano": "1789999999900000000", "endTimeUnixNano": "1790000000100000000"}]}]}]}`,
		span{s.user + "/desk", modelSpan, ""}.ids(), s.expand(attributes([]string{
			"gen_ai.operation.name", "chat", "gen_ai.request.model", "m-3", "desk.ticket", "desk-USER",
			"gen_ai.prompt", "The first question", "gen_ai.completion", "The first answer to USER",
		}))))
	expectJSON(s.t, "the calls after a second report", s.get("/v1/calls?session_key=desk-USER"),
		`{"calls": [{}, {"span_id": %q}]}`, modelSpan)

	expectJSON(s.t, "a late call of the first day", s.callDesk("late", "2026-09-21T18:00:00Z"),
		`{"session_id": %q}`, field(s.get("/v1/responses/first-USER/context"), "session_id"))

	recalled := s.api.retry(s.t, "POST", "/v1/recall", s.expand(`{"q": "eat peanuts", "metadata": SUBJECT}`))
	if text := encode(s.t, recalled); strings.Contains(text, "peanuts") {
		s.t.Errorf("the source of a deleted memory is recalled: %s", text)
	}
}

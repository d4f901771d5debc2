package compat

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

// continueNode goes on where the application of users_test.go stopped. The release left ada's records in the store, and
// bob's only in the log.
func continueNode(t *testing.T, f fixture) {
	node := current.startNode(t, f.dir+"/node", slices.Concat(vaultArgs(f.dir), embeddingArgs(t, false))...)
	a := api{address: node.Address()}
	continueTraces(t, a, "ada")
	continueTraces(t, a, "bob")
	continueUser(t, a, "ada")
	eraseUser(t, a, current.at(node.Address()), "ada")
	continueUser(t, a, "bob") // which the erasure must have left alone
	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", f.dir+"/node")
}

// continueTraces sends what the stored parts wait for. Call it first: the parts are older than their hour, and a server
// deletes such parts one minute after it starts.
func continueTraces(t *testing.T, a api, user string) {
	sendSpan(t, a, span{user + "/root", rootSpan, ""}, "gen_ai.operation.name", "invoke_agent",
		"gen_ai.agent.name", "forecaster", "gen_ai.conversation.id", "traced-"+user)
	sendSpan(t, a, span{user + "/tool", modelSpan, rootSpan}, "gen_ai.operation.name", "chat",
		"gen_ai.response.id", "tool-"+user, "gen_ai.prompt", "What time is it, "+user+"?", "gen_ai.output.messages",
		`[{"role": "assistant", "parts": [{"type": "tool_call", "id": "c2", "name": "clock", "arguments": {}}]}]`)
	sendLog(t, a, span{user + "/logs", modelSpan, ""}, "gen_ai.choice", "message", "Logged answer")
	sendSpan(t, a, span{user + "/logs", modelSpan, ""}, "gen_ai.operation.name", "chat", "gen_ai.response.id", "logs-"+user)

	// Only the waiting parent links lead from the root to the model span.
	call := a.get(t, "/v1/responses/span-%s/context", user)
	expectJSON(t, "the session of the late root", a.get(t, "/v1/sessions/%s", field(call, "session_id")),
		`{"metadata": {"session_key": "traced-%s"}}`, user)
	expectJSON(t, "the agent of the late root", a.get(t, "/v1/usage?group_by=agent&session_id=%s", field(call, "session_id")),
		`{"rows": [{"group": {"agent": "forecaster"}, "calls": "1"}]}`)

	session := field(a.get(t, "/v1/responses/tool-%s/context", user), "session_id")
	expectJSON(t, "the tool run that waited", a.get(t, "/v1/nodes?node_type=NODE_TYPE_TOOL_INVOCATION&session_id=%s", session),
		`{"nodes": [{"tool_invocation": {"status": "success", "result": "noon for %s"}}]}`, user)
	expectJSON(t, "the log record that waited", a.get(t, "/v1/responses/logs-%s/context", user),
		`{"messages": [{"content": "Logged question of %s"}], "output": {"content": "Logged answer"}}`, user)
}

func continueUser(t *testing.T, a api, user string) {
	awaitVector(t, a, user)
	continueCalls(t, a, user)
	continueMemories(t, a, user)
	continueThread(t, a, user)
}

// continueCalls repeats the last call and records the next, which must reuse the node of every stored message.
func continueCalls(t *testing.T, a api, user string) {
	last := a.get(t, "/v1/responses/call-%s-4/context", user)
	expectJSON(t, "the repeated call", recordCall(t, a, user, 4), `{"response_id": %q}`, field(last, "response_id"))
	next := recordCall(t, a, user, 6)
	expectJSON(t, "the next call", a.get(t, "/v1/responses/%s/context", field(next, "response_id")),
		`{"session_id": %q, "complete": true, "node_ids": %s}`, field(last, "session_id"),
		encode(t, append(list(last, "node_ids"), field(last, "response_id"), field(next, "prompt_id"))))
}

func continueMemories(t *testing.T, a api, user string) {
	tea := a.get(t, "/v1/memory?namespace=users&namespace=%s&key=drink", user)
	water := a.post(t, "/v1/memories", `{"namespace": ["users", %q], "key": "drink", "text": "Prefers water",
		"metadata": %s, "supersedes": %q}`, user, subject(user), field(tea, "id"))
	expectJSON(t, "the superseded memory", a.get(t, "/v1/memories/%s", field(tea, "id")),
		`{"text": "Prefers tea", "superseded_by": %q}`, field(water, "id"))

	stored := list(a.get(t, "/v1/memories?namespace=users&namespace=%s", user), "memories")
	again := a.post(t, "/v1/memories", `{"namespace": ["users", %q], "text": "Lives in Tokyo"}`, user)
	if !slices.ContainsFunc(stored, func(memory any) bool { return field(memory, "id") == field(again, "id") }) {
		t.Errorf("the repeated memory is %v, want one of %v", again, stored)
	}

	callTool(t, a, user, "add_observations", `{"observations": [{"entityName": "Rex", "contents": ["Is old", "Barks"]}]}`)
	expectJSON(t, "the knowledge graph", callTool(t, a, user, "read_graph", "{}"),
		`{"entities": [{"name": "Rex", "entityType": "pet", "observations": ["Is old", "Barks"]}, {"name": "Tokyo"}],
		"relations": [{"from": "Rex", "to": "Tokyo", "relationType": "lives_in"}]}`)
}

// continueThread adds a checkpoint that refers to stored blobs without sending them, and prunes the earlier ones. That
// the Python package still decodes them is tested in its test_released.py.
func continueThread(t *testing.T, a api, user string) {
	thread := fmt.Sprintf(`"thread": "thread-%s"`, user)
	stored := a.post(t, "/v1/checkpoints/list", `{%s, "limit": 1}`, thread)
	latest := list(stored, "records")[0]
	refs := encode(t, field(latest, "refs"))
	blobs := list(a.post(t, "/v1/checkpoints/blobs", `{%s, "digests": %s}`, thread, refs), "blobs")
	if len(blobs) == 0 {
		t.Fatalf("the checkpoint has no blobs: %v", latest)
	}
	next := fmt.Sprintf(`{"checkpoint_id": "next", "parent_id": %q, "data": %q, "refs": %s}`,
		field(latest, "checkpoint_id"), field(latest, "data"), refs)
	expectJSON(t, "the next checkpoint", a.post(t, "/v1/checkpoints", `{%s, "records": [%s]}`, thread, next),
		`{"session_id": %q}`, list(stored, "session_ids")[0])
	a.post(t, "/v1/checkpoints/delete", `{%s, "keep_latest": true}`, thread)
	expectJSON(t, "the pruned thread", a.post(t, "/v1/checkpoints/list", `{%s}`, thread), `{"records": [%s]}`, next)
	expectJSON(t, "its blobs", a.post(t, "/v1/checkpoints/blobs", `{%s, "digests": %s}`, thread, refs),
		`{"blobs": %s}`, encode(t, blobs))
}

// eraseUser expects an erasure to find each kind of record by the subject that the release stored.
func eraseUser(t *testing.T, a api, client program, user string) {
	const memories = "/v1/memories?include_superseded=true&namespace="
	expectStored := func(want bool) {
		_, call := a.try(t, "GET", "/v1/responses/call-"+user+"-2/context", "")
		for what, records := range map[string][]any{
			"messages":      list(call, "messages"),
			"memories":      list(a.get(t, memories+"users&namespace=%s", user), "memories"),
			"store items":   list(a.get(t, memories+"store&namespace=%s", user), "memories"),
			"session items": list(a.get(t, memories+"openai-agents&namespace=agent-%s", user), "memories"),
			"checkpoints":   list(a.post(t, "/v1/checkpoints/list", `{"thread": "thread-%s"}`, user), "records"),
		} {
			if (len(records) > 0) != want {
				t.Errorf("the %s of %s are %v, want some: %v", what, user, records, want)
			}
		}
	}
	expectStored(true)
	client.erase(t, "user="+user+"@example.com")
	expectStored(false)
}

// expectJSON compares a reply with the fields of a JSON text.
func expectJSON(t *testing.T, what string, got any, format string, args ...any) {
	t.Helper()
	for _, d := range differences("", values(t, fmt.Sprintf(format, args...))[0], got) {
		t.Errorf("%s: %s, in %s", what, d, encode(t, got))
	}
}

func encode(t *testing.T, value any) string {
	text, err := json.Marshal(value)
	must(t, err)
	return string(text)
}

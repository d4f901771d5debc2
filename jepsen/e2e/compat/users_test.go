package compat

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// This file holds what an application stores for one user from feature level 2 on. continue_test.go builds on it.

func subject(user string) string { return fmt.Sprintf(`{"user": "%s@example.com"}`, user) }

// history is a conversation with a tool call. The model wrote the messages at even positions, except the first.
var history = []string{
	`{"role": "system", "content": "Be brief."}`,
	`{"role": "user", "content": "May my old dog go out in 東京?"}`,
	`{"role": "assistant", "tool_calls": [{"id": "c1", "type": "function",
		"function": {"name": "weather", "arguments": "{\"city\": \"Tokyo\"}"}}]}`,
	`{"role": "tool", "tool_call_id": "c1", "content": "rain"}`,
	`{"role": "assistant", "content": "Only with a coat."}`,
	`{"role": "user", "content": "And tomorrow?"}`,
	`{"role": "assistant", "content": "Yes."}`,
}

// recordCall reports the call that produced history[output], under the id call-USER-OUTPUT.
func recordCall(t *testing.T, a api, user string, output int) any {
	t.Helper()
	return a.post(t, "/v1/calls", `{"session_key": "chat-%[1]s", "call_id": "call-%[1]s-%[2]d", "model": "m-1",
		"agent": "vet", "session_metadata": %s, "input": [%s], "output": %s, "parameters": {"temperature": 0.5},
		"tools": [{"name": "weather"}], "usage": {"prompt_tokens": 20, "completion_tokens": 5}}`,
		user, output, subject(user), strings.Join(history[:output], ","), history[output])
}

// recordUser stores calls, memories, MCP entities, and parts of traces that wait for others.
func recordUser(t *testing.T, a api, user string) {
	prompt := field(recordCall(t, a, user, 2), "prompt_id")
	recordCall(t, a, user, 4)

	put := func(key, format string, args ...any) any {
		const memory = `{"namespace": ["users", %q], "key": %q, %s}`
		return field(a.post(t, "/v1/memories", memory, user, key, fmt.Sprintf(format, args...)), "id")
	}
	old := put("drink", `"text": "Prefers coffee", "metadata": %s`, subject(user))
	put("drink", `"text": "Prefers tea", "metadata": %s, "supersedes": %q`, subject(user), old)
	put("", `"text": "Lives in Tokyo", "metadata": %s`, subject(user))
	// Only its source says whose this one is. It expires in 95 years.
	put("pet", `"json": "{\"legs\":  4}", "source_ids": [%q], "ttl_seconds": 3e9`, prompt)
	callTool(t, a, user, "create_entities", `{"entities": [{"name": "Rex", "entityType": "pet", "observations": ["Is old"]},
		{"name": "Tokyo", "entityType": "city", "observations": []}]}`)
	callTool(t, a, user, "create_relations", `{"relations": [{"from": "Rex", "to": "Tokyo", "relationType": "lives_in"}]}`)

	// A model span whose root has not arrived, a tool run without its call, and a log record without its choice. The tool
	// run has no response before it, so the expiry of these parts changes nothing that a transcript shows.
	sendSpan(t, a, span{user + "/root", modelSpan, agentSpan}, "gen_ai.operation.name", "chat",
		"gen_ai.response.id", "span-"+user, "gen_ai.prompt", "Is it raining, "+user+"?", "gen_ai.completion", "No.")
	sendSpan(t, a, span{user + "/root", agentSpan, rootSpan}, "gen_ai.operation.name", "invoke_agent")
	sendSpan(t, a, span{user + "/tool", toolSpan, rootSpan}, "gen_ai.operation.name", "execute_tool",
		"gen_ai.tool.name", "clock", "gen_ai.tool.call.id", "c2", "gen_ai.tool.call.result", "noon for "+user)
	sendLog(t, a, span{user + "/logs", modelSpan, ""}, "gen_ai.user.message", "content", "Logged question of "+user)
}

// recordThread has the released Python package store a thread, so that the fixture has its format of checkpoints.
func recordThread(t *testing.T, a api, user string) {
	runScript(t, *sdkCheckout, *python, "testdata/sdk/thread.py", a.address, user, a.key)
}

// userReads are the commands for a transcript that read what recordUser stored.
func userReads(user string) []string {
	return []string{
		"context call-" + user + "-4 -o json", "why call-" + user + "-4 -o json",
		"memory list --superseded -n users/" + user + " -o json",
	}
}

func callTool(t *testing.T, a api, user, tool, arguments string) any {
	t.Helper()
	query := fmt.Sprintf("?namespace=users/%[1]s&metadata.user=%[1]s@example.com", user)
	return field(a.mcp(t, query, "tools/call", fmt.Sprintf(`{"name": %q, "arguments": %s}`, tool, arguments)), "structuredContent")
}

const rootSpan, agentSpan, modelSpan, toolSpan = "00000000000000a1", "00000000000000a2", "00000000000000a3", "00000000000000a4"

// span identifies a span. The id of its trace is derived from the name.
type span struct{ trace, id, parent string }

func (s span) traceID() string { return fmt.Sprintf("%032x", crc32.ChecksumIEEE([]byte(s.trace))) }

func (s span) ids() string {
	return fmt.Sprintf(`"traceId": %q, "spanId": %q`, s.traceID(), s.id)
}

// attributes encodes keys and values, which alternate, as OTLP/JSON.
func attributes(pairs []string) string {
	var encoded []string
	for pair := range slices.Chunk(pairs, 2) {
		encoded = append(encoded, fmt.Sprintf(`{"key": %q, "value": {"stringValue": %q}}`, pair[0], pair[1]))
	}
	return "[" + strings.Join(encoded, ",") + "]"
}

// export returns the OTLP request that holds the span, with the given attributes.
func (s span) export(pairs ...string) string {
	return fmt.Sprintf(`{"resourceSpans": [{"scopeSpans": [{"spans": [{%s, "parentSpanId": %q, "attributes": %s}]}]}]}`,
		s.ids(), s.parent, attributes(pairs))
}

func sendSpan(t *testing.T, a api, s span, pairs ...string) {
	t.Helper()
	expectAccepted(t, a.send(t, "POST", "/v1/traces", s.export(pairs...)))
}

func sendLog(t *testing.T, a api, s span, event string, body ...string) {
	t.Helper()
	expectAccepted(t, a.post(t, "/v1/logs",
		`{"resourceLogs": [{"scopeLogs": [{"logRecords": [{%s, "eventName": %q, "body": {"kvlistValue": {"values": %s}}}]}]}]}`,
		s.ids(), event, attributes(body)))
}

func expectAccepted(t *testing.T, reply any) {
	t.Helper()
	if len(object(reply)) > 0 {
		t.Fatalf("the export was not accepted whole: %v", reply)
	}
}

// embeddingArgs starts a fake embedding endpoint that knows one meaning, that of "puppy". Only while recording does it
// give a text with "dog" that meaning, so a later hit proves that the stored vector was read and not computed again.
func embeddingArgs(t *testing.T, recording bool) []string {
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Input []string }
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		var data []string
		for _, text := range request.Input {
			vector := `{"embedding": [0, 0, 0.6, -0.8]}`
			if text == "puppy" || recording && strings.Contains(text, "dog") {
				vector = `{"embedding": [0.8, -0.6, 0, 0]}`
			}
			data = append(data, vector)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"data": [%s]}`, strings.Join(data, ","))
	}))
	t.Cleanup(endpoint.Close)
	return []string{"--embedding-url", endpoint.URL, "--embedding-model", "fake"}
}

// extractionArgs starts a fake chat endpoint that ignores the request and always answers with the same fact.
func extractionArgs(t *testing.T) []string {
	return []string{"--extraction-url", startModel(t, kettleFacts), "--extraction-model", "fake"}
}

const kettleFacts = `{"facts": [{"text": "Owns a kettle", "quote": "I bought a kettle", "supersedes": null, "pinned": false}]}`

// startModel starts a fake chat endpoint with one answer, and returns its URL.
func startModel(t *testing.T, answer string) string {
	return startModelWith(t, func(string) string { return answer })
}

// startModelWith is startModel for an answer that depends on the request's body.
func startModelWith(t *testing.T, answer func(request string) string) string {
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"choices": [{"finish_reason": "stop", "message": {"role": "assistant", "content": %q}}],
			"usage": {"prompt_tokens": 90, "completion_tokens": 10}}`, answer(string(body)))
	}))
	t.Cleanup(endpoint.Close)
	return endpoint.URL
}

// awaitVector waits until a search finds the user's first prompt by its meaning alone.
func awaitVector(t *testing.T, a api, user string) {
	t.Helper()
	session := field(a.get(t, "/v1/responses/call-%s-2/context", user), "session_id")
	var reply any
	if !eventually(t, stepTimeout, func() bool {
		_, reply = a.try(t, "GET", fmt.Sprint("/v1/search?q=puppy&session_id=", session), "")
		return len(list(reply, "hits")) > 0
	}) {
		t.Fatalf("no vector of %s matches: %v", user, reply)
	}
	expectJSON(t, "the hits by vector", list(reply, "hits"), `[{"node": {"prompt": {"content": "May my old dog go out in 東京?"}}}]`)
}

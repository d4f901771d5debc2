package compat

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// recordingCases write through the API.
var recordingCases = map[string]writeCase{
	"calls":                writeCalls,
	"provider-bodies":      writeProviderBodies,
	"billed-usage":         writeBilledUsage,
	"refusals":             writeRefusals,
	"user":                 writeUser,
	"shop":                 writeShop,
	"lab":                  writeLab,
	"kiosk":                writeKiosk,
	"hotel":                writeHotel,
	"hung-provider":        writeHungProvider,
	"unanswered-call":      writeUnansweredCall,
	"score-rules":          writeScoreRules,
	"profile":              writeProfile,
	"langfuse":             writeLangfuseEvents,
	"experiment":           writeExperiment,
	"body-user-then-named": writeBodyUser(`{"user": "ada"}`, "hash"),
	"body-user-then-id":    writeBodyUser(`{"user_id": "ada"}`, "hash"),
	"body-user-then-other": writeBodyUser(`{"user": "ada"}`, ""),
	"erasure":              writeErasure,
	"erasure-near-misses":  writeNearMisses,
}

// writeCalls repeats calls, sends them out of order, and continues a conversation that has no key.
func writeCalls(w *writer) {
	for _, output := range []int{2, 2, 6, 4, 6} {
		recordCall(w.t, w.api, "ada", output)
	}
	w.try("POST", "/v1/calls", `{"session_key": "chat-ada", "call_id": "call-ada-6", "model": "m-2", "input": "Other", "output": "Text"}`)
	for _, output := range []int{2, 4, 4} {
		w.post("/v1/calls", `{"model": "m-1", "input": [%s], "output": %s}`, strings.Join(history[:output], ","), history[output])
	}
	for range 2 {
		w.post("/v1/calls:batch", `{"calls": [{"call_id": "first", "input": "When?", "output": "Noon."}, {},
			{"call_id": "second", "previous_call_id": "first", "input": "Where?", "error": "timeout"}]}`)
		w.post("/v1/calls:aside", `{"about": "first", "call_id": "aside", "agent": "judge", "model": "m-2", "usage": {"prompt_tokens": 9}}`)
	}
	w.readAll()
}

func writeProviderBodies(w *writer) {
	w.post("/v1/calls", `{"input": {"model": "m-1", "user": "ada", "seed": 7, "messages": [{"role": "user", "content": "OpenAI?"}]},
		"output": {"id": "chatcmpl-1", "model": "m-1-0613", "choices": [{"finish_reason": "length", "message": {"role": "assistant", "content": "Ye"}}],
			"usage": {"prompt_tokens": 30, "completion_tokens": 2, "prompt_tokens_details": {"cached_tokens": 20}}}}`)
	w.post("/v1/calls", `{"input": {"model": "m-2", "system": "Be brief.", "metadata": {"user_id": "bob"},
			"messages": [{"role": "user", "content": "Anthropic?"}]},
		"output": {"id": "msg_1", "type": "message", "role": "assistant", "stop_reason": "tool_use",
			"content": [{"type": "thinking", "thinking": "Look."}, {"type": "tool_use", "id": "t1", "name": "find", "input": {"q": 1}}],
			"usage": {"input_tokens": 10, "cache_read_input_tokens": 20, "output_tokens": 2}}}`)
	w.post("/v1/calls", `{"input": {"contents": [{"role": "user", "parts": [{"text": "Gemini?"}]}]},
		"output": {"modelVersion": "m-3", "candidates": [{"finishReason": "STOP", "content": {"role": "model", "parts": [{"text": "Yes."}]}}],
			"usageMetadata": {"promptTokenCount": 30, "candidatesTokenCount": 2, "thoughtsTokenCount": 5}}}`)
	w.readAll()
}

// writeBilledUsage records a call of each kind whose cost depends on more than its top-level counts and its model.
func writeBilledUsage(w *writer) {
	const counts = `"input_tokens": 20000, "output_tokens": 1000`
	for _, c := range []struct{ user, model, usage string }{
		{"compaction", "claude-opus-5", `"iterations": [{"type": "compaction", "input_tokens": 160000, "output_tokens": 2000},
			{"type": "message", ` + counts + `}]`},
		{"fast", "claude-opus-5", `"service_tier": "standard", "speed": "fast"`},
		{"openai-fast", "gpt-6-astra", `"service_tier": "fast"`},
		{"ultrafast", "gpt-6-astra", `"service_tier": "ultrafast"`},
		{"12h", "gpt-6-astra", `"input_tokens_details": {"cache_write_tokens": 20000, "cache_write_tokens_details": {"ttl_12h_tokens": 20000}}`},
		{"batch", "gemini-3.7-flash", `"service_tier": "batch"`},
		{"flex", "gemini-3.8-flash", `"service_tier": "flex"`},
		{"priority", "gemini-3.6-flash", `"service_tier": "priority"`},
	} {
		w.post("/v1/calls", `{"session_key": %[1]q, "session_metadata": {"user_id": %[1]q}, "model": %[2]q, "input": %[1]q, "output": "Done.",
			"end_time": "2027-01-02T12:00:00Z", "usage": {%[3]s, %[4]s}}`, c.user, c.model, counts, c.usage)
		w.get("/v1/usage?user=" + c.user)
	}
}

func writeRefusals(w *writer) {
	for _, name := range strings.Fields("calls calls:aside scores score-definitions memories prompts datasets dataset-items dataset-runs") {
		w.try("POST", "/v1/"+name, `{}`)
	}
	w.try("POST", "/v1/calls", `{"input": "When?", "output": "Noon.", "usage": {"prompt_tokens": -1}}`)
	w.try("POST", "/v1/calls", `{"input": "When?", "output": "Noon.", "session_id": "`+unknownID+`"}`)
	w.try("POST", "/v1/traces", span{"refused", "short", ""}.export())
	w.readAll()
}

// writeUser covers memories, MCP entities, and parts of traces that wait for others.
func writeUser(w *writer) {
	recordUser(w.t, w.api, "ada")
	continueTraces(w.t, w.api, "ada")
	for range 2 {
		w.post("/v1/memories", `{"namespace": ["users", "USER"], "text": "Lives in Tokyo", "metadata": SUBJECT}`)
		w.post("/v1/memories", `{"namespace": ["users", "USER"], "key": "drink", "text": "Prefers water"}`)
		recordCheckpoint(w.t, w.api)
	}
	callTool(w.t, w.api, "ada", "read_graph", `{}`)
	w.read("/v1/search?q=coat /v1/recall?q=dog&user=USER@example.com")
	w.readAll()
}

// writeShop covers prompts, documents, media, scores, datasets, extraction, quarantines, aliases and prices.
func writeShop(w *writer) {
	recordPriceTiers(w.t, w.server.client)
	recordDeskSettings(w.t, w.server.client)
	paths := w.record()
	w.continueSession()
	w.continueEvaluation()
	w.continueDesk()
	w.read(strings.Join(paths, " "))
	w.liftQuarantine()
	w.readAll()
}

// writeLab covers score definitions, repetitions, asides, the order of schemas and the tokens that spans state.
func writeLab(w *writer) {
	for range 2 {
		w.read(strings.Join(w.recordLab(), " "))
	}
	w.readAll()
}

// writeKiosk covers applications, requested models, outcomes, the reasons of scores and the aliases of level 6.
func writeKiosk(w *writer) {
	recordKioskSettings(w.t, w.server.client)
	paths := w.recordKiosk()
	w.continueKiosk()
	w.read(strings.Join(paths, " "))
	w.readAll()
}

// writeHotel covers a chain of Gemini's interactions, a usage with only a cost, and a put that replaces a sourced text.
func writeHotel(w *writer) {
	paths := w.recordHotel()
	w.continueHotel()
	w.read(strings.Join(paths, " "))
	w.readAll()
}

// writeScoreRules sets and deletes a rule.
func writeScoreRules(w *writer) {
	setScoreRule(w.t, w.api, 1)
	w.try("POST", "/v1/score-rules", `{"judge": "relevance", "model": "unknown"}`)
	for range 2 {
		w.try("DELETE", "/v1/score-rules/relevance", "")
	}
	w.read("/v1/score-rules")
}

// writeProfile puts memories with a user, and recalls them whatever the question.
func writeProfile(w *writer) {
	w.post("/v1/memories", `{"namespace": ["people"], "text": "Prefers tea", "user": "ada"}`)
	w.post("/v1/memories", `{"namespace": ["people"], "text": "Prefers water", "user": "bob"}`)
	w.try("POST", "/v1/memories", `{"namespace": ["people"], "text": "Has a dog", "user": "ada", "metadata": {"user_id": "bob"}}`)
	w.read("/v1/recall?q=zebra&user=ada&profile=true")
	w.readAll()
}

// writeLangfuseEvents sends an update before its observation, and then everything again.
func writeLangfuseEvents(w *writer) {
	send := func(second int, eventType, body string) {
		_, reply := w.api.try(w.t, "POST", "/api/public/ingestion", fmt.Sprintf(
			`{"batch": [{"id": "%[1]d", "timestamp": "2026-09-01T12:00:0%[1]dZ", "type": %q, "body": %s}]}`, second, eventType, body))
		expectJSON(w.t, eventType, reply, `{"successes": [{}]}`)
	}
	for range 2 {
		send(2, "generation-update", `{"id": "g", "traceId": "t", "endTime": "2026-09-01T12:00:02Z", "output": "Noon.",
			"usageDetails": {"input": 9, "output": 2}}`)
		send(1, "generation-create", `{"id": "g", "traceId": "t", "startTime": "2026-09-01T12:00:01Z", "model": "m-1", "input": "When?"}`)
		send(0, "trace-create", `{"id": "t", "name": "desk", "userId": "ada", "sessionId": "chat", "tags": ["pilot"]}`)
		send(3, "score-create", `{"id": "first", "traceId": "t", "observationId": "g", "name": "helpful", "value": 0.25}`)
		w.post("/api/public/scores", `{"id": "second", "traceId": "t", "observationId": "g", "name": "helpful", "value": 1}`)
	}
	w.read("/api/public/traces/t /api/public/sessions/chat /v1/calls?score=helpful<0.5 /v1/calls?score=helpful>0.5")
	w.readAll()
}

// writeExperiment records a task as the released SDKs' runners do, beside a call of production, and recalls both.
func writeExperiment(w *writer) {
	w.post("/v1/calls", `{"session_key": "live", "session_metadata": {"user_id": "ada"}, "input": "My boat is blue.", "output": "Nice."}`)
	w.post("/v1/datasets", `{"name": "boats"}`)
	w.post("/v1/dataset-items", `{"dataset": "boats", "id": "name", "input": "ada", "expected_output": "Heron"}`)
	w.post("/v1/calls", `{"session_key": "task", "session_metadata": {"user_id": "ada"}, "call_id": "task", "trace_id": "TRACE",
		"environment": "experiment", "input": "My boat is called Heron.", "output": "Noted."}`)
	w.read("/v1/recall?q=boat&user=ada /v1/recall?q=boat&user=ada&include_experiments=true")
	for i, run := range []string{"v1", "v2", "v2"} {
		w.post("/v1/dataset-runs", `{"run": {"dataset": "boats", "name": %q},
			"items": [{"item_id": "name", "output": "Heron", "call_ids": ["task"], "scores": {"correct": %d}}]}`, run, i)
	}
	w.read("/v1/dataset-runs/v1/compare/v2?dataset=boats")
	w.readAll()
}

// writeBodyUser begins a session whose user is only in the request body. The second call has the given users.
func writeBodyUser(sessionMetadata, bodyUser string) writeCase {
	const call = `{"session_key": "chat", "session_metadata": %s, "output": "Yes.",
		"input": {"user": %q, "messages": [{"role": "user", "content": %q}]}}`
	return func(w *writer) {
		w.post("/v1/calls", call, `{}`, "hash", "May I sign in?")
		w.post("/v1/calls", call, sessionMetadata, bodyUser, "Am I signed in?")
		w.read("/v1/sessions /v1/calls?user=ada /v1/calls?user=hash")
		for _, user := range []string{"ada", "hash"} {
			w.try("POST", "/v1/erasure-preview", fmt.Sprintf(`{"erasure": {"user": %q}}`, user))
		}
	}
}

// writeErasure erases one of two users, and then repeats a call of that user.
func writeErasure(w *writer) {
	for _, user := range []string{"ada", "bob"} {
		s := shop{w.t, w.api, user}
		prompt := field(recordCall(w.t, w.api, user, 4), "prompt_id")
		s.post("/v1/memories", `{"namespace": ["pets"], "key": "USER", "text": "Has a dog", "source_ids": [%q]}`, prompt)
		s.post("/v1/scores", `{"id": "USER", "name": "stars", "value": 2, "call_id": "call-USER-4"}`)
	}
	w.eraseUser("ada@example.com")
	w.try("POST", "/v1/calls", `{"session_key": "chat-ada", "session_metadata": SUBJECT, "call_id": "call-ada-4",
		"input": "Late", "output": "Yes.", "start_time": "2026-09-01T12:00:00Z", "end_time": "2026-09-01T12:00:01Z"}`)
	w.readAll()
}

// writeNearMisses also names the erased user in a call's metadata and in an OTLP resource.
func writeNearMisses(w *writer) {
	w.post("/v1/calls", `{"session_metadata": {"user_id": "ada"}, "input": "In the session?", "output": "Yes."}`)
	w.post("/v1/calls", `{"metadata": {"user_id": "ada"}, "input": "In the call?", "output": "Yes."}`)
	export := span{"resource", modelSpan, ""}.export("gen_ai.prompt", "In the resource?", "gen_ai.completion", "Yes.")
	resource := `"resource": {"attributes": ` + attributes([]string{"user.id", "ada"}) + `}, "scopeSpans"`
	w.api.send(w.t, "POST", "/v1/traces", strings.Replace(export, `"scopeSpans"`, resource, 1))
	w.eraseUser("ada")
	w.read("/v1/calls /v1/sessions")
}

// capturedCases send the OTLP requests of each captured instrumentation twice.
func capturedCases(t *testing.T) map[string]writeCase {
	const root = "../../../rpc/internal/apitest/testdata/"
	cases := map[string]writeCase{}
	add := func(path string, files ...string) {
		cases[strings.TrimPrefix(path, root)] = func(w *writer) {
			for range 2 {
				for _, file := range files {
					w.sendCapture(file)
				}
			}
			w.readAll()
		}
	}
	for _, file := range glob(t, root+"otlp*/*.pb") {
		add(file, file)
	}
	for _, first := range glob(t, root+"otlp*/*/001.*") {
		dir := filepath.Dir(first)
		add(dir, glob(t, dir+"/[0-9]*")...)
	}
	return cases
}

// sendCapture posts a file named NAME.SIGNAL.ENCODING.
func (w *writer) sendCapture(file string) {
	parts := strings.Split(filepath.Base(file), ".")
	contentType := map[string]string{"pb": "application/x-protobuf", "json": "application/json"}[parts[2]]
	client := http.Client{Timeout: stepTimeout}
	response, err := client.Post("http://"+w.api.address+"/v1/"+parts[1], contentType, strings.NewReader(readFile(w.t, file)))
	must(w.t, err)
	must(w.t, response.Body.Close())
	if response.StatusCode != http.StatusOK {
		w.t.Errorf("%s: %s", file, response.Status)
	}
}

// glob fails the test if nothing matches, so that moving the samples cannot remove their cases.
func glob(t *testing.T, pattern string) []string {
	paths, err := filepath.Glob(pattern)
	must(t, err)
	if len(paths) == 0 {
		t.Fatalf("no file matches %s", pattern)
	}
	return paths
}

//test:norace-file

package apitest

import (
	"maps"
	"slices"
	"testing"

	logspb "go.opentelemetry.io/proto/otlp/logs/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The events below are written after the documentation of Claude Code and the source of Codex. They are no captures.

func claudeCodeEvent(second int, turn, name string, a obj) *logspb.LogRecord {
	maps.Copy(a, obj{"event.name": name, "session.id": "k", "prompt.id": turn, "user.id": "ann"})
	return &logspb.LogRecord{TimeUnixNano: spanTime(1000 * second), Body: otlpValue("claude_code." + name), Attributes: testSpan(0, 0, 0, a).Attributes}
}

func codexEvent(second int, name string, a obj) *logspb.LogRecord {
	maps.Copy(a, obj{"event.name": "codex." + name, "conversation.id": "k", "user.account_id": "ann", "model": "gpt-5"})
	return &logspb.LogRecord{ObservedTimeUnixNano: spanTime(1000 * second), EventName: "event otel/src/lib.rs:1", Attributes: testSpan(0, 0, 0, a).Attributes}
}

func claudeCodeSession() []*logspb.LogRecord {
	call := func(id string) obj {
		return obj{"model": "claude-haiku-4-5", "request_id": id, "input_tokens": 70, "cache_read_tokens": 20, "cache_creation_tokens": 10,
			"output_tokens": 5, "duration_ms": 800}
	}
	return []*logspb.LogRecord{
		claudeCodeEvent(1, "p1", "user_prompt", obj{"prompt": "q1"}),
		claudeCodeEvent(2, "p1", "api_request", call("req_1")),
		claudeCodeEvent(3, "p1", "tool_result", obj{"tool_name": "shell", "tool_use_id": "c1", "success": "false", "tool_input": `{"cmd":"ls"}`}),
		claudeCodeEvent(4, "p1", "api_error", obj{"model": "claude-haiku-4-5", "error": "overloaded"}),
		claudeCodeEvent(5, "p2", "user_prompt", obj{"prompt": "q2"}),
		claudeCodeEvent(6, "p2", "api_request", call("req_2")),
		claudeCodeEvent(6, "p2", "assistant_response", obj{"model": "claude-haiku-4-5", "request_id": "req_2", "response": "done"}),
	}
}

func codexSession() []*logspb.LogRecord {
	call := obj{"event.kind": "response.completed", "input_token_count": 100, "cached_token_count": 20, "output_token_count": 5,
		"reasoning_token_count": 2, "tool_token_count": 105}
	return []*logspb.LogRecord{
		codexEvent(1, "user_prompt", obj{"prompt": "q1"}),
		codexEvent(2, "sse_event", call),
		codexEvent(3, "tool_result", obj{"tool_name": "shell", "call_id": "c1", "success": "false", "arguments": `{"cmd":"ls"}`, "output": "denied"}),
		codexEvent(4, "api_request", obj{"http.response.status_code": 500, "auth.env_openai_api_key_present": true}),
		codexEvent(5, "user_prompt", obj{"prompt": "q2"}),
		codexEvent(6, "sse_event", call),
		codexEvent(6, "agent_response", obj{"response": "done"}),
	}
}

func TestCodingClientEventsBecomeCalls(t *testing.T) {
	t.Parallel()
	for client, events := range map[string][]*logspb.LogRecord{"Claude Code": claudeCodeSession(), "Codex": codexSession()} {
		single := slices.Collect(slices.Chunk(events, 1))
		backwards := slices.Clone(single)
		slices.Reverse(backwards)
		for order, batches := range map[string][][]*logspb.LogRecord{"together": {events}, "singly": single, "backwards": backwards} {
			t.Run(client+" "+order, func(t *testing.T) {
				w := start(t).web(nil)
				for range 2 {
					for _, batch := range batches {
						w.ingest(logsOf(batch...))
					}
					w.wantCounts(1, 2, 3, 1)
				}
				w.wantSenders("/ 14 3")
				w.call("GET /v1/usage?user=ann&session_key=k", "").want(200,
					`"calls":"3"`, `"failed_calls":"1"`, `"total_tokens":"210"`, `"cached_tokens":"40"`, `"tool_failures":"1"`)
				w.call("GET /v1/traces", "").want(200, `"question":"q1"`)
				last := must[*pb.ListCallsResponse](t)(w.usage().ListCalls(w.ctx(), &pb.ListCallsRequest{})).Calls[0]
				context := w.call("GET /v1/responses/"+last.ResponseId+"/context", "").want(200, `"q2"`, `"complete":false`)
				if client == "Claude Code" {
					context.want(200, `"done"`)
				}
			})
		}
	}
}

func TestCodingClientEventsWithoutContent(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.wantPartial(logsOf(
		codexEvent(1, "user_prompt", obj{"prompt": "[REDACTED]"}),
		codexEvent(2, "api_request", obj{"http.response.status_code": 200, "endpoint": "/models"}),
		codexEvent(3, "sse_event", obj{"event.kind": "response.completed", "duration_ms": 1}),
		codexEvent(3, "sse_event", obj{"event.kind": "response.completed", "input_token_count": 9, "output_token_count": 1}),
	), 2, "not stored")
	w.wantSenders("/ 4 1 without_content=1 ignored_logs=2")
	w.call("GET /v1/export", "").want(200).without("REDACTED")
}

func codexCall(second int, input, output string) *logspb.LogRecord {
	return codexEvent(second, "sse_event", obj{"event.kind": "response.completed", "input_token_count": input, "output_token_count": output})
}

func TestCodingClientMaskedPromptIsStoredOnce(t *testing.T) {
	t.Parallel()
	w := start(t).redact().web(nil)
	w.ingest(logsOf(codexEvent(1, "user_prompt", obj{"prompt": "write to ada@example.com"}), codexCall(2, "9", "1")))
	w.ingest(logsOf(codexCall(3, "9", "1")))
	w.wantCounts(1, 1, 2, 0)
	w.call("GET /v1/export", "").want(200, "write to [mail]").without("ada@example.com")
}

func TestCodexWarmUpIsNoCall(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.wantPartial(logsOf(codexCall(1, "900", "0"), codexEvent(2, "user_prompt", obj{"prompt": "q1"}), codexCall(3, "1000", "10")), 1, "not stored")
	w.call("GET /v1/usage", "").want(200, `"calls":"1"`, `"total_tokens":"1010"`)
	w.call("GET /v1/traces", "").want(200, `"question":"q1"`)
}

func TestCodexToolThatBeginsDuringItsCall(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.ingest(logsOf(codexEvent(1, "user_prompt", obj{"prompt": "q1"}), codexCall(2, "9", "1"), codexCall(4, "9", "1")))
	asking := must[*pb.ListCallsResponse](t)(w.usage().ListCalls(w.ctx(), &pb.ListCallsRequest{})).Calls[0]
	w.ingest(logsOf(codexEvent(5, "tool_result", obj{"tool_name": "shell", "call_id": "c1", "duration_ms": "1500"}), codexCall(6, "9", "1")))
	w.call("GET /v1/export", "").want(200, `"response_id":"`+asking.ResponseId+`","tool_name":"shell"`, `"duration_ms":"1500"`)
}

func TestCodexToolsJoinTheCallThatAskedForThem(t *testing.T) {
	t.Parallel()
	tool := func(second int, name string) *logspb.LogRecord {
		return codexEvent(second, "tool_result", obj{"tool_name": name, "call_id": name, "duration_ms": "1"})
	}
	events := []*logspb.LogRecord{
		codexEvent(1, "user_prompt", obj{"prompt": "q1"}), codexEvent(2, "api_request", obj{}), codexCall(3, "9", "1"),
		codexEvent(4, "api_request", obj{"endpoint": "/responses"}), tool(5, "quick"), codexCall(10, "9", "1"), tool(20, "queued"),
		codexEvent(21, "websocket_request", obj{}), tool(22, "last"), codexCall(23, "9", "1"),
	}
	for _, size := range []int{1, len(events)} {
		w := start(t).web(nil)
		for batch := range slices.Chunk(slices.Concat(events, events), size) {
			w.ingest(logsOf(batch...))
		}
		w.wantCounts(1, 1, 3, 3)
		calls := must[*pb.ListCallsResponse](t)(w.usage().ListCalls(w.ctx(), &pb.ListCallsRequest{})).Calls
		for name, i := range map[string]int{"quick": 1, "queued": 1, "last": 0} {
			w.call("GET /v1/export", "").want(200, `"response_id":"`+calls[i].ResponseId+`","tool_name":"`+name+`"`)
		}
	}
}

func TestCodexCallsArePricedAtTheirProvider(t *testing.T) {
	t.Parallel()
	events := []*logspb.LogRecord{
		codexEvent(1, "conversation_starts", obj{"provider_name": "My Gateway"}), codexEvent(2, "user_prompt", obj{"prompt": "q1"}),
		codexCall(3, "9", "1"),
	}
	for _, order := range [][]int{{0, 1, 2}, {1, 2, 0}, {2, 1, 0}} {
		w := start(t).web(nil)
		for _, i := range order {
			w.ingest(logsOf(events[i]))
		}
		w.ingest(logsOf(codexEvent(4, "conversation_starts", obj{"provider_name": "OpenAI"}), codexEvent(5, "user_prompt", obj{"prompt": "q2"})))
		w.ingest(logsOf(codexCall(6, "9", "1")))
		w.wantSenders("/ 6 2")
		w.call("POST /v1/prices", `{"prices": [{"model": "my-gateway/gpt-5", "input": 0, "output": 1000000}]}`).want(200)
		w.call("GET /v1/usage", "").want(200, `"calls":"2"`, `"cost":1.00002125,`) // the other call has its list price
		w.call("GET /v1/traces", "").want(200, `"question":"q1"`)
		w.wantSenders("/ 6 2")
	}
}

func TestCodexCommandFailsByItsExitCode(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.ingest(logsOf(codexCall(1, "9", "1")))
	for i, output := range []string{
		"Exit code: 1\nOutput:\n", "Chunk ID: a\nWall time: 0.1 seconds\nProcess exited with code 127\nOutput:\n", "Exit code: 0\nOutput:\nExit code: 1",
	} {
		w.ingest(logsOf(codexEvent(2+i, "tool_result", obj{"tool_name": "shell", "success": "true", "output": output})))
	}
	w.call("GET /v1/usage", "").want(200, `"tool_failures":"2"`)
}

func TestCodexCallThatNeverEndsWarns(t *testing.T) {
	t.Parallel()
	events := []*logspb.LogRecord{
		codexEvent(1, "user_prompt", obj{"prompt": "q1"}), codexEvent(2, "api_request", obj{}),
		codexEvent(3, "tool_result", obj{"tool_name": "shell", "call_id": "c1"}), codexEvent(4, "api_request", obj{}),
	}
	for _, earlier := range []int{1, 3} {
		r := start(t)
		r.ingest(logsOf(events[:earlier]...))
		r.wantPartial(logsOf(events[earlier:]...), 0, "did not report the end")
	}
}

func TestCodingClientEqualPromptsStayApart(t *testing.T) {
	t.Parallel()
	r := start(t)
	for _, second := range []int{1, 4, 1, 4} {
		r.ingest(logsOf(codexEvent(second, "user_prompt", obj{"prompt": "continue"}), codexCall(second+1, "9", "1")))
		r.ingest(logsOf(codexCall(second+2, "9", "1")))
	}
	r.wantCounts(1, 2, 4, 0)
}

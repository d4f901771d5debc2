package otlp_test

// This file turns real conversations into the requests that an agent sends: each call has a system prompt of 6 kB, 14
// tool definitions of 9 kB, and the whole history.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
)

const promptTokens = 1000

// A chat is a message in OpenAI chat form.
type chat struct {
	Role       string     `json:"role"`
	Content    string     `json:"content,omitempty"`
	ToolCalls  []toolCall `json:"tool_calls,omitempty"`
	ToolCallID string     `json:"tool_call_id,omitempty"`
}

type toolCall struct {
	ID       string `json:"id"`
	Type     string `json:"type"`
	Function struct {
		Name      string `json:"name"`
		Arguments string `json:"arguments"`
	} `json:"function"`
}

type object = map[string]any

func jsonText(v any) []byte {
	text, _ := json.Marshal(v) // it is decoded JSON
	return text
}

// A corpus is tau-bench's airline conversations. They have no tool definitions, so those of BFCL's travel API stand in.
type corpus struct {
	conversations [][]chat
	tools         []any
}

func readCorpus(b *testing.B) (c corpus) {
	read := func(name string) []byte {
		data, err := os.ReadFile(filepath.Join(samples.Root(b), name))
		if err != nil {
			b.Fatalf("set MEMORY_GRAPH_DATA to the directory of the published data sets: %v", err)
		}
		return data
	}
	var runs []struct{ Traj []chat }
	check(b, json.Unmarshal(read("tau-bench/historical_trajectories/gpt-4o-airline.json"), &runs))
	for _, run := range runs {
		c.conversations = append(c.conversations, run.Traj)
	}
	for _, line := range bytes.Split(read("bfcl-multi-turn/multi_turn_func_doc/travel_booking.json"), []byte("\n"))[:14] {
		var f object
		check(b, json.Unmarshal(line, &f))
		delete(f, "response")
		c.tools = append(c.tools, object{"type": "function", "function": f})
	}
	return c
}

// A modelCall is the call that produced the last of some messages.
type modelCall struct {
	session  int
	messages []chat
	tools    []any
}

// calls returns the calls of a conversation whose input has at least so many messages.
func (c corpus) calls(session int, messages []chat, atLeast int) (calls []modelCall) {
	for i := atLeast; i < len(messages); i++ {
		if messages[i].Role == "assistant" {
			calls = append(calls, modelCall{session, messages[:i+1], c.tools})
		}
	}
	return calls
}

// short returns the calls of n conversations, from the one with an index on.
func (c corpus) short(first, n int) (sessions [][]modelCall) {
	for i := first; i < first+n; i++ {
		sessions = append(sessions, c.calls(i, c.conversations[i%len(c.conversations)], 1))
	}
	return sessions
}

// long returns n sessions of some calls each, whose history is consecutive conversations with so many messages.
func (c corpus) long(n, messages, calls int) (sessions [][]modelCall) {
	for i := range n {
		joined := c.conversations[0][:1:1]
		for next := 7 * i; len(joined) < messages+3*calls+10; next++ {
			some := c.conversations[next%len(c.conversations)][1:]
			for some[len(some)-1].Role != "assistant" || some[len(some)-1].ToolCalls != nil {
				some = some[:len(some)-1]
			}
			joined = append(joined, some...)
		}
		sessions = append(sessions, c.calls(i, joined, messages)[:calls])
	}
	return sessions
}

// rounds returns the first call of each session, then the second, and so on.
func rounds(sessions [][]modelCall) (all [][]modelCall) {
	for _, calls := range sessions {
		for i, call := range calls {
			if i == len(all) {
				all = append(all, nil)
			}
			all[i] = append(all[i], call)
		}
	}
	return all
}

func (c modelCall) input() []chat { return c.messages[:len(c.messages)-1] }

func (c modelCall) output() chat { return c.messages[len(c.messages)-1] }

func (c modelCall) id() string { return fmt.Sprintf("chatcmpl-%d-%d", c.session, len(c.messages)) }

var trafficStart = time.Now().Add(-72 * time.Hour).Truncate(time.Second)

func (c modelCall) start() time.Time {
	return trafficStart.Add(time.Duration(5*c.session+2*len(c.messages)) * time.Second)
}

func (c modelCall) requestBody() object {
	return object{"model": "gpt-4o", "temperature": 0, "messages": c.input(), "tools": c.tools}
}

func (c modelCall) replyBody() object {
	return object{
		"id": c.id(), "object": "chat.completion", "model": "gpt-4o", "usage": object{"prompt_tokens": promptTokens, "completion_tokens": 50},
		"choices": []any{object{"index": 0, "message": c.output(), "finish_reason": "stop"}},
	}
}

// recordCall returns the JSON that the Python client sends if it sends everything.
func (c modelCall) recordCall() []byte {
	return jsonText(object{
		"session_key": fmt.Sprint("session-", c.session), "session_metadata": object{"user_id": fmt.Sprint("user-", c.session%50)},
		"start_time": c.start(), "end_time": c.start().Add(time.Second), "input": c.requestBody(), "output": c.replyBody(),
	})
}

// span returns a span with the attributes of a convention, given as keys and values.
func (c modelCall) span(attributes ...any) *tracepb.Span {
	s := &tracepb.Span{
		TraceId: traceID(uint64(c.session), uint64(len(c.messages))), SpanId: fmt.Appendf(nil, "%04x%04x", c.session, len(c.messages)),
		Name: "ChatCompletion", StartTimeUnixNano: uint64(c.start().UnixNano()), EndTimeUnixNano: uint64(c.start().Add(time.Second).UnixNano()),
	}
	attributes = append(attributes, "session.id", fmt.Sprint("session-", c.session), "user.id", fmt.Sprint("user-", c.session%50))
	for pair := range slices.Chunk(attributes, 2) {
		value := &commonpb.AnyValue{}
		switch v := pair[1].(type) {
		case int:
			value.Value = &commonpb.AnyValue_IntValue{IntValue: int64(v)}
		case string:
			value.Value = &commonpb.AnyValue_StringValue{StringValue: v}
		default:
			value.Value = &commonpb.AnyValue_StringValue{StringValue: string(jsonText(v))}
		}
		if pair[1] != "" {
			s.Attributes = append(s.Attributes, &commonpb.KeyValue{Key: pair[0].(string), Value: value})
		}
	}
	return s
}

// openInference has the messages flattened, and again in the request body.
func (c modelCall) openInference() *tracepb.Span {
	attributes := []any{
		"openinference.span.kind", "LLM", "llm.system", "openai", "llm.model_name", "gpt-4o",
		"llm.invocation_parameters", object{"model": "gpt-4o", "temperature": 0},
		"llm.token_count.prompt", promptTokens, "llm.token_count.completion", 50,
		"input.mime_type", "application/json", "input.value", c.requestBody(), "output.mime_type", "application/json", "output.value", c.replyBody(),
	}
	for i, tool := range c.tools {
		attributes = append(attributes, fmt.Sprintf("llm.tools.%d.tool.json_schema", i), tool)
	}
	for i, m := range c.messages {
		prefix := fmt.Sprintf("llm.input_messages.%d.message.", i)
		if i == len(c.input()) {
			prefix = "llm.output_messages.0.message."
		}
		attributes = append(attributes, prefix+"role", m.Role, prefix+"content", m.Content, prefix+"tool_call_id", m.ToolCallID)
		for j, call := range m.ToolCalls {
			prefix := fmt.Sprintf("%stool_calls.%d.tool_call.", prefix, j)
			attributes = append(attributes, prefix+"id", call.ID, prefix+"function.name", call.Function.Name, prefix+"function.arguments", call.Function.Arguments)
		}
	}
	return c.span(attributes...)
}

// genAI has the messages as JSON text in the form of OpenTelemetry's conventions.
func (c modelCall) genAI() *tracepb.Span {
	var messages []any
	for _, m := range c.messages {
		var parts []any
		if m.Role == "tool" {
			parts = append(parts, object{"type": "tool_call_response", "id": m.ToolCallID, "response": m.Content})
		} else if m.Content != "" {
			parts = append(parts, object{"type": "text", "content": m.Content})
		}
		for _, call := range m.ToolCalls {
			parts = append(parts, object{"type": "tool_call", "id": call.ID, "name": call.Function.Name, "arguments": json.RawMessage(call.Function.Arguments)})
		}
		messages = append(messages, object{"role": m.Role, "parts": parts})
	}
	return c.span(
		"gen_ai.operation.name", "chat", "gen_ai.provider.name", "openai", "gen_ai.request.model", "gpt-4o", "gen_ai.response.id", c.id(),
		"gen_ai.usage.input_tokens", promptTokens, "gen_ai.usage.output_tokens", 50, "gen_ai.tool.definitions", c.tools,
		"gen_ai.input.messages", messages[:len(messages)-1], "gen_ai.output.messages", messages[len(messages)-1:])
}

package calltest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

type obj = map[string]any

// Say returns messages in OpenAI chat form. A text is that of the user, unless it begins with "a:" or "s:".
func Say(texts ...any) (messages []any) {
	for _, v := range texts {
		if text, ok := v.(string); ok {
			prefix, rest, _ := strings.Cut(text, ":")
			if role := map[string]string{"a": "assistant", "s": "system"}[prefix]; role != "" {
				v = obj{"role": role, "content": rest}
			} else {
				v = obj{"role": "user", "content": text}
			}
		}
		messages = append(messages, v)
	}
	return messages
}

// CallsTools returns a reply that calls the tool "find" once for each id.
func CallsTools(ids ...string) obj {
	var calls []any
	for _, id := range ids {
		calls = append(calls, obj{"id": id, "type": "function", "function": obj{"name": "find", "arguments": `{"q":"` + id + `"}`}})
	}
	return obj{"role": "assistant", "content": nil, "tool_calls": calls}
}

// ToolResult returns the message with the result of a tool call.
func ToolResult(id, text string) obj { return obj{"role": "tool", "tool_call_id": id, "content": text} }

// Request returns the request that has a JSON form.
func Request(t testing.TB, call obj) *pb.RecordCallRequest {
	t.Helper()
	req := &pb.RecordCallRequest{}
	txntest.Must(0, protojson.Unmarshal(txntest.Must(json.Marshal(call))(t), req))(t)
	return req
}

// SpanTime returns a time shortly before the clock of a test begins.
func SpanTime(ms int) uint64 {
	return uint64(time.Date(2026, 3, 1, 11, 0, 0, ms*1e6, time.UTC).UnixNano())
}

// Value returns a string as it is, and anything else as JSON text.
func Value(v any) *commonpb.AnyValue {
	return &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: message.JSONText(v)}}
}

// Span returns a span of a trace. Spans run in the order of their ids. parent is 0 for a root.
func Span(trace, id, parent byte, attributes obj) *tracepb.Span {
	s := &tracepb.Span{
		TraceId: bytes.Repeat([]byte{trace}, 16), SpanId: bytes.Repeat([]byte{id}, 8), ParentSpanId: bytes.Repeat([]byte{parent}, 8),
		StartTimeUnixNano: SpanTime(int(id) * 100), EndTimeUnixNano: SpanTime(int(id)*100 + 90),
	}
	for key, v := range attributes {
		s.Attributes = append(s.Attributes, &commonpb.KeyValue{Key: key, Value: Value(v)})
	}
	return s
}

// ChatSpan returns a model span of 10 + 1 tokens whose last message is the output.
func ChatSpan(trace, id, parent byte, messages ...any) *tracepb.Span {
	a := obj{"gen_ai.operation.name": "chat", "gen_ai.usage.input_tokens": 10, "gen_ai.usage.output_tokens": 1}
	if all := Say(messages...); len(all) > 0 {
		a["gen_ai.input.messages"] = all[:len(all)-1]
		a["gen_ai.output.messages"] = all[len(all)-1:]
	}
	return Span(trace, id, parent, a)
}

// ChatSpanWith returns a call below the span 9, with further attributes.
func ChatSpanWith(attributes obj) *tracepb.Span {
	s := ChatSpan(1, 2, 9, "q", "a:r")
	s.Attributes = append(s.Attributes, Span(1, 2, 9, attributes).Attributes...)
	return s
}

// KeySpan returns a span with a session key, a user and an agent.
func KeySpan(trace, id, parent byte, key string) *tracepb.Span {
	return Span(trace, id, parent, obj{"session.id": key, "user.id": "ann", "gen_ai.agent.name": "desk"})
}

// Failing gives a span the error "timeout".
func Failing(s *tracepb.Span) *tracepb.Span {
	s.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: "timeout"}
	return s
}

// TraceID returns the id that Span gives a trace.
func TraceID(trace byte) string { return strings.Repeat(fmt.Sprintf("%02x", trace), 16) }

// Spans returns an export request.
func Spans(list ...*tracepb.Span) proto.Message {
	return &tracecollector.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Spans: list}}}}}
}

// EachSpan returns a request for each span.
func EachSpan(list ...*tracepb.Span) (requests []proto.Message) {
	for _, s := range list {
		requests = append(requests, Spans(s))
	}
	return requests
}

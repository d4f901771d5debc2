//go:build !race

package callcost_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A workload sends turns in rounds. The indexer takes one step after each round.
type workload struct {
	name             string
	sessionsPerRound int
	requests         func(*testing.T, []turn) []request
}

// A request sends a message that is already built, and checks the reply.
type request func(*grpc.ClientConn)

var workloads = []workload{
	{"otlp", 42, exportRequests}, // 504 spans; an exporter's full batch has 512
	{"record-call", 10, recordCallRequests},
}

func recordCallRequests(t *testing.T, turns []turn) (requests []request) {
	for _, u := range turns {
		for i := range callsPerTurn {
			call := u.recordCall(t, i)
			requests = append(requests, func(conn *grpc.ClientConn) {
				reply, err := graphgrpc.NewCallServiceClient(conn).RecordCall(t.Context(), call)
				must(t, err)
				if len(reply.Refused)+len(reply.Warnings) > 0 {
					t.Fatalf("the call was not stored whole: %v", reply)
				}
			})
		}
	}
	return requests
}

func (u turn) recordCall(t *testing.T, i int) *pb.RecordCallRequest {
	value := func(v any) *structpb.Value {
		converted, err := structpb.NewValue(v)
		must(t, err)
		return converted
	}
	var messages []any
	for _, m := range u.calls()[i] {
		messages = append(messages, m.openAI())
	}
	start := u.start.Add(time.Duration(i) * 4 * time.Second)
	call := &pb.RecordCallRequest{
		SessionKey: u.session, CallId: fmt.Sprint(u.name, "-", i), Model: u.model, Agent: "support",
		Input: value(messages[:len(messages)-1]), Output: value(messages[len(messages)-1]),
		Usage:     value(map[string]any{"prompt_tokens": 900, "completion_tokens": 120}).GetStructValue(),
		StartTime: timestamppb.New(start), EndTime: timestamppb.New(start.Add(time.Second)),
		SessionMetadata: map[string]string{"user_id": u.user}, Metadata: map[string]string{"team": u.team},
	}
	if i == 0 {
		for _, d := range u.documents {
			call.Documents = append(call.Documents, &pb.Document{Id: d.id, Source: d.id + ".md", Text: d.text})
		}
	}
	return call
}

func (m message) openAI() map[string]any {
	switch {
	case m.arguments != "":
		function := map[string]any{"name": toolName, "arguments": m.arguments}
		call := map[string]any{"id": m.toolCallID, "type": "function", "function": function}
		return map[string]any{"role": m.role, "tool_calls": []any{call}}
	case m.toolCallID != "":
		return map[string]any{"role": m.role, "content": m.content, "tool_call_id": m.toolCallID}
	default:
		return map[string]any{"role": m.role, "content": m.content}
	}
}

// exportRequests returns one export, with an OpenInference trace for each turn.
func exportRequests(t *testing.T, turns []turn) []request {
	scope := &tracepb.ScopeSpans{}
	for _, u := range turns {
		scope.Spans = append(scope.Spans, u.spans()...)
	}
	export := &collector.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{scope}}}}
	return []request{func(conn *grpc.ClientConn) {
		reply, err := collector.NewTraceServiceClient(conn).Export(t.Context(), export)
		must(t, err)
		if reply.PartialSuccess != nil {
			t.Fatalf("the spans were not stored whole: %v", reply)
		}
	}}
}

func (u turn) spans() []*tracepb.Span {
	retrieval := texts("", "input.value", u.question)
	for rank, d := range u.documents {
		prefix := fmt.Sprintf("retrieval.documents.%d.document.", rank)
		retrieval = append(retrieval, texts(prefix, "id", d.id, "content", d.text, "metadata", `{"source":"`+d.id+`.md"}`)...)
	}
	last := u.messages[len(u.messages)-3:]
	call, result, answer := last[0], last[1], last[2]
	steps := []*tracepb.Span{
		u.span("embed", "EMBEDDING", append(texts("", "embedding.model_name", "text-embedding-3-small"), tokens("prompt", 40))),
		u.span("retrieve", "RETRIEVER", retrieval),
		u.span("plan", "LLM", u.callAttributes(0)),
		u.span(toolName, "TOOL", texts("",
			"tool.name", toolName, "tool.id", call.toolCallID, "input.value", call.arguments, "output.value", result.content)),
		u.span("answer", "LLM", u.callAttributes(1)),
	}
	root := u.span("agent", "AGENT", texts("", "agent.name", "support", "input.value", u.question, "output.value", answer.content))
	now := uint64(u.start.UnixNano())
	root.StartTimeUnixNano = now
	for _, step := range steps {
		step.ParentSpanId = root.SpanId
		step.StartTimeUnixNano = now
		step.EndTimeUnixNano = now + uint64(time.Second)
		now += uint64(2 * time.Second)
	}
	root.EndTimeUnixNano = now
	return append(steps, root)
}

func (u turn) span(name, kind string, attributes []*commonpb.KeyValue) *tracepb.Span {
	traceID := sha256.Sum256([]byte(u.name))
	spanID := sha256.Sum256([]byte(u.name + name))
	common := texts("", "openinference.span.kind", kind, "session.id", u.session, "user.id", u.user, "metadata", `{"team":"`+u.team+`"}`)
	return &tracepb.Span{TraceId: traceID[:16], SpanId: spanID[:8], Name: name, Attributes: append(common, attributes...)}
}

func (u turn) callAttributes(i int) []*commonpb.KeyValue {
	messages := u.calls()[i]
	attributes := append(texts("", "llm.model_name", u.model), tokens("prompt", 900), tokens("completion", 120))
	for n, m := range messages[:len(messages)-1] {
		attributes = append(attributes, m.attributes(fmt.Sprintf("llm.input_messages.%d.message.", n))...)
	}
	return append(attributes, messages[len(messages)-1].attributes("llm.output_messages.0.message.")...)
}

func (m message) attributes(prefix string) []*commonpb.KeyValue {
	if m.arguments == "" {
		return texts(prefix, "role", m.role, "content", m.content, "tool_call_id", m.toolCallID)
	}
	call := texts(prefix+"tool_calls.0.tool_call.", "id", m.toolCallID, "function.name", toolName, "function.arguments", m.arguments)
	return append(texts(prefix, "role", m.role), call...)
}

// texts returns an attribute for each pair of a key and a value that is not empty.
func texts(prefix string, pairs ...string) (attributes []*commonpb.KeyValue) {
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			value := &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: pair[1]}}
			attributes = append(attributes, &commonpb.KeyValue{Key: prefix + pair[0], Value: value})
		}
	}
	return attributes
}

func tokens(kind string, n int64) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: "llm.token_count." + kind, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: n}}}
}

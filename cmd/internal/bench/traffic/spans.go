package traffic

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
)

// Export returns an OTLP request with a trace of six spans for each turn.
func Export(turns []Turn) *collector.ExportTraceServiceRequest {
	scope := &tracepb.ScopeSpans{}
	for _, u := range turns {
		scope.Spans = append(scope.Spans, u.spans()...)
	}
	return &collector.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{scope}}}}
}

func (u Turn) spans() []*tracepb.Span {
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

func (u Turn) span(name, kind string, attributes []*commonpb.KeyValue) *tracepb.Span {
	traceID := sha256.Sum256([]byte(u.name))
	spanID := sha256.Sum256([]byte(u.name + name))
	common := texts("", "openinference.span.kind", kind, "session.id", u.Session, "user.id", u.user, "metadata", `{"team":"`+u.team+`"}`)
	return &tracepb.Span{TraceId: traceID[:16], SpanId: spanID[:8], Name: name, Attributes: append(common, attributes...)}
}

func (u Turn) callAttributes(i int) []*commonpb.KeyValue {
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

package overload

import (
	"fmt"
	"strings"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
)

// A trace is an agent span with model calls below it.
const spansPerTrace = 3

func traceID(batch uint64, trace int) []byte { return fmt.Appendf(nil, "%010d%06d", batch, trace) }

// newBatch returns traces of about 7 kB, each in a session of its own.
func newBatch(number uint64, traces int) *collector.ExportTraceServiceRequest {
	scope := &tracepb.ScopeSpans{}
	for trace := range traces {
		for span := range spansPerTrace {
			scope.Spans = append(scope.Spans, newSpan(traceID(number, trace), span))
		}
	}
	return &collector.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{scope}}}}
}

func newSpan(trace []byte, number int) *tracepb.Span {
	now := uint64(time.Now().UnixNano()) // #nosec G115 -- it is after 1970
	s := &tracepb.Span{TraceId: trace, SpanId: fmt.Appendf(nil, "%08d", number), StartTimeUnixNano: now, EndTimeUnixNano: now}
	attributes := map[string]string{"gen_ai.operation.name": "invoke_agent", "session.id": string(trace)}
	if number > 0 {
		text := strings.Repeat(fmt.Sprintf("step %d of order %s ", number, trace), 50)
		s.ParentSpanId = fmt.Appendf(nil, "%08d", 0)
		attributes = map[string]string{
			"gen_ai.operation.name":  "chat",
			"gen_ai.input.messages":  `[{"role":"user","content":"` + text + `?"}]`,
			"gen_ai.output.messages": `[{"role":"assistant","content":"` + text + `"}]`,
		}
	}
	for key, text := range attributes {
		value := &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: text}}
		s.Attributes = append(s.Attributes, &commonpb.KeyValue{Key: key, Value: value})
	}
	return s
}

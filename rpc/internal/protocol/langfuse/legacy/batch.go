package legacy

import (
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
)

// MaxEvents bounds the events of a batch. SDKs send 15 to 100.
const MaxEvents = 10_000

const (
	scopeName   = "langfuse-ingestion"
	invalidKey  = "langfuse.batch.invalid"
	repeatedKey = "langfuse.batch.repeated"
)

// A Batch says how the spans of an export count for their sender. It travels in their scope.
type Batch struct {
	// Invalid counts the events that made no span.
	Invalid int
	// Repeated is true if the spans were counted in an earlier export.
	Repeated bool
}

// Export returns the OTLP request that stores some spans.
func (b Batch) Export(spans []*tracepb.Span) *tracecollector.ExportTraceServiceRequest {
	scope := &commonpb.InstrumentationScope{Name: scopeName, Attributes: []*commonpb.KeyValue{
		{Key: invalidKey, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: int64(b.Invalid)}}},
		{Key: repeatedKey, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_BoolValue{BoolValue: b.Repeated}}},
	}}
	return &tracecollector.ExportTraceServiceRequest{
		ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Scope: scope, Spans: spans}}}},
	}
}

// BatchOf returns the batch of a scope, which is zero for any other sender.
func BatchOf(scope *commonpb.InstrumentationScope) (b Batch) {
	for _, kv := range scope.GetAttributes() {
		switch kv.GetKey() {
		case invalidKey:
			b.Invalid = int(min(max(kv.GetValue().GetIntValue(), 0), MaxEvents))
		case repeatedKey:
			b.Repeated = kv.GetValue().GetBoolValue()
		}
	}
	return b
}

package otlp

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// DecodeJSON decodes an export request in OTLP/JSON, which differs from the protobuf mapping in its hexadecimal ids.
func DecodeJSON(body []byte, req proto.Message) error {
	options := protojson.UnmarshalOptions{DiscardUnknown: true}
	if err := options.Unmarshal(body, req); err != nil {
		if repaired := repairText(body); repaired == nil || options.Unmarshal(repaired, req) != nil {
			return err
		}
	}
	if err := checkEnvelope(body, req); err != nil {
		return err
	}
	switch req := req.(type) {
	case *tracecollector.ExportTraceServiceRequest:
		for _, resource := range req.ResourceSpans {
			for _, scope := range resource.GetScopeSpans() {
				for _, s := range scope.GetSpans() {
					s.TraceId = fromHex(s.TraceId, traceIDBytes)
					s.SpanId = fromHex(s.SpanId, spanIDBytes)
					s.ParentSpanId = fromHex(s.ParentSpanId, spanIDBytes)
					for _, l := range s.GetLinks() {
						l.TraceId = fromHex(l.TraceId, traceIDBytes)
						l.SpanId = fromHex(l.SpanId, spanIDBytes)
					}
				}
			}
		}
	case *logscollector.ExportLogsServiceRequest:
		for _, resource := range req.ResourceLogs {
			for _, scope := range resource.GetScopeLogs() {
				for _, r := range scope.GetLogRecords() {
					r.TraceId = fromHex(r.TraceId, traceIDBytes)
					r.SpanId = fromHex(r.SpanId, spanIDBytes)
				}
			}
		}
	}
	return nil
}

// telemetryMembers hold spans, log records or metrics, in the wrong place if a request lacks its own member.
var telemetryMembers = []string{
	"resourceSpans", "resource_spans", "resourceLogs", "resource_logs", "resourceMetrics", "resource_metrics", "scopeSpans", "scopeLogs",
	"spans", "logRecords", "batches", "traceId", "trace_id",
}

// checkEnvelope refuses a body that has telemetry only where it is not read, such as spans sent as logs. The sender would
// otherwise get a success for data that was dropped. Any other unknown member is ignored, as OTLP requires.
func checkEnvelope(body []byte, req proto.Message) error {
	m := req.ProtoReflect()
	field := m.Descriptor().Fields().ByNumber(1)
	var members map[string]json.RawMessage
	if m.Has(field) || json.Unmarshal(body, &members) != nil {
		return nil
	}
	if members[field.JSONName()] != nil || members[field.TextName()] != nil {
		return nil
	}
	for _, name := range telemetryMembers {
		if members[name] != nil {
			return fmt.Errorf("it has the member %q but no %q", name, field.JSONName())
		}
	}
	return nil
}

// fromHex corrects an id whose hex digits were decoded as base64. That loses nothing, because every digit is in the
// base64 alphabet and their number is a multiple of four. An id that really was base64 has the right size already.
func fromHex(id []byte, size int) []byte {
	if len(id) == size*3/2 {
		if exact, err := hex.DecodeString(base64.StdEncoding.EncodeToString(id)); err == nil {
			return exact
		}
	}
	return id
}

// repairText replaces unpaired surrogates and invalid UTF-8, which protojson refuses. JavaScript SDKs produce the former
// when they truncate an attribute. It returns nil if the body is not JSON.
func repairText(body []byte) []byte {
	var v any
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	if !json.Valid(body) || d.Decode(&v) != nil {
		return nil
	}
	repaired, _ := json.Marshal(v) // it was decoded from JSON
	return repaired
}

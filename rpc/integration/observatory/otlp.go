package observatory

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"

	collector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	logpb "go.opentelemetry.io/proto/otlp/logs/v1"
	resource "go.opentelemetry.io/proto/otlp/resource/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// service is this program's service name, and scope the instrumentation scope of the records. Traces use the same.
const (
	service = "memory-graph"
	scope   = "github.com/globalbusinessadvisors/llm-memory-graph"
)

// failed is the status of a failed tool call.
const failed = "failed"

// logs is the form of OpenTelemetry: one log record for each event.
type logs struct {
	service, version string
	header           http.Header
}

// write uses the cluster as the instance, and not the leader, so that a record is identical when another leader resends
// it.
func (l *logs) write(cluster string, events []Event) ([]byte, error) {
	req := &collector.ExportLogsServiceRequest{}
	if len(events) > 0 {
		records := make([]*logpb.LogRecord, len(events))
		for i, e := range events {
			records[i] = record(e)
		}
		req.ResourceLogs = []*logpb.ResourceLogs{{
			Resource: &resource.Resource{Attributes: attributes("service.name", l.service, "service.version", l.version, "service.instance.id", cluster)},
			ScopeLogs: []*logpb.ScopeLogs{{
				Scope: &common.InstrumentationScope{Name: scope, Version: l.version}, LogRecords: records,
			}},
		}}
	}
	return proto.Marshal(req)
}

// record converts an event to a log record. The result is the same on every node and in every attempt.
func record(e Event) *logpb.LogRecord {
	var payload struct {
		SessionID string `json:"session_id"`
		Status    string `json:"status"`
	}
	_ = json.Unmarshal([]byte(e.GetPayload()), &payload) // a payload of another shape adds no attributes, but is still the body
	at := uint64(e.GetTimestamp().AsTime().UnixNano())
	r := &logpb.LogRecord{
		TimeUnixNano: at, ObservedTimeUnixNano: at, SeverityNumber: logpb.SeverityNumber_SEVERITY_NUMBER_INFO, SeverityText: "INFO",
		EventName: "memory_graph." + strings.ToLower(strings.TrimPrefix(e.GetType().String(), "EVENT_TYPE_")),
		Body:      text(e.GetPayload()),
		// log.record.uid is the conventional attribute for detecting duplicates.
		Attributes: attributes("log.record.uid", e.GetId(), "memory_graph.event.type", e.GetType().String(), "session.id", payload.SessionID,
			"memory_graph.tenant", e.Tenant),
	}
	if payload.Status == failed {
		r.SeverityNumber, r.SeverityText = logpb.SeverityNumber_SEVERITY_NUMBER_ERROR, "ERROR"
	}
	return r
}

// attributes converts names and values, and omits empty values.
func attributes(pairs ...string) (all []*common.KeyValue) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			all = append(all, &common.KeyValue{Key: pairs[i], Value: text(pairs[i+1])})
		}
	}
	return all
}

func text(s string) *common.AnyValue {
	return &common.AnyValue{Value: &common.AnyValue_StringValue{StringValue: s}}
}

func (l *logs) head([]byte) http.Header {
	header := http.Header{}
	maps.Copy(header, l.header)
	header.Set("Content-Type", "application/x-protobuf")
	return header
}

// read parses a collector's response. Some collectors always respond in JSON, and some with an empty body. Any other
// body that does not parse is not from a collector.
func (*logs) read(reply []byte) (refused int, why string, err error) {
	var r collector.ExportLogsServiceResponse
	if text := bytes.TrimSpace(reply); bytes.HasPrefix(text, []byte("{")) {
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, &r)
	} else {
		err = proto.Unmarshal(reply, &r)
	}
	if err != nil {
		return 0, "", fmt.Errorf("not an OpenTelemetry collector response: check the URL: %w", err)
	}
	return int(r.GetPartialSuccess().GetRejectedLogRecords()), r.GetPartialSuccess().GetErrorMessage(), nil
}

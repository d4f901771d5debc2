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

// service is what collectors know this program as, and scope who has written the records. Traces have the same.
const (
	service = "memory-graph"
	scope   = "github.com/globalbusinessadvisors/llm-memory-graph"
)

// failed is the status of a tool call that did not work.
const failed = "failed"

// logs is the form of OpenTelemetry: one log record for each event.
type logs struct {
	service, version string
	header           http.Header
}

// write names the cluster as the instance, not the node that leads: a repetition by another leader is the same record.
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
	_ = json.Unmarshal([]byte(e.GetPayload()), &payload) // a payload of another shape has nothing to tell here, and is the body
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

// attributes are made of names and values; what is empty is left out.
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

// read reads the answer of a collector. Some answer in JSON whatever they were asked in, some not at all; what is neither is of no collector.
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

package traces

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
)

// spanFormat marks a format that yields only spans. The preview checks those.
type spanFormat struct{}

// ReadsSpans exempts the format from the self-check of records.
func (spanFormat) ReadsSpans() {}

// OTLP reads OTLP/JSON as the file exporter of the OpenTelemetry Collector writes it, and as Tempo returns it.
type OTLP struct{ spanFormat }

// Claims reports whether the head begins an item of this format.
func (OTLP) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	if batch := jsonvalue.FirstFields(f["batches"]); f.Either("resourceSpans") != nil || f.Either("resourceLogs") != nil ||
		batch.Either("scopeSpans") != nil || batch.Either("instrumentationLibrarySpans") != nil {
		return input.ClaimPart // any line may name the session in which an earlier release stored a trace
	}
	return input.ClaimNone
}

// Read writes the records of the item to the builder.
func (OTLP) Read(it *input.Item, out *records.Builder) error {
	var events []records.Event
	for where, f := range out.Objects("request", it.List) {
		traces := &tracecollector.ExportTraceServiceRequest{}
		logs := &logscollector.ExportLogsServiceRequest{}
		if err := cmp.Or(otlp.DecodeJSON(currentOTLP(f), traces), otlp.DecodeJSON(f.Pick("resourceLogs").Encode(), logs)); err != nil {
			out.Problem(where, "is not an OTLP export request: %s", truncate.Bytes(err.Error(), 200))
			continue
		}
		for _, resource := range traces.ResourceSpans {
			for _, scope := range resource.GetScopeSpans() {
				for _, s := range scope.GetSpans() {
					e := otlpEvent(where, s.GetTraceId(), otlp.SessionKey(s))
					e.Span, e.Resource = s, resource.Resource
					e.Scope = scope.GetScope().GetName()
					events = append(events, e)
				}
			}
		}
		events = append(events, logEvents(where, logs)...)
	}
	if len(events) == 0 {
		out.Problem("", "has no spans or log records")
	}
	return out.Emit(events)
}

func otlpEvent(where string, traceID []byte, sessionKey string) records.Event {
	const mapping = "otlp/1"
	id := hex.EncodeToString(traceID)
	e := records.Event{Where: where, Request: where, Trace: id, Mark: id,
		Earlier: []string{records.DeriveID(mapping, "session", "key", "trace", id)}}
	if sessionKey != "" {
		e.Earlier = append(e.Earlier, records.DeriveID(mapping, "session", "key", "session", sessionKey))
	}
	return e
}

// logEvents splits log records by trace.
func logEvents(where string, req *logscollector.ExportLogsServiceRequest) (events []records.Event) {
	for _, resource := range req.ResourceLogs {
		byTrace := map[string]*logspb.ScopeLogs{}
		for _, scope := range resource.GetScopeLogs() {
			for _, r := range scope.GetLogRecords() {
				id := string(r.GetTraceId())
				if byTrace[id] == nil {
					byTrace[id] = &logspb.ScopeLogs{}
					e := otlpEvent(where, r.GetTraceId(), otlp.SessionKey(&tracepb.Span{Attributes: r.GetAttributes()}))
					e.Logs = &logspb.ResourceLogs{Resource: resource.Resource, ScopeLogs: []*logspb.ScopeLogs{byTrace[id]}}
					events = append(events, e)
				}
				byTrace[id].LogRecords = append(byTrace[id].LogRecords, r)
			}
		}
	}
	return events
}

// currentOTLP returns the spans of a request under the names of OTLP 1.0. Tempo has older ones, and Grafana drops the
// leading zeros of ids.
func currentOTLP(f jsonvalue.Fields) json.RawMessage {
	if !f.Present("batches") && jsonvalue.FirstFields(f.Either("resourceSpans")).Either("instrumentationLibrarySpans") == nil {
		return f.Pick("resourceSpans").Encode()
	}
	edit := func(change func(jsonvalue.Fields), lists ...json.RawMessage) json.RawMessage {
		all := slices.Concat(jsonvalue.Elements(lists[0]), jsonvalue.Elements(lists[1]))
		for i, raw := range all {
			if f, err := jsonvalue.ParseFields(raw); err == nil {
				change(f)
				all[i] = f.Encode()
			}
		}
		return rawjson.ListOf(all)
	}
	padID := func(span jsonvalue.Fields) {
		if id := span.FirstText("traceId"); id != "" && !strings.HasSuffix(id, "=") { // not base64
			span["traceId"] = jsonvalue.Quote(fmt.Sprintf("%032s", id))
		}
	}
	return jsonvalue.Fields{"resourceSpans": edit(func(batch jsonvalue.Fields) {
		batch["scopeSpans"] = edit(func(scope jsonvalue.Fields) { scope["spans"] = edit(padID, scope["spans"], nil) },
			batch.Either("scopeSpans"), batch.Either("instrumentationLibrarySpans"))
		delete(batch, "scope_spans")
	}, f["batches"], f.Either("resourceSpans"))}.Encode()
}

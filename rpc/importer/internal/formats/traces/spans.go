package traces

// This file translates the spans that trace viewers save.

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Jaeger reads a trace of Jaeger's JSON API, which is also what its UI downloads.
type Jaeger struct{ spanFormat }

// Claims reports whether the head begins an item of this format.
func (Jaeger) Claims(h input.Head) input.Claim {
	span := jsonvalue.FirstFields(h.First().Fields["spans"])
	return input.ClaimIf(span.Present("spanID") && span.Present("operationName"))
}

// Read writes the records of the item to the builder.
func (Jaeger) Read(it *input.Item, out *records.Builder) error {
	var events []records.Event
	processes := it.Fields.Object("processes")
	for where, f := range out.Objects(it.Where+", span", jsonvalue.Elements(it.Fields["spans"])) {
		parent := cmp.Or(f.FirstText("parentSpanID"), jsonvalue.FirstFields(f["references"]).FirstText("spanID"))
		tags := jaegerTags(f["tags"])
		e := spanEvent(where, cmp.Or(f.FirstText("traceID"), it.Fields.FirstText("traceID")), f.FirstText("spanID"), parent)
		s := e.Span
		s.Name = f.FirstText("operationName")
		s.Attributes = attributesOf(tags)
		s.StartTimeUnixNano = nanos(out, f, "startTime")
		s.EndTimeUnixNano = s.StartTimeUnixNano + uint64(f.Whole("duration"))*1000 // #nosec G115 -- not negative
		if tags.Value("error") == "true" || tags.Value("otel.status_code") == "ERROR" {
			s.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: tags.FirstText("otel.status_description")}
		}
		for _, log := range out.Objects(where+", log", jsonvalue.Elements(f["logs"])) {
			body := jaegerTags(log["fields"])
			s.Events = append(s.Events, &tracepb.Span_Event{
				Name: body.FirstText("event"), TimeUnixNano: nanos(out, log, "timestamp"),
				Attributes: attributesOf(body.Without("event")),
			})
		}
		process := f.With("process", processes[f.FirstText("processID")]).Object("process")
		e.Resource.Attributes = attributesOf(jaegerTags(process["tags"]).With("service.name", process["serviceName"]))
		events = append(events, e)
	}
	return out.Emit(events)
}

func jaegerTags(list json.RawMessage) jsonvalue.Fields {
	tags := jsonvalue.Fields{}
	for raw := range rawjson.Elements(list) {
		if tag, _ := jsonvalue.ParseFields(raw); tag.Present("value") {
			tags[tag.FirstText("key")] = tag["value"]
		}
	}
	return tags
}

// Phoenix reads a span as Phoenix's API and OpenTelemetry's console exporter for Python write it, or a row of a Phoenix
// data frame, whose columns have dotted names.
type Phoenix struct{ spanFormat }

// Claims reports whether the head begins an item of this format.
func (Phoenix) Claims(h input.Head) input.Claim {
	f := phoenixSpelling.apply(h.First().Fields)
	hasSpanFields := f.Present("span_kind") && f.Present("start_time")
	isSpan := hasSpanFields && phoenixID(f, "trace_id") != "" && phoenixID(f, "span_id") != ""
	return input.ClaimIf(isSpan || hasPhoenixNames(h.First().Fields))
}

func hasPhoenixNames(f jsonvalue.Fields) bool {
	isRow := f.Present("context.trace_id") && f.Present("span_kind")
	isObject := f.Object("context").Present("span_id") && f["attributes"] != nil
	return f.Present("start_time") && (isRow || isObject)
}

// Read writes the records of the item to the builder.
func (Phoenix) Read(it *input.Item, out *records.Builder) error {
	f := phoenixSpelling.apply(it.Fields)
	attributes := jsonvalue.Fields{}
	for _, key := range f.Keys() {
		if name, ok := strings.CutPrefix(key+".", "attributes."); ok {
			flattenAttribute(attributes, name, f[key])
		}
	}
	if len(attributes) == 0 && f["attributes"] == nil && !hasPhoenixNames(it.Fields) {
		out.Problem(it.Where, `is a span without "attributes" or columns such as "attributes.llm.model_name"; export it with those names`)
		return nil
	}
	for _, key := range []string{"llm.input_messages", "llm.output_messages"} {
		if strings.HasPrefix(attributes.FirstText(key), "[{'") { // such as NumPy's array(…)
			out.Problem(it.Where, `%s holds printed Python objects; save the data frame with to_json(orient="records")`, key)
			return nil
		}
	}
	if !attributes.Filled("openinference.span.kind") {
		attributes = attributes.With("openinference.span.kind", f["span_kind"])
	}
	e := spanEvent(it.Where, phoenixID(f, "trace_id"), phoenixID(f, "span_id"), f.FirstValue("parent_id", "parent_span_id"))
	s, status := e.Span, f.Object("status")
	s.Name = f.FirstText("name")
	s.Attributes = attributesOf(attributes)
	s.StartTimeUnixNano = nanos(out, f, "start_time")
	s.EndTimeUnixNano = nanos(out, f, "end_time")
	if cmp.Or(f.FirstText("status_code"), status.FirstText("status_code")) == "ERROR" {
		s.Status = &tracepb.Status{
			Code: tracepb.Status_STATUS_CODE_ERROR, Message: cmp.Or(f.FirstText("status_message"), status.FirstText("description")),
		}
	}
	for _, one := range out.Objects(it.Where+", event", jsonvalue.Elements(jsonvalue.Embedded(f["events"]))) {
		s.Events = append(s.Events, &tracepb.Span_Event{
			Name: one.FirstText("name"), TimeUnixNano: nanos(out, one, "timestamp"),
			Attributes: attributesOf(one.Object("attributes")),
		})
	}
	e.Resource.Attributes = attributesOf(f.Object("resource").Object("attributes"))
	return out.Emit([]records.Event{e})
}

var (
	// flattenedLists are the attributes that OpenInference flattens by index, and wholeAttributes those that hold JSON.
	flattenedLists  = regexp.MustCompile(`(_messages\.|documents\.|\.tool_calls\.|\.contents\.|llm\.tools\.|\.embeddings\.|gen_ai\.(prompt|completion)\.)$`)
	wholeAttributes = regexp.MustCompile(`(metadata|parameters|variables|json_schema|arguments|value|result)\.$`)
)

// flattenAttribute restores the dotted attributes that Phoenix has nested. prefix is empty or ends in a dot.
func flattenAttribute(to jsonvalue.Fields, prefix string, raw json.RawMessage) {
	const maxLevels = 16
	isList := prefix == "" || flattenedLists.MatchString(prefix)
	if isList && !strings.HasPrefix(prefix, "gen_ai.") {
		raw = jsonvalue.Embedded(raw) // a cell of a table
	}
	switch nested := strings.Count(prefix, ".") < maxLevels && len(prefix) < graph.MaxNameBytes; {
	case nested && raw[0] == '{' && !wholeAttributes.MatchString(prefix):
		for key, value := range rawjson.Members(raw) {
			flattenAttribute(to, prefix+key+".", value)
		}
	case nested && raw[0] == '[' && isList:
		for i, value := range jsonvalue.Elements(raw) {
			flattenAttribute(to, prefix+strconv.Itoa(i)+".", value)
		}
	default:
		to[strings.TrimSuffix(prefix, ".")] = raw
	}
}

func spanEvent(where, traceID, spanID, parentID string) records.Event {
	s := &tracepb.Span{TraceId: binaryID(traceID, 16), SpanId: binaryID(spanID, 8), ParentSpanId: binaryID(parentID, 8)}
	return records.Event{Where: where, Span: s, Resource: &resourcepb.Resource{}, Trace: hex.EncodeToString(s.TraceId)}
}

// binaryID decodes a hexadecimal id, and hashes any other.
func binaryID(text string, size int) []byte {
	id, err := hex.DecodeString(fmt.Sprintf("%0*s", 2*size, strings.ReplaceAll(strings.TrimPrefix(text, "0x"), "-", "")))
	if err != nil || len(id) != size {
		digest := sha256.Sum256([]byte(text))
		return digest[:size]
	}
	return id
}

// nanos returns a time in Unix nanoseconds, or 0.
func nanos(s *records.Builder, f jsonvalue.Fields, key string) uint64 {
	return uint64(max(0, s.Time(f, key).AsTime().UnixNano())) // #nosec G115 -- not negative
}

func attributesOf(f jsonvalue.Fields) (list []*commonpb.KeyValue) {
	for _, key := range f.Keys() {
		if f.Present(key) {
			list = append(list, &commonpb.KeyValue{Key: key, Value: attributeValue(f[key])})
		}
	}
	return list
}

// attributeValue converts a scalar or a list of strings. Any other value becomes JSON text.
func attributeValue(raw json.RawMessage) *commonpb.AnyValue {
	var texts []string
	if n, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
		return &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: n}}
	} else if n, err := strconv.ParseFloat(string(raw), 64); err == nil {
		return &commonpb.AnyValue{Value: &commonpb.AnyValue_DoubleValue{DoubleValue: n}}
	} else if raw[0] == 't' || raw[0] == 'f' {
		return &commonpb.AnyValue{Value: &commonpb.AnyValue_BoolValue{BoolValue: raw[0] == 't'}}
	} else if raw[0] != '[' || json.Unmarshal(raw, &texts) != nil {
		return &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: jsonvalue.Fields{"": raw}.Value("")}}
	}
	list := &commonpb.ArrayValue{}
	for _, text := range texts {
		list.Values = append(list.Values, attributeValue(jsonvalue.Quote(text)))
	}
	return &commonpb.AnyValue{Value: &commonpb.AnyValue_ArrayValue{ArrayValue: list}}
}

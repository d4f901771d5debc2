// Package legacy translates the events of Langfuse's ingestion API, and the rows of its exports, into OTLP spans.
//
// A span has the attributes that Langfuse's newer SDKs send, but only for the fields that its event sets. Package otlp
// recognizes it by [TimeKey] and merges it into the kept span, so events may arrive in any order. This package does no I/O.
package legacy

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

// The attributes of a partial span: the time of its event in Unix nanoseconds, and its ids, which need not be hex.
const (
	TimeKey   = "langfuse.event.time"
	TraceKey  = "langfuse.event.trace_id"
	SpanKey   = "langfuse.event.span_id"
	ParentKey = "langfuse.event.parent_span_id"
)

// The beginnings of the attributes of Langfuse's convention.
const (
	Observation = "langfuse.observation."
	Trace       = "langfuse.trace."
)

const (
	rootPrefix = stored.LangfuseRootPrefix
	maxIDBytes = graph.MaxNameBytes - len(rootPrefix)
)

// RootID returns the id of the span that stands for a trace itself. It is the parent of the observations without one.
func RootID(traceID string) string { return rootPrefix + traceID }

// An Event creates or updates a trace or an observation.
type Event struct {
	// Type is trace-create, generation-update and so on. The body of an observation-create has the type.
	Type string
	// Timestamp orders the events that set the same field. The zero time is before all others.
	Timestamp time.Time
	// Body is decoded JSON. Null and unknown members are ignored.
	Body map[string]any
	// Text, if not nil, is JSON that encloses the body as it was sent. It gives the order of schemas.
	Text []byte
}

var observationTypes = strings.Fields("span generation event agent tool chain retriever evaluator embedding guardrail")

// Span translates an event. The error names the member that is invalid.
func Span(e Event) (*tracepb.Span, error) {
	b := &builder{body: e.orderedBody(), span: &tracepb.Span{}}
	kind, verb, _ := strings.Cut(e.Type, "-")
	if kind == "observation" {
		kind = strings.ToLower(cmp.Or(b.text("type"), "span"))
	}
	isKnownVerb := verb == "create" || verb == "update"
	isKnownKind := kind == "trace" || slices.Contains(observationTypes, kind)
	switch {
	case !isKnownVerb || !isKnownKind:
		return nil, graph.Invalidf("type", "%.40q is not a supported type of event", kind+"-"+verb)
	case kind == "trace":
		b.trace(e.Timestamp)
	default:
		b.observation(kind)
	}
	at := nanoseconds(e.Timestamp)
	input := message.JSONText(b.body["input"])
	// JavaScript 3 dates an event when it has hashed its media, which may be after the update that follows it.
	if verb == "create" && strings.Contains(input, "@@@langfuseMedia:") {
		at = min(at, cmp.Or(b.span.StartTimeUnixNano, at))
	}
	order := int64(at) + 1 // #nosec G115 -- it came from an int64
	if verb == "update" {  // JavaScript's timestamps have only milliseconds
		order++
	} else if b.span.StartTimeUnixNano == 0 {
		b.span.StartTimeUnixNano = cmp.Or(b.span.EndTimeUnixNano, nanoseconds(e.Timestamp))
	}
	b.add(TimeKey, &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: order}})
	b.span.Name = b.text("name")
	b.set(Observation+"input", input)
	b.set(Observation+"output", b.body["output"])
	b.set("langfuse.environment", b.text("environment"))
	b.set("langfuse.version", b.text("version"))
	return b.span, b.err
}

// orderedBody returns the body with the schemas of a generation undecoded, in the order sent.
func (e Event) orderedBody() map[string]any {
	mayBeCall := strings.HasPrefix(e.Type, "generation") || e.Body["type"] == "GENERATION"
	if !mayBeCall || !bytes.Contains(e.Text, []byte(`"properties"`)) {
		return e.Body
	}
	body := maps.Clone(e.Body)
	for _, member := range []string{"input", "modelParameters"} {
		if list, isList := body[member].([]any); isList { // LangChain's handler appends the tools to the messages
			body[member] = json.RawMessage(message.OrderOf(list, string(e.Text)).Apply([]byte(message.JSONText(list))))
		}
		request, isObject := body[member].(map[string]any)
		if !isObject {
			continue
		}
		settings := maps.Clone(request)
		maps.DeleteFunc(settings, func(name string, v any) bool {
			return name == "messages" || !strings.Contains(message.JSONText(v), `"properties"`)
		})
		var ordered map[string]json.RawMessage
		order := message.OrderOf(settings, string(e.Text))
		_ = json.Unmarshal(order.Apply([]byte(message.JSONText(settings))), &ordered) // it is an encoded object
		request = maps.Clone(request)
		for name, value := range ordered {
			request[name] = value
		}
		body[member] = request
	}
	return body
}

// A builder builds the span of a body, and keeps the first error.
type builder struct {
	body map[string]any
	span *tracepb.Span
	err  error
}

func (b *builder) trace(sent time.Time) {
	id := b.id("id", true)
	b.identify(id, RootID(id))
	b.span.StartTimeUnixNano = cmp.Or(b.time("timestamp"), nanoseconds(sent))
	b.set(Observation+"type", "chain")
	b.set("session.id", b.text("sessionId"))
	b.set("user.id", b.text("userId"))
	b.set("langfuse.release", b.text("release"))
	b.set(Trace+"public", b.body["public"])
	if tags, isList := b.body["tags"].([]any); !isList || len(tags) > 0 {
		b.set(Trace+"tags", b.body["tags"])
	}
	b.metadata(Trace + "metadata")
}

func (b *builder) observation(kind string) {
	b.identify(b.id("traceId", true), b.id("id", true))
	b.set(ParentKey, b.id("parentObservationId", false))
	b.span.StartTimeUnixNano = b.time("startTime")
	b.span.EndTimeUnixNano = b.time("endTime")
	b.set(Observation+"type", kind)
	b.set(Observation+"level", b.text("level"))
	b.set(Observation+"status_message", b.text("statusMessage"))
	b.set(Observation+"model.name", cmp.Or(b.text("model"), b.text("providedModelName")))
	b.setObject(Observation+"model.parameters", b.object("modelParameters"))
	b.set(Observation+"prompt.name", b.text("promptName"))
	b.set(Observation+"prompt.version", b.text("promptVersion"))
	if at := b.time("completionStartTime"); at != 0 {
		b.set(Observation+"completion_start_time", time.Unix(0, int64(at)).UTC().Format(time.RFC3339Nano)) // #nosec G115 -- it was converted from UnixNano
	}
	b.usage()
	b.originalAttributes()
	b.metadata(Observation + "metadata")
}

// identify sets the ids. The OTLP ids are digests, which serve only to distinguish the spans of a request.
func (b *builder) identify(traceID, spanID string) {
	trace, span := sha256.Sum256([]byte(traceID)), sha256.Sum256([]byte(spanID))
	b.span.TraceId, b.span.SpanId = trace[:16], span[:8]
	b.set(TraceKey, traceID)
	b.set(SpanKey, spanID)
}

// usage sets the token counts and the cost. The older member `usage` has both, and may count in another unit.
func (b *builder) usage() {
	older, costs := b.object("usage"), map[string]any{}
	for name, title := range map[string]string{"input": "Input", "output": "Output", "total": "Total"} {
		for _, cost := range []any{b.body["calculated"+title+"Cost"], b.body[name+"Cost"], older[name+"Cost"]} {
			if cost != nil {
				costs[name] = cost
			}
		}
		delete(older, name+"Cost")
	}
	if unit, _ := older["unit"].(string); unit != "" && unit != "TOKENS" {
		b.setObject(Observation+"usage", older)
		older = nil
	}
	delete(older, "unit")
	b.setObject(Observation+"usage_details", b.object("usageDetails"), older)
	b.setObject(Observation+"cost_details", b.object("costDetails"), costs)
}

// metadata sets an attribute for each entry, so that updates merge. A string is quoted if it would read as other JSON.
func (b *builder) metadata(key string) {
	entries, isObject := b.body["metadata"].(map[string]any)
	if !isObject && b.body["metadata"] != nil {
		entries = map[string]any{"metadata": b.body["metadata"]}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		v := entries[name]
		if text, isText := v.(string); isText && (text == "" || json.Valid([]byte(text))) {
			quoted, _ := json.Marshal(text) // a string always encodes
			v = string(quoted)
		}
		b.set(key+"."+name, v)
	}
}

func (b *builder) add(key string, v *commonpb.AnyValue) {
	b.span.Attributes = append(b.span.Attributes, &commonpb.KeyValue{Key: key, Value: v})
}

// set adds an attribute as text, unless it is null or empty.
func (b *builder) set(key string, v any) {
	if text := message.JSONText(v); v != nil && text != "" {
		b.add(key, &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: text}})
	}
}

// setObject sets the first of some objects that has members.
func (b *builder) setObject(key string, objects ...map[string]any) {
	if i := slices.IndexFunc(objects, func(o map[string]any) bool { return len(o) > 0 }); i >= 0 {
		b.set(key, objects[i])
	}
}

func (b *builder) fail(member, format string, args ...any) {
	if b.err == nil {
		b.err = graph.Invalidf(member, format, args...)
	}
}

// object returns a copy of a member, without its nulls.
func (b *builder) object(member string) map[string]any {
	o, isObject := b.body[member].(map[string]any)
	if !isObject && b.body[member] != nil {
		b.fail(member, "must be an object")
	}
	o = maps.Clone(o)
	maps.DeleteFunc(o, func(_ string, v any) bool { return v == nil })
	return o
}

func (b *builder) text(member string) string {
	switch v := b.body[member].(type) {
	case nil:
	case map[string]any, []any:
		b.fail(member, "must be a string")
	default:
		return message.JSONText(v)
	}
	return ""
}

func (b *builder) id(member string, required bool) string {
	id := b.text(member)
	if id == "" && required || len(id) > maxIDBytes {
		b.fail(member, "is %d bytes, must be 1 to %d", len(id), maxIDBytes)
	}
	return id
}

func (b *builder) time(member string) uint64 {
	t, err := ParseTime(member, b.text(member))
	b.err = cmp.Or(b.err, err)
	return nanoseconds(t)
}

func nanoseconds(t time.Time) uint64 {
	if t.Unix() < 0 {
		return 0
	}
	return uint64(t.UnixNano()) // #nosec G115 -- it is not negative
}

// ParseTime reads a time in ISO 8601, which is in UTC if it has no zone. An empty text is the zero time.
func ParseTime(member, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	const lastYear = 2261 // of Unix nanoseconds
	if t, ok := timetext.ParseAbsolute(text, time.UTC); ok && t.Year() <= lastYear {
		return t, nil
	}
	return time.Time{}, graph.Invalidf(member, "%.40q is not a time such as 2026-01-31T09:00:00Z", text)
}

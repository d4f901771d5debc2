package traces

// This file recognizes the records of Langfuse and Phoenix whose members an SDK, a warehouse or a spreadsheet has renamed.

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// A spelling has the member names of a format by their [jsonvalue.PlainKey].
type spelling map[string]string

var (
	langfuseSpelling = spellingOf(`id traceId projectId sessionId userId parentObservationId observationId type name timestamp
		startTime endTime completionStartTime input output metadata tags environment release version level statusMessage
		model providedModelName modelParameters usage usageDetails costDetails promptTokens completionTokens totalTokens
		promptName promptVersion trace observations scores bookmarked public htmlPath dataType stringValue longStringValue`)
	phoenixSpelling = spellingOf(`name span_kind context context.trace_id context.span_id trace_id span_id parent_id
		parent_span_id start_time end_time status_code status_message events attributes`)
	observationTypes = strings.Fields("SPAN GENERATION EVENT AGENT TOOL CHAIN RETRIEVER EVALUATOR EMBEDDING GUARDRAIL")
)

func spellingOf(names string) spelling {
	s := spelling{}
	for name := range strings.FieldsSeq(names) {
		s[jsonvalue.PlainKey(name)] = name
	}
	return s
}

// apply returns a record with the format's own names. It copies the record only if a name changes.
func (s spelling) apply(f jsonvalue.Fields) jsonvalue.Fields {
	var others []string
	for key := range f {
		if name := s[jsonvalue.PlainKey(key)]; name != "" && f[name] == nil {
			others = append(others, key)
		}
	}
	if others == nil {
		return f
	}
	slices.Sort(others)
	renamed := f.Without(others...)
	for _, key := range others {
		renamed[s[jsonvalue.PlainKey(key)]] = f[key]
	}
	return renamed
}

// langfuseRecord respells a record if it has members that only Langfuse writes. An application's own log may have an id,
// a time, a session_id and a trace_id too.
func langfuseRecord(original jsonvalue.Fields) jsonvalue.Fields {
	f := langfuseSpelling.apply(original)
	isTrace := f.Present("htmlPath") || f.Present("bookmarked") && f.Present("public")
	first := langfuseSpelling.apply(jsonvalue.FirstFields(jsonvalue.Embedded(f["observations"])))
	if !isTrace && !isTypedObservation(f) && !isTypedObservation(first) {
		return original
	}
	return f.With("observations", jsonvalue.Embedded(f["observations"]))
}

func isTypedObservation(f jsonvalue.Fields) bool {
	isMessage := slices.ContainsFunc([]string{"role", "content", "text", "message", "messages"}, f.Present)
	return !isMessage && isObservation(f) && slices.Contains(observationTypes, strings.ToUpper(f.FirstText("type")))
}

// IsByColumn recognizes a data frame of spans that has an object for each column, which pandas writes by default.
func IsByColumn(f jsonvalue.Fields) bool {
	hasColumn := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return f.Object(name) != nil })
	}
	return hasColumn("start_time", "startTime") && hasColumn("trace_id", "traceId", "context.trace_id") ||
		hasColumn("html_path", "htmlPath")
}

// phoenixID returns the trace_id or span_id of a respelled span.
func phoenixID(f jsonvalue.Fields, key string) string {
	if context := phoenixSpelling.apply(f.EmbeddedObject("context")); context.Filled(key) {
		return context.Value(key)
	}
	return f.FirstValue("context."+key, key)
}

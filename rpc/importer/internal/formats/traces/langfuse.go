package traces

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// Langfuse reads the traces and observations of a Langfuse export as events of its ingestion API.
type Langfuse struct{ spanFormat }

// Claims reports whether the head begins an item of this format.
func (Langfuse) Claims(h input.Head) input.Claim {
	f := langfuseRecord(h.First().Fields)
	if isObservation(f) && f.FirstText("traceId") != "" {
		return input.ClaimPart
	}
	t := traceOf(f)
	isListed := func(o jsonvalue.Fields) bool { return isObservation(langfuseRecord(o)) }
	if t == nil || !conversation.AnyMessage(t.observations, isListed) &&
		(len(t.observations) > 0 || !t.Present("timestamp")) {
		return input.ClaimNone
	}
	if t.FirstText("sessionId") != "" { // the traces of a session are sent in the order of time
		return input.ClaimPart
	}
	return input.ClaimWhole
}

// A trace is a trace with its observations.
type trace struct {
	jsonvalue.Fields
	observations []json.RawMessage
	start        *timestamppb.Timestamp
}

// traceOf finds a trace and its observations, which may be nested in it or listed next to it.
func traceOf(f jsonvalue.Fields) *trace {
	if inner := langfuseSpelling.apply(f.Object("trace")); inner.FirstText("id") != "" && f.Present("observations") {
		return &trace{Fields: inner, observations: jsonvalue.Elements(f["observations"])}
	}
	if f.FirstText("id") == "" || !f.Present("timestamp") {
		return nil
	}
	if list := jsonvalue.Elements(f["observations"]); len(list) > 0 && list[0][0] != '"' {
		return &trace{Fields: f, observations: list}
	}
	// Trace lists have only the ids of observations, or omit them. A table has no member for an empty cell.
	_, exported := f["sessionId"]
	isTrace := exported || f.Present("projectId") || f.Present("bookmarked")
	hasContent := f.Present("input") || f.Present("output")
	if isTrace && hasContent || f.Present("observations") {
		return &trace{Fields: f}
	}
	return nil
}

func isObservation(f jsonvalue.Fields) bool {
	return f.FirstText("type") != "" && f.FirstText("id") != "" && f.Present("startTime")
}

// Read writes the records of the item to the builder.
func (Langfuse) Read(it *input.Item, out *records.Builder) error {
	list := it.List
	if list == nil {
		list = []json.RawMessage{it.Raw}
	}
	return readTraces(list, out)
}

// readTraces reads traces, and observations that are listed apart from theirs.
func readTraces(list []json.RawMessage, out *records.Builder) error {
	var traces []*trace
	byID := map[string]*trace{}
	for _, raw := range list {
		f, _ := jsonvalue.ParseFields(raw)
		f = langfuseRecord(f)
		if strings.HasPrefix(f.FirstText("observations"), "[{") {
			out.Problem(fmt.Sprintf("trace %q", records.CutLong(f.FirstText("id"))), "its observations are not JSON; export it as JSON")
			continue
		}
		next := traceOf(f)
		if next == nil || f.Present("traceId") {
			fields := f.Only("sessionId", "projectId", "userId").With("id", f["traceId"]).With("timestamp", f["startTime"])
			next = &trace{Fields: fields, observations: []json.RawMessage{raw}}
		}
		next.start = out.Time(next.Fields, "timestamp")
		known := byID[next.FirstText("id")]
		if known == nil {
			byID[next.FirstText("id")] = next
			traces = append(traces, next)
			continue
		}
		for key, raw := range next.Fields {
			isEarlierStart := key == "timestamp" && next.start != nil && records.CompareTimes(next.start, known.start) < 0
			if !known.Filled(key) || isEarlierStart {
				known.Fields[key] = raw
			}
		}
		known.observations = append(known.observations, next.observations...)
		known.start = out.Time(known.Fields, "timestamp")
	}
	slices.SortStableFunc(traces, func(a, b *trace) int { return records.CompareTimes(a.start, b.start) })
	for _, t := range traces {
		if err := out.Emit(t.events(out)); err != nil {
			return err
		}
	}
	return nil
}

// events translates a trace. If the file has only its input and output, those become a model call.
func (t *trace) events(out *records.Builder) (events []records.Event) {
	id, earlier := t.FirstText("id"), []string{t.earlierSession(out)}
	name := fmt.Sprintf("trace %q", records.CutLong(id))
	add := func(kind string, body jsonvalue.Fields, e records.Event) {
		body = body.With("traceId", t.Fields["id"])
		event := legacy.Event{Type: kind, Body: eventBody(out, body)}
		event.Text = slices.Concat([]byte("["), body.Only("input", "modelParameters").Encode(), []byte("]"))
		span, err := legacy.Span(event)
		if err != nil {
			out.Problem(e.Where, "%v", err)
			return
		}
		e.Span = span
		e.Trace = id
		e.Mark = body.FirstText("id")
		e.Earlier = earlier
		events = append(events, e)
	}
	add("trace-create", t.Without("observations", "scores"), records.Event{Where: name, Scores: t.scores(out, name)})
	summary := t.With("startTime", t.Fields["timestamp"])
	for where, o := range out.Objects(name+", observation", t.observations) {
		o = langfuseRecord(o)
		if o.FirstText("type") == "" {
			out.Problem(where, "is no observation: it has no type")
			continue
		}
		kind := strings.ToUpper(o.FirstText("type"))
		isRootChain := kind == "CHAIN" && !o.Filled("parentObservationId")
		isSummary := len(t.observations) == 1 && out.FormatName == langSmithName && isRootChain
		summary = nil
		if isSummary { // a list of root runs
			summary = o
		}
		add("observation-create", o, records.Event{Where: where, Observation: !isSummary})
	}
	if summary.Filled("input") || summary.Filled("output") {
		call := summary.Only("name", "startTime", "endTime", "usage", "level", "statusMessage").With("id",
			jsonvalue.Quote("summary"))
		call["input"] = summaryOf(summary["input"], false)
		call["output"] = summaryOf(summary["output"], true)
		add("generation-create", call, records.Event{Where: name, Placeholder: true})
	}
	return events
}

// summaryOf returns the messages in the input or output of a trace, or else its text. An output may repeat the input, so
// only its last message counts.
func summaryOf(raw json.RawMessage, isOutput bool) json.RawMessage {
	raw = unquoted(raw)
	f, _ := jsonvalue.ParseFields(jsonvalue.Embedded(raw))
	list := slices.Concat(jsonvalue.Elements(jsonvalue.Embedded(raw)), jsonvalue.Elements(f["messages"]))
	switch {
	case conversation.MessagesIn(list) != nil && isOutput:
		return list[len(list)-1]
	case conversation.MessagesIn(list) != nil || conversation.IsMessage(f) || conversation.IsBodyObject(f):
		return raw
	}
	return jsonvalue.Quote(textOf(raw))
}

// earlierSession returns the id that earlier releases gave to the session of a trace.
func (t *trace) earlierSession(out *records.Builder) string {
	identity := []string{"key", t.FirstText("projectId"), t.FirstText("sessionId")}
	if identity[2] == "" && out.FormatName == langSmithName {
		identity = []string{"key", "trace", t.FirstText("id")}
	} else if identity[2] == "" && out.Err == nil {
		identity, _, out.Err = out.Identities.Next(out.Mapping, t.Only("id", "projectId", "name", "timestamp").Encode())
	}
	return records.DeriveID(out.Mapping, "session", identity...)
}

// eventBody decodes a row of an export, which has objects as JSON text and times in any form.
func eventBody(s *records.Builder, row jsonvalue.Fields) (body map[string]any) {
	for key, raw := range row {
		switch key {
		case "input", "output":
			row[key] = unquoted(raw)
		case "metadata", "tags", "modelParameters", "usage", "usageDetails", "costDetails":
			row[key] = jsonvalue.Embedded(raw)
		case "timestamp", "startTime", "endTime", "completionStartTime":
			if at := s.Time(row, key); at != nil {
				row[key] = jsonvalue.Quote(at.AsTime().Format(time.RFC3339Nano))
			} else {
				delete(row, key)
			}
		}
		if !row.Filled(key) && key != "input" && key != "output" {
			delete(row, key)
		}
	}
	if !row.Filled("usage") {
		row["usage"] = row.Only(records.BaseCounts()...).Encode()
	}
	d := json.NewDecoder(bytes.NewReader(row.Encode()))
	d.UseNumber()
	_ = d.Decode(&body) // the members are valid JSON
	return body
}

// unquoted decodes a string that was encoded as JSON twice, as the cells of an exported table are.
func unquoted(raw json.RawMessage) json.RawMessage {
	if text, _ := rawjson.String(raw); len(text) > 1 && text[0] == '"' && json.Valid([]byte(text)) {
		return json.RawMessage(strings.TrimSpace(text))
	}
	return raw
}

// textOf returns the one text in a value, such as the only argument of a traced function; else the value as JSON.
func textOf(raw json.RawMessage) string {
	for inner, depth := jsonvalue.Embedded(raw), 0; depth < conversation.MaxEnvelopes; depth++ {
		if text, ok := rawjson.String(inner); ok {
			return text
		}
		values := jsonvalue.Elements(inner)
		f, _ := jsonvalue.ParseFields(inner)
		for key, value := range f {
			if f.Filled(key) {
				values = append(values, value)
			}
		}
		if len(values) != 1 {
			break
		}
		inner = values[0]
	}
	return jsonvalue.Fields{"": raw}.Value("")
}

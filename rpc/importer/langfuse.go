package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// langfuse reads the traces and observations of a Langfuse export as events of its ingestion API.
type langfuse struct{ spanFormat }

func (langfuse) claims(h head) claim {
	f := h.first().fields
	if isObservation(f) && f.firstText("traceId") != "" {
		return claimPart
	}
	t := traceOf(f)
	if t == nil || !anyMessage(t.observations, isObservation) && (len(t.observations) > 0 || !t.present("timestamp")) {
		return claimNone
	}
	if t.firstText("sessionId") != "" { // the traces of a session are sent in the order of time
		return claimPart
	}
	return claimWhole
}

// A trace is a trace with its observations.
type trace struct {
	fields
	observations []json.RawMessage
	start        *timestamppb.Timestamp
}

// traceOf finds a trace and its observations, beside it or in it.
func traceOf(f fields) *trace {
	if inner := f.object("trace"); inner.firstText("id") != "" && f.present("observations") {
		return &trace{fields: inner, observations: elements(f["observations"])}
	}
	if f.firstText("id") == "" || !f.present("timestamp") {
		return nil
	}
	if list := elements(f["observations"]); len(list) > 0 && list[0][0] != '"' {
		return &trace{fields: f, observations: list}
	}
	// Lists of traces name their observations or say nothing of them. A table has no member for an empty cell.
	_, exported := f["sessionId"]
	if (exported || f.present("projectId") || f.present("bookmarked")) && (f.present("input") || f.present("output")) || f.present("observations") {
		return &trace{fields: f}
	}
	return nil
}

func isObservation(f fields) bool {
	return f.firstText("type") != "" && f.firstText("id") != "" && f.present("startTime")
}

func (langfuse) read(it *item, out *scribe) error {
	list := it.list
	if list == nil {
		list = []json.RawMessage{it.raw}
	}
	return readTraces(list, out)
}

// readTraces reads traces, and observations that are listed apart from theirs.
func readTraces(list []json.RawMessage, out *scribe) error {
	var traces []*trace
	byID := map[string]*trace{}
	for _, raw := range list {
		f, _ := parseFields(raw)
		next := traceOf(f)
		if next == nil || f.present("traceId") {
			next = &trace{fields: f.only("sessionId", "projectId", "userId").with("id", f["traceId"]).with("timestamp", f["startTime"]), observations: []json.RawMessage{raw}}
		}
		next.start = out.time(next.fields, "timestamp")
		known := byID[next.firstText("id")]
		if known == nil {
			byID[next.firstText("id")], traces = next, append(traces, next)
			continue
		}
		for key, raw := range next.fields {
			if !known.filled(key) || key == "timestamp" && next.start != nil && compareTimes(next.start, known.start) < 0 {
				known.fields[key] = raw
			}
		}
		known.observations, known.start = append(known.observations, next.observations...), out.time(known.fields, "timestamp")
	}
	slices.SortStableFunc(traces, func(a, b *trace) int { return compareTimes(a.start, b.start) })
	for _, t := range traces {
		if err := out.emit(t.events(out)); err != nil {
			return err
		}
	}
	return nil
}

// events translates a trace. If the file has only its input and output, those become a model call.
func (t *trace) events(out *scribe) (events []event) {
	id, earlier := t.firstText("id"), []string{t.earlierSession(out)}
	name := fmt.Sprintf("trace %q", cutLong(id))
	add := func(kind string, body fields, e event) {
		span, err := legacy.Span(legacy.Event{Type: kind, Body: eventBody(out, body.with("traceId", t.fields["id"]))})
		if err != nil {
			out.problem(e.where, "%v", err)
			return
		}
		e.span, e.trace, e.mark, e.earlier = span, id, body.firstText("id"), earlier
		events = append(events, e)
	}
	add("trace-create", t.without("observations", "scores"), event{where: name, scores: t.scores(out, name)})
	summary := t.with("startTime", t.fields["timestamp"])
	for where, o := range out.objects(name+", observation", t.observations) {
		if o.firstText("type") == "" {
			out.problem(where, "is no observation: it has no type")
			continue
		}
		kind := strings.ToUpper(o.firstText("type"))
		isSummary := len(t.observations) == 1 && out.formatName == langSmithName && kind == "CHAIN" && !o.filled("parentObservationId")
		summary = nil
		if isSummary { // a list of root runs
			summary = o
		}
		add("observation-create", o, event{where: where, observation: !isSummary})
	}
	if summary.filled("input") || summary.filled("output") {
		call := summary.only("name", "startTime", "endTime", "usage", "level", "statusMessage").with("id", quote("summary"))
		call["input"], call["output"] = summaryOf(summary["input"], false), summaryOf(summary["output"], true)
		add("generation-create", call, event{where: name, placeholder: true})
	}
	return events
}

// summaryOf returns the messages in the input or output of a trace, or else its text. An output may repeat the input, so
// only its last message counts.
func summaryOf(raw json.RawMessage, isOutput bool) json.RawMessage {
	raw = unquoted(raw)
	f, _ := parseFields(embedded(raw))
	list := slices.Concat(elements(embedded(raw)), elements(f["messages"]))
	switch {
	case messagesIn(list) != nil && isOutput:
		return list[len(list)-1]
	case messagesIn(list) != nil || isMessage(f) || isBodyObject(f):
		return raw
	}
	return quote(textOf(raw))
}

// earlierSession returns the id that earlier releases gave to the session of a trace.
func (t *trace) earlierSession(out *scribe) string {
	identity := []string{"key", t.firstText("projectId"), t.firstText("sessionId")}
	if identity[2] == "" && out.formatName == langSmithName {
		identity = []string{"key", "trace", t.firstText("id")}
	} else if identity[2] == "" && out.err == nil {
		identity, _, out.err = out.identities.next(out.mapping, t.only("id", "projectId", "name", "timestamp").encode())
	}
	return derive(out.mapping, "session", identity...)
}

// eventBody decodes a row of an export, which has objects as JSON text and times in any form.
func eventBody(s *scribe, row fields) (body map[string]any) {
	for key, raw := range row {
		switch key {
		case "input", "output":
			row[key] = unquoted(raw)
		case "metadata", "tags", "modelParameters", "usage", "usageDetails", "costDetails":
			row[key] = embedded(raw)
		case "timestamp", "startTime", "endTime", "completionStartTime":
			if at := s.time(row, key); at != nil {
				row[key] = quote(at.AsTime().Format(time.RFC3339Nano))
			} else {
				delete(row, key)
			}
		}
		if !row.filled(key) && key != "input" && key != "output" {
			delete(row, key)
		}
	}
	if !row.filled("usage") {
		row["usage"] = row.only(baseCounts()...).encode()
	}
	d := json.NewDecoder(bytes.NewReader(row.encode()))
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
	for inner, depth := embedded(raw), 0; depth < maxEnvelopes; depth++ {
		if text, ok := rawjson.String(inner); ok {
			return text
		}
		values := elements(inner)
		f, _ := parseFields(inner)
		for key, value := range f {
			if f.filled(key) {
				values = append(values, value)
			}
		}
		if len(values) != 1 {
			break
		}
		inner = values[0]
	}
	return fields{"": raw}.value("")
}

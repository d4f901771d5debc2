package conversation

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// This file reads a model's output from the envelopes in which logs wrap it.

var (
	// bodyKeys are the members under which a log or an SDK keeps a response body or its message.
	bodyKeys = []string{"body", "json", "data", "response", "result", "output", "outputBodyJson", "message", "messages", "chunks", "events"}
	textKeys = []string{"content", "text", "response", "completion", "output_text", "generated_text", "generation", "outputText", "output", "answer", "body", "result"}
)

// IsBody recognizes a response body, an error body, a stream, or a model's messages.
func IsBody(raw json.RawMessage, depth int) bool {
	if len(raw) == 0 || depth > MaxEnvelopes {
		return false
	}
	if raw[0] == '[' {
		return MessagesIn(jsonvalue.Elements(raw)) != nil || streamOf(raw) != nil
	}
	f, _ := jsonvalue.ParseFields(raw)
	switch {
	case f == nil:
		return false
	case IsBodyObject(f), IsMessage(Unwrapped(f)), f.Object("error") != nil, f.Object("content").Present("parts"):
		return true
	}
	return slices.ContainsFunc(bodyKeys, func(key string) bool { return IsBody(jsonvalue.Embedded(f[key]), depth+1) })
}

// streamOf assembles a streamed response from a list of events, server-sent events or JSON lines. It is nil for anything else.
func streamOf(raw json.RawMessage) *message.Response {
	var events []any
	add := func(text string) {
		for line := range strings.Lines(text) {
			if event, ok := jsonvalue.InText(strings.TrimPrefix(line, "data:")); ok {
				events = append(events, event)
			}
		}
	}
	if text, ok := rawjson.String(raw); ok {
		// Prose that quotes a stream is not one.
		if start := strings.TrimSpace(text); !slices.ContainsFunc([]string{"data:", "event:", "id:", ":", "{"}, func(p string) bool { return strings.HasPrefix(start, p) }) {
			return nil
		}
		add(text)
	}
	for element := range rawjson.Elements(raw) {
		if text, ok := rawjson.String(element); ok {
			add(text)
		} else {
			events = append(events, element)
		}
	}
	r, ok := message.Assemble(events)
	if !ok {
		return nil
	}
	if len(r.Messages) == 1 && bytes.Contains(raw, []byte("compaction")) {
		r.Messages[0].AddCompactions(events)
	}
	return &r
}

// readAnswer reads the messages of an answer. It returns nil for an object or a list of no known shape.
func readAnswer(s *records.Builder, raw json.RawMessage, where string, depth int) []*Message {
	if len(raw) == 0 || string(raw) == "null" || depth > MaxEnvelopes {
		return nil
	}
	if inner := jsonvalue.Embedded(raw); raw[0] == '"' && IsBody(inner, depth) && !isModelJSON(inner) {
		raw = inner
	}
	if raw[0] == '{' {
		f, _ := jsonvalue.ParseFields(raw)
		return readBody(s, f, where, depth)
	}
	if r := streamOf(raw); r != nil {
		list := fromParsed(where, r.Messages)
		if len(list) > 0 && r.ID != "" {
			list[0].custom = append(list[0].custom, records.Entry("response_id", r.ID))
		}
		usage := records.UsageFrom(r.Usage)
		usage.HourWrites = r.HourWrites
		usage.NoLongWrites = r.NoLongWrites
		usage.Tier = r.ServiceTier
		usage.Steps = r.Steps
		usage.WebSearches = r.WebSearches
		usage.ToolInput = r.ToolInput
		usage.Media = r.Media
		return withDetails(list, Details{Model: r.Model, Usage: usage, failure: r.Error,
			Time: s.Time(jsonvalue.FirstFields(raw), "created", "created_at")}, where)
	}
	if raw[0] != '[' {
		return []*Message{NewMessage(where, message.Assistant, jsonvalue.Fields{"": raw}.Value(""))}
	}
	var list []*Message
	for _, f := range MessagesIn(jsonvalue.Elements(raw)) {
		list = append(list, ReadMessage(s, f, where, message.Assistant))
	}
	if list != nil {
		return MergeItems(list)
	}
	if jsonvalue.FirstFields(raw).Present("type") && !jsonvalue.FirstFields(raw).Present("message") { // the blocks of one message
		return []*Message{ReadMessage(s, jsonvalue.Fields{"content": raw}, where, message.Assistant)}
	}
	for element := range rawjson.Elements(raw) { // alternatives
		one := readAnswer(s, element, where, depth+1)
		if one == nil {
			return nil
		}
		list = append(list, one...)
	}
	return list
}

// isModelJSON reports whether JSON in an answer's text is more likely what the model wrote than a provider's message.
func isModelJSON(raw json.RawMessage) bool {
	f, _ := jsonvalue.ParseFields(raw)
	role, _, name := speakerOf(f)
	return name != "" && role != message.Assistant && role != message.Tool
}

// readBody reads an answer that is an object.
func readBody(s *records.Builder, f jsonvalue.Fields, where string, depth int) []*Message {
	if jsonvalue.FirstFields(f["answer_details"]).Present("next") {
		return toolEvalSteps(s, f, where)
	}
	if m := Unwrapped(f); IsMessage(m) && !IsBodyObject(f) && !hasUnknownEnvelope(f) {
		return []*Message{ReadMessage(s, m.Without("index"), where, message.Assistant)}
	}
	d := detailsIn(f)
	d.Time = s.Time(f, "created", "created_at", "createTime", "create_time", "timestamp")
	d.failure = ErrorIn(f)
	d.finish = cmp.Or(d.finish, f.Object("incomplete_details").FirstText("reason"))
	var list []*Message
	for _, choice := range slices.Concat(jsonvalue.Elements(f["choices"]), jsonvalue.Elements(f["candidates"]), jsonvalue.Elements(f["generations"])) {
		list = append(list, readAnswer(s, choice, where, depth+1)...)
	}
	for _, m := range list {
		if id := f.FirstText("responseId", "id"); id != "" {
			m.custom = append(m.custom, records.Entry("response_id", id))
		}
		if f.Present("candidates") {
			m.custom = append(m.custom, records.Entry("provider", "google"))
		}
	}
	if content := f.Object("content"); list == nil && (content.Present("parts") || content.Present("role")) {
		list = []*Message{ReadMessage(s, content, where, message.Assistant)}
	}
	for _, key := range bodyKeys {
		if list == nil && holdsAnswer(f, key, depth+1) {
			list = readAnswer(s, f[key], where, depth+1)
		}
	}
	if id := f.FirstText("id"); len(list) > 0 && id != "" && f.FirstText("object") == "response" {
		list[0].custom = append(list[0].custom, records.Entry("response_id", id))
	}
	if list == nil && (f.Filled("tool_calls") || jsonvalue.FirstFields(f["content"]) != nil) {
		list = []*Message{ReadMessage(s, f, where, message.Assistant)}
	}
	// A text under a usual name is the answer if the object has nothing else, or is recognizably a provider's.
	if text := f.FirstText(textKeys...); list == nil && text != "" {
		hasDetails := d.Model != "" || d.finish != "" || d.Usage.Stated()
		hasProviderKey := slices.ContainsFunc([]string{"status", "status_code", "index", "type", "done", "id"}, f.Present)
		if len(f) == 1 || hasDetails || hasProviderKey {
			list = []*Message{NewMessage(where, message.Assistant, text)}
		}
	}
	if status := cmp.Or(f.Whole("status_code"), f.Whole("status")); status >= 400 &&
		(len(list) == 0 || list[0].failure == "") {
		list = nil
		d.failure = cmp.Or(d.failure, f.FirstValue("body", "message", "detail", "text"),
			"HTTP status "+strconv.FormatInt(status, 10))
	}
	if list == nil && d.failure == "" && d.finish == "" {
		return nil
	}
	return withDetails(list, d, where)
}

// hasUnknownEnvelope reports whether f has its message in a member that is not a known wrapper.
func hasUnknownEnvelope(f jsonvalue.Fields) bool {
	key := EnvelopeKey(f)
	return key != "" && !slices.Contains(wrapperKeys, key)
}

// holdsAnswer reports whether a member is a response body, another object or a stream.
func holdsAnswer(f jsonvalue.Fields, key string, depth int) bool {
	if IsBody(jsonvalue.Embedded(f[key]), depth) || f.Object(key) != nil {
		return true
	}
	return f.Filled(key) && streamOf(f[key]) != nil
}

// withDetails adds the details of a call to its messages. Only the model's first message gets the tokens, the latency
// and the cost, so that they count once.
func withDetails(list []*Message, d Details, where string) []*Message {
	if len(list) == 0 {
		list = []*Message{NewMessage(where, message.Assistant, "")}
	}
	if slices.ContainsFunc(list, func(m *Message) bool { return m.Usage.Stated() }) {
		d.Usage = records.Usage{}
	}
	for _, m := range list {
		if m.Role == message.Assistant || m.isItem {
			m.fill(d)
			d.Usage = records.Usage{}
			d.latencyMs = 0
			d.cost = nil
		}
	}
	return list
}

// MergeItems joins the items of one reply, and drops what is left of an item that was only a result.
func MergeItems(list []*Message) []*Message {
	merged := list[:0]
	for _, m := range list {
		m.Parsed = slices.DeleteFunc(m.Parsed, func(p message.Message) bool { return p.Role == "" })
		if n := len(merged); n == 0 || !merged[n-1].absorb(m) {
			merged = append(merged, m)
		}
	}
	return merged
}

// absorb merges the next message into m if both are parts of one reply, and reports whether it did.
func (m *Message) absorb(next *Message) bool {
	joinable := m.isItem || next.isItem && len(m.Parsed) == 1
	if !joinable || len(m.Parsed) == 0 || len(next.Parsed) == 0 {
		return false
	}
	otherBranch := next.parent != "" && !slices.Contains(m.ids, next.parent)
	if m.Usage.Stated() || otherBranch {
		return false
	}
	joined := message.Merge([]message.Message{m.Parsed[0], next.Parsed[0]})
	if len(joined) != 1 || m.Parsed[0].Has(message.Text) && next.Parsed[0].Has(message.Text) {
		return false
	}
	m.Parsed = slices.Concat(joined, m.Parsed[1:], next.Parsed[1:])
	m.ids = append(m.ids, next.ids...)
	m.isItem = m.isItem && next.isItem
	m.custom = append(m.custom, next.custom...)
	m.faults = append(m.faults, next.faults...)
	m.agent = cmp.Or(m.agent, next.agent)
	if !next.isItem {
		m.rest = next.rest
	}
	m.fill(next.Details)
	return true
}

package otlp

// This file reads a model span without the turns that an earlier span had too. Libraries send the conversation up to three
// times in one span, so a turn is known only if all its copies are. The readers of this package see a shorter span, and
// their result counts only if it is plain: without a warning, and with every text of the turns in the call.

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// flattenedPrefixes begin the attributes that hold a flattened input.
var flattenedPrefixes = []string{"llm.input_messages.", "gen_ai.prompt."}

// A textCopy is the input as JSON text in one attribute.
type textCopy struct {
	key string
	*message.Split
}

// A flattenedCopy is the input in the attributes that begin with a prefix.
type flattenedCopy struct {
	prefix string
	// hashes and roles are by the index of the message. instructions counts the system messages with which they begin.
	hashes       []request.Hash
	roles        []string
	instructions int
}

// A resentSpan is a span and what the cache knows of it.
type resentSpan struct {
	raw       *tracepb.Span
	texts     []textCopy
	flattened *flattenedCopy
	// body is the one of texts that is the raw request. Its Split is nil if there is none.
	body textCopy
	// comparable is false if the input is also in a form whose turns cannot be distinguished, or if its copies differ in length.
	comparable bool
	// definitions is the hash of the tool definitions outside the body.
	definitions request.Hash

	history *request.History
	// tools are those of the body, or nil.
	tools *request.Tools
}

// readSpan translates a span, and skips what is known of it.
func (r *Request) readSpan(raw *tracepb.Span, resource object) reading {
	v := r.recognize(raw)
	if v == nil {
		return r.read(raw, resource)
	}
	var got reading
	shortened := v.history.Known > 0 || v.skipsTools()
	if shortened {
		got = r.read(v.shorter(), resource)
	}
	if !shortened || !v.isPlain(got) || !v.history.Fits(got.call.Input) {
		v.history.Forget()
		got = r.read(raw, resource)
	}
	if got.call == nil {
		return got
	}
	plain := v.isPlain(got)
	hasNewTools := v.tools != nil && !v.tools.Known && got.span.toolTexts != nil
	if plain && hasNewTools && got.span.unread.object(v.body.key)["tools"] == nil {
		v.tools.Learn()
	}
	whole := sync.OnceValues(func() (*request.Call, error) { return r.read(raw, resource).call, nil })
	v.history.Complete(got.call, request.Reading{Split: v.body.Split, Tools: v.tools, Plain: plain, Whole: whole})
	return got
}

// recognize returns nil for a span that has no list of messages.
func (r *Request) recognize(raw *tracepb.Span) *resentSpan {
	if r.recognizer == nil {
		return nil
	}
	hasAttributes := func(e *tracepb.Span_Event) bool { return len(e.GetAttributes()) > 0 }
	v := &resentSpan{raw: raw, comparable: !slices.ContainsFunc(raw.GetEvents(), hasAttributes)}
	for _, kv := range raw.GetAttributes() {
		v.add(kv)
	}
	if v.texts == nil && v.flattened == nil {
		return nil
	}
	turns, form := v.turns()
	v.history = r.recognizer.History(form, turns)
	if !v.comparable {
		v.history.Forget()
	}
	if v.body.Split != nil && v.body.Member("tools") != nil {
		tools := v.body.Member("tools")
		v.tools = r.recognizer.Tools(request.HashOfText("span").Then(v.definitions).Then(request.HashOf(tools)), tools)
	}
	return v
}

// add adds an attribute if it holds the input or tool definitions.
func (v *resentSpan) add(kv *commonpb.KeyValue) {
	key := kv.GetKey()
	text := kv.GetValue().GetStringValue()
	if prefix, index, field := flattenedKey(key); prefix != "" {
		v.addFlattened(prefix, index, field, kv.GetValue())
		return
	}
	switch isBody := slices.Contains(keysOf[rawRequest], key); {
	case isBody, slices.Contains(keysOf[messageList], key):
		text := textCopy{key, message.SplitRequest([]byte(text))}
		isSecond := slices.ContainsFunc(v.texts, func(other textCopy) bool { return other.key == key }) || isBody && v.body.Split != nil
		hasExpectedForm := text.Split != nil && (isBody || text.List == "")
		if !hasExpectedForm || isSecond {
			v.comparable = false
			return
		}
		v.texts = append(v.texts, text)
		if isBody {
			v.body = text
		}
	case strings.HasPrefix(key, "llm.tools."), slices.Contains(keysOf[toolList], key):
		v.definitions = v.definitions.ThenAttribute(key, text)
	}
}

// flattenedKey splits the key of a flattened input message. prefix is empty for any other key, and index -1 if it is not a number.
func flattenedKey(key string) (prefix string, index int, field string) {
	for _, prefix := range flattenedPrefixes {
		rest, ok := strings.CutPrefix(key, prefix)
		if !ok || !startsWithDigit(rest) {
			continue
		}
		number, field, _ := strings.Cut(rest, ".")
		index, err := strconv.Atoi(number)
		if err != nil || len(number) > 1 && number[0] == '0' {
			index = -1
		}
		return prefix, index, field
	}
	return "", 0, ""
}

func (v *resentSpan) addFlattened(prefix string, index int, field string, value *commonpb.AnyValue) {
	if v.flattened == nil {
		v.flattened = &flattenedCopy{prefix: prefix}
	}
	f := v.flattened
	text, isText := value.GetValue().(*commonpb.AnyValue_StringValue)
	inRange := index >= 0 && index < len(v.raw.Attributes)
	if !isText || prefix != f.prefix || !inRange {
		v.comparable = false
		return
	}
	for len(f.hashes) <= index {
		f.hashes = append(f.hashes, request.Hash{})
		f.roles = append(f.roles, "")
	}
	f.hashes[index] = f.hashes[index].ThenAttribute(field, text.StringValue)
	if field == "message.role" || field == "role" {
		f.roles[index] = text.StringValue
	}
}

// turns returns a hash of all copies of each turn, and a name for the set of copies. If there is a body, it has one hash
// for each of its turns.
func (v *resentSpan) turns() (turns []request.Hash, form string) {
	var copies [][]request.Hash
	for _, text := range v.texts {
		hashes := make([]request.Hash, len(text.Turns))
		for i, turn := range text.Turns {
			hashes[i] = request.HashOf(turn)
		}
		if text == v.body {
			copies = slices.Insert(copies, 0, hashes)
		} else {
			copies = append(copies, hashes)
		}
		form += text.key + " " + text.List + " "
	}
	if f := v.flattened; f != nil {
		for f.instructions < len(f.roles) && message.NamesInstruction(f.roles[f.instructions], "") {
			f.instructions++
		}
		v.comparable = v.comparable && !slices.Contains(f.hashes, request.Hash{})
		copies = append(copies, f.hashes[f.instructions:])
		form += f.prefix
	}
	turns = copies[0]
	for _, other := range copies[1:] {
		v.comparable = v.comparable && len(other) == len(turns)
		for i := range min(len(turns), len(other)) {
			turns[i] = turns[i].Then(other[i])
		}
	}
	return turns, form
}

// skipsTools reports whether the body's tool definitions are known to repeat those outside it.
func (v *resentSpan) skipsTools() bool { return v.comparable && v.tools != nil && v.tools.Known }

// shorter returns the span without what is known of it.
func (v *resentSpan) shorter() *tracepb.Span {
	raw := v.raw
	known := v.history.Known
	var attributes []*commonpb.KeyValue
	for _, kv := range raw.Attributes {
		if prefix, index, _ := flattenedKey(kv.GetKey()); prefix != "" {
			if turn := index - v.flattened.instructions; turn < 0 || turn >= known {
				attributes = append(attributes, kv)
			}
			continue
		}
		for _, text := range v.texts {
			if text.key == kv.GetKey() {
				rest := string(text.Without(known, text == v.body && v.skipsTools()))
				kv = &commonpb.KeyValue{Key: text.key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: rest}}}
			}
		}
		attributes = append(attributes, kv)
	}
	return &tracepb.Span{
		TraceId: raw.TraceId, SpanId: raw.SpanId, TraceState: raw.TraceState, ParentSpanId: raw.ParentSpanId, Flags: raw.Flags,
		Name: raw.Name, Kind: raw.Kind, StartTimeUnixNano: raw.StartTimeUnixNano, EndTimeUnixNano: raw.EndTimeUnixNano,
		Attributes: attributes, Events: raw.Events, Links: raw.Links, Status: raw.Status,
		DroppedAttributesCount: raw.DroppedAttributesCount, DroppedEventsCount: raw.DroppedEventsCount, DroppedLinksCount: raw.DroppedLinksCount,
	}
}

// isPlain reports whether a reading of the span is a call that holds its turns whole, each read without regard to the others.
func (v *resentSpan) isPlain(got reading) bool {
	s := got.span
	if !v.comparable || got.call == nil {
		return false
	}
	if len(s.warnings) > 0 || s.incomplete || s.unaligned {
		return false
	}
	for _, text := range v.texts {
		rest := s.unread[text.key]
		if rest == nil {
			continue
		}
		if text.List == "" || asObject(rest) == nil || asObject(rest)[text.List] != nil {
			return false
		}
	}
	return v.flattened == nil || len(s.unread.indexed(v.flattened.prefix)) == 0
}

package otlp

// This file reads a model span without the turns that an earlier span had too. Libraries send the conversation up to three
// times in one span, so a turn is known only if all its copies are. The readers of this package see a shorter span, and
// their result counts only if it is plain: each turn is read without regard to the others, and the call has all its texts.
// A warning does not matter, because the shorter span yields it too.

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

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

// A resentSpan is a span with its state from the cache.
type resentSpan struct {
	raw       *tracepb.Span
	texts     []textCopy
	flattened *flattenedCopy
	// body is the one of texts that is the raw request. Its Split is nil if there is none.
	body textCopy
	// opaqueBody is a raw request that is cut off or hidden. No turn is read from it.
	opaqueBody string
	// remnants is true if the SDK dropped attributes, and the input is read from one of texts. Any flattened messages are then
	// no copy of it.
	remnants bool
	// comparable is false if the input is also in a form whose turns cannot be distinguished, or if its copies differ in length.
	comparable bool
	// definitions is the hash of the tool definitions outside the body.
	definitions request.Hash

	history *request.History
	// tools are those of the body, or nil.
	tools *request.Tools
}

// skippedTurns summarizes, for the checks of an input, the turns that a shortened span lacks.
type skippedTurns struct {
	gaps message.Gaps
	// These say that a flattened value was hidden by the application, or is as long as a raw request that is cut off.
	hasHiddenValue, hasCutValue bool
}

// readSpan translates a span, and skips the parts that the cache recognizes.
func (r *Request) readSpan(raw *tracepb.Span, resource object) reading {
	v := r.recognize(raw)
	if v == nil {
		return r.read(raw, resource)
	}
	var got reading
	shortened := v.history.Known > 0 || v.skipsTools()
	if shortened {
		shorter, skipped := v.shorter()
		s := newSpan(shorter, resource)
		s.skipped = skipped
		got = r.translate(s, shorter)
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
	v := &resentSpan{raw: raw, comparable: !slices.ContainsFunc(raw.GetEvents(), mayHoldText)}
	for _, kv := range raw.GetAttributes() {
		v.add(kv)
	}
	v.remnants = raw.GetDroppedAttributesCount() > 0 && v.texts != nil
	for _, kv := range raw.GetAttributes() {
		if prefix, index, field := flattenedKey(kv.GetKey()); prefix != "" {
			v.addFlattened(prefix, index, field, kv.GetValue())
		}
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

// mayHoldText reports whether an event has an attribute that is not a number.
func mayHoldText(e *tracepb.Span_Event) bool {
	return slices.ContainsFunc(e.GetAttributes(), func(kv *commonpb.KeyValue) bool { return !isScalar(valueOf(kv.GetValue(), 0)) })
}

// add adds an attribute if it holds the input as one text, or tool definitions.
func (v *resentSpan) add(kv *commonpb.KeyValue) {
	key := kv.GetKey()
	text := kv.GetValue().GetStringValue()
	switch isBody := slices.Contains(keysOf[rawRequest], key); {
	case isBody, slices.Contains(keysOf[messageList], key):
		split := message.SplitRequest([]byte(text))
		hasBody := v.body.Split != nil || v.opaqueBody != ""
		isSecond := slices.ContainsFunc(v.texts, func(other textCopy) bool { return other.key == key }) || isBody && hasBody
		mayBeOpaque := isBody && split == nil && !isSecond
		if mayBeOpaque && isOpaqueBody(text) {
			v.opaqueBody = text
			return
		}
		text := textCopy{key, split}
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

// isOpaqueBody reports whether a raw request is hidden or cut off. It must have no credential, whose removal changes its length.
func isOpaqueBody(text string) bool {
	return text == message.Redacted || isCutOff(text) && !namesCredential(text)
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
	if v.remnants {
		v.comparable = v.comparable && prefix == f.prefix
		return
	}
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
	if f := v.flattened; f != nil && !v.remnants {
		for f.instructions < len(f.roles) && message.NamesInstruction(f.roles[f.instructions], "") {
			f.instructions++
		}
		v.comparable = v.comparable && !slices.Contains(f.hashes, request.Hash{})
		// The warning about dropped events depends on the first message, which must therefore stay.
		v.comparable = v.comparable && (v.raw.DroppedEventsCount == 0 || f.instructions > 0)
		copies = append(copies, f.hashes[f.instructions:])
		form += f.prefix
	}
	if v.raw.DroppedAttributesCount > 0 {
		form += " truncated"
	}
	if v.opaqueBody != "" {
		form += " opaque"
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

// skipsTools reports whether the body's tool definitions are known to repeat those outside it. If the SDK dropped
// attributes, the call takes those of the body.
func (v *resentSpan) skipsTools() bool {
	isKnown := v.tools != nil && v.tools.Known
	return isKnown && v.comparable && v.raw.DroppedAttributesCount == 0
}

// shorter returns the span without the parts that the cache recognizes.
func (v *resentSpan) shorter() (*tracepb.Span, skippedTurns) {
	raw := v.raw
	known := v.history.Known
	skipped := skippedTurns{gaps: v.history.Gaps()}
	cutLength := utf8.RuneCountInString(v.opaqueBody)
	held := map[int]*textSet{}
	var attributes []*commonpb.KeyValue
	for _, kv := range raw.Attributes {
		if prefix, index, field := flattenedKey(kv.GetKey()); prefix != "" {
			value := kv.GetValue().GetStringValue()
			skipped.add(prefix, value, cutLength)
			turn := index - v.flattened.instructions
			switch {
			case v.remnants && !strings.HasSuffix(field, "role") && v.repeatsKnownTurn(held, index, value):
				attributes = append(attributes, textAttribute(kv.GetKey(), ""))
			case v.remnants, turn < 0, turn >= known:
				attributes = append(attributes, kv)
			}
			continue
		}
		for _, text := range v.texts {
			if text.key == kv.GetKey() {
				rest := string(text.Without(known, text == v.body && v.skipsTools()))
				kv = textAttribute(text.key, rest)
			}
		}
		attributes = append(attributes, kv)
	}
	return &tracepb.Span{
		TraceId: raw.TraceId, SpanId: raw.SpanId, TraceState: raw.TraceState, ParentSpanId: raw.ParentSpanId, Flags: raw.Flags,
		Name: raw.Name, Kind: raw.Kind, StartTimeUnixNano: raw.StartTimeUnixNano, EndTimeUnixNano: raw.EndTimeUnixNano,
		Attributes: attributes, Events: raw.Events, Links: raw.Links, Status: raw.Status,
		DroppedAttributesCount: raw.DroppedAttributesCount, DroppedEventsCount: raw.DroppedEventsCount, DroppedLinksCount: raw.DroppedLinksCount,
	}, skipped
}

// add records a flattened value. cutLength is the number of characters in a raw request that is cut off, or 0.
func (t *skippedTurns) add(prefix, value string, cutLength int) {
	t.hasHiddenValue = t.hasHiddenValue || value == message.Redacted
	mayBeCut := cutLength > 0 && len(value) >= cutLength && prefix == "llm.input_messages."
	t.hasCutValue = t.hasCutValue || mayBeCut && utf8.RuneCountInString(value) == cutLength
}

// repeatsKnownTurn reports whether a value of the flattened message at an index has only texts of its known turn, which
// the span would not keep. held caches those texts by the index.
func (v *resentSpan) repeatsKnownTurn(held map[int]*textSet, index int, value string) bool {
	if held[index] == nil {
		held[index] = &textSet{texts: map[string]bool{}}
		text := v.texts[0]
		turn := index - len(text.Instructions)
		for _, i := range []int{turn - 1, turn} { // the flattened messages may begin with a system prompt that the list lacks
			if i >= 0 && i < v.history.Known {
				held[index].add(string(text.Turns[i]))
			}
		}
	}
	_, hasOtherText := held[index].prune("", value, 0)
	return value != "" && !hasOtherText
}

func textAttribute(key, text string) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: text}}}
}

// isPlain reports whether a reading of the span is a call that holds its turns whole, each read without regard to the others.
func (v *resentSpan) isPlain(got reading) bool {
	s := got.span
	if !v.comparable || got.call == nil || s.unaligned {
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

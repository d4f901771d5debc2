package otlp

// This file finds the messages of a model span, wherever its convention puts them.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// redacted is what OpenInference sends in place of content that it is told to hide.
const redacted = "__REDACTED__"

// parse reads messages. One that it cannot read is kept as JSON, with a warning.
func (s *span) parse(what string, v any, fallback message.Role) []message.Message {
	if v == redacted {
		return nil
	}
	messages, err := message.Parse(v, fallback)
	if err == nil {
		return messages
	}
	items, failures := asList(v), 0
	for i, item := range items {
		some, err := message.Parse([]any{item}, fallback)
		if err != nil {
			role, _ := message.ParseRole(asObject(item).text("role"))
			some, failures = []message.Message{message.NewText(cmp.Or(role, fallback), message.JSONText(item))}, failures+1
		}
		for _, m := range some {
			m.Index = i
			messages = append(messages, m)
		}
	}
	if failures == len(items) && !isMessageList(v) && asObject(v)["role"] == nil { // any JSON is valid content
		return []message.Message{message.NewText(fallback, message.JSONText(v))}
	}
	path, _, _ := strings.Cut(err.Error(), ": ") // the rest may quote the message
	s.warn(unreadable, "%s has a message that was not understood, and is kept as JSON: %.60s", what, path)
	if items == nil {
		return []message.Message{message.NewText(fallback, message.JSONText(v))}
	}
	return message.Merge(messages)
}

// decodeAttribute returns an attribute that is structured or JSON text, or nil if that is not valid.
func (s *span) decodeAttribute(key string) any {
	v := s.attributes.value(key)
	if text, ok := v.(string); ok && looksLikeJSON(text) {
		var err error
		v, err = decodeJSON(text)
		s.leaveOut(key, err)
		s.remember(text, v)
	}
	return v
}

// choices reads gen_ai.output.messages, in which each message is one choice. Some libraries send a message for each item
// of one reply instead. Those come from the Responses API, which has no choices, or have fewer finish reasons.
func (s *span) choices(callID string) []message.Message {
	const key = "gen_ai.output.messages"
	v, reasons := s.decodeAttribute(key), s.finishReasons()
	if len(asList(v)) < 2 {
		return s.parse(key, v, message.Assistant)
	}
	messages, err := message.ParseChoices(v)
	isItem := func(m message.Message) bool {
		return m.Role != message.Assistant || m.Has(message.Reasoning) && len(m.Parts) == 1 && m.ToolCalls == nil
	}
	if count, _ := s.attributes.count("gen_ai.request.choice.count"); err != nil ||
		count < 2 && (count == 1 || len(reasons) == 1 || strings.HasPrefix(callID, "resp_") || slices.ContainsFunc(messages, isItem)) {
		return s.parse(key, v, message.Assistant)
	}
	for i := range min(len(messages), len(reasons)) {
		messages[i].FinishReason = cmp.Or(messages[i].FinishReason, message.NormalizeFinishReason(reasons[i]))
	}
	return messages
}

// parseText reads an attribute of the first GenAI conventions, which holds messages as JSON or else plain text.
func (s *span) parseText(key string, role message.Role) []message.Message {
	if messages, err := message.Parse(s.attributes.decoded(key), ""); err == nil {
		return messages
	}
	text := s.attributes.text(key)
	if isCutOff(text) {
		s.warn(cutBySender, "%s is cut off; raise OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", key)
		s.incomplete = s.incomplete || role == message.User
	}
	return []message.Message{message.NewText(role, text)}
}

// first returns the first list of messages that is not empty.
func first(sources ...func() []message.Message) []message.Message {
	for _, source := range sources {
		if messages := source(); len(messages) > 0 {
			return messages
		}
	}
	return nil
}

func hasContent(m message.Message) bool { return len(m.Parts) > 0 && m.Text() != redacted }

// input returns the whole input of a call, or nil. It sets the call's tools if only the request body has them.
func (s *span) input(c *record.Call, body requestBody, r reply) []message.Message {
	a := s.attributes
	system := a.decoded("gen_ai.system_instructions")
	if asList(system) == nil {
		system = a.value("gen_ai.system_instructions")
	}
	flattened := func() []message.Message { return s.flattened("llm.input_messages.", "gen_ai.prompt.", message.User) }
	input := first(
		func() []message.Message {
			return s.parse("gen_ai.input.messages", s.decodeAttribute("gen_ai.input.messages"), message.User)
		},
		func() []message.Message {
			return s.parse("ai.prompt.messages", s.decodeAttribute("ai.prompt.messages"), message.User)
		},
		func() []message.Message { return s.eventMessages(false) },
	)
	if len(input) == 0 && !s.truncated {
		input = flattened()
	}
	isRaw := len(input) == 0 && body.messages != nil
	if isRaw {
		input, system = s.parse("the input", body.messages, message.User), firstValue(system, body.system, r.instructions)
		if c.Tools == nil || s.truncated && body.tools != nil {
			c.Tools = body.tools
		}
	} else if len(input) > 0 {
		var replaced bool
		input, replaced = s.withRaw(input, body.messages, message.User)
		if !replaced && s.skipsParts() {
			s.lacks(incomplete, "the instrumentation left parts of a message out of llm.input_messages")
		}
	}
	if s.truncated && isRaw {
		s.note(cutBySender, "the SDK dropped attributes; the input was read from the raw request")
	} else if s.truncated {
		s.warn(cutBySender, "the SDK dropped attributes; raise OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT")
		if len(input) == 0 && len(c.Output) > 0 { // without the output, the newest messages may be gone too
			input, s.incomplete = flattened(), true
		}
	}
	if len(input) == 0 {
		input, isRaw = s.plainInput(body)
	}
	if !slices.ContainsFunc(input, hasContent) { // without content, the roles alone would match every other call
		return nil
	}
	input = s.withSystem(input, system)
	s.checkInput(c, input, isRaw)
	return input
}

// plainInput returns the input of a span that has no messages. isRaw says that it is the request body.
func (s *span) plainInput(body requestBody) (input []message.Message, isRaw bool) {
	input = first(
		func() []message.Message { return s.parseText("gen_ai.prompt", message.User) },
		func() []message.Message {
			return s.parse("llm.prompts", s.attributes.decoded("llm.prompts"), message.User)
		},
	)
	if len(input) == 0 && body.isData {
		return []message.Message{message.NewText(message.User, message.JSONText(map[string]any(body.whole)))}, true
	}
	return input, false
}

// withSystem puts a system prompt that was given separately before the input, unless that begins with it.
func (s *span) withSystem(input []message.Message, system any) []message.Message {
	if system == nil {
		return input
	}
	instructions, err := message.ParseSystem(system)
	if err != nil {
		instructions = []message.Message{message.NewText(message.System, message.JSONText(system))}
	}
	var own string
	for _, m := range input[:min(len(input)-len(withoutInstructions(input)), maxSystemMessages)] {
		own += withoutSpace(m.Text())
	}
	if own != "" && len(instructions) > 0 && strings.Contains(own, withoutSpace(instructions[0].Text())) {
		return input
	}
	return append(instructions, input...)
}

// maxSystemMessages bounds the messages in which a system prompt is looked for.
const maxSystemMessages = 16

// checkInput marks an input that shows that something is missing from it.
func (s *span) checkInput(c *record.Call, input []message.Message, isRaw bool) {
	if slices.ContainsFunc(input, message.Message.HasPlaceholder) {
		s.lacks(incomplete, "the input has a placeholder for content that was hidden or is stored elsewhere")
	}
	// The SDK cuts all values to one length, and the raw request reaches it first.
	if text, _ := s.attributes.value(requestKeys...).(string); isCutOff(text) && (isRaw || s.hasValueOfLength(text)) {
		s.lacks(cutBySender, "the input is cut off; raise OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT")
	}
	hasCalls := c.PreviousCallID != ""
	for _, m := range input {
		hasCalls = hasCalls || len(m.ToolCalls) > 0
		if m.Role == message.Tool && !hasCalls { // as in every history of OpenLIT
			s.incomplete = true
			s.note(incomplete, "the input has tool results without their calls")
			return
		}
	}
}

// isCutOff reports whether a text is the beginning of a JSON object, or of a list of them.
func isCutOff(text string) bool {
	if !strings.HasPrefix(text, `{"`) && !strings.HasPrefix(text, `[{`) || isClosed(text) {
		return false
	}
	_, err := decodeJSON(text)
	return errors.Is(err, errCutOff)
}

// isClosed is a cheap test that nearly all valid JSON passes, and little that is cut off.
func isClosed(text string) bool {
	return text[len(text)-1] == text[0]+2 && strings.Count(text, "{") == strings.Count(text, "}") // } is { + 2, and ] is [ + 2
}

// hasValueOfLength reports whether a flattened input message has a value with as many characters as a text.
func (s *span) hasValueOfLength(text string) bool {
	length := utf8.RuneCountInString(text)
	for _, v := range s.attributes.below("llm.input_messages.") {
		if value, _ := v.(string); utf8.RuneCountInString(value) == length {
			return true
		}
	}
	return false
}

// skipsParts reports whether OpenInference left out parts of a user's message: it has none, or their numbers have a gap.
func (s *span) skipsParts() bool {
	for _, o := range s.attributes.indexed("llm.input_messages.") {
		if o["message.role"] != "user" || o["message.content"] != nil || o["message.tool_call_id"] != nil {
			continue
		}
		count := len(o.indexed("message.contents."))
		if count == 0 || o.below(fmt.Sprintf("message.contents.%d.", count-1)) == nil || o.below("message.contents.0.") == nil {
			return true
		}
	}
	return false
}

func firstValue(values ...any) any {
	for _, v := range values {
		if v != nil {
			return v
		}
	}
	return nil
}

func (s *span) output(c *record.Call, r reply) []message.Message {
	a := s.attributes
	fromBody := func() []message.Message { return s.parse("the output", r.messages, message.Assistant) }
	flattened := func() []message.Message {
		messages := s.flattened("llm.output_messages.", "gen_ai.completion.", message.Assistant)
		if len(messages) > 0 {
			messages, _ = s.withRaw(messages, r.messages, message.Assistant)
		}
		return messages
	}
	if _, isText := r.messages.(string); s.truncated && !isText { // text has no tool calls, and may begin with the role
		flattened, fromBody = fromBody, flattened
	}
	return asOutput(first(
		func() []message.Message { return s.choices(c.CallID) },
		func() []message.Message {
			text, calls := a.value("ai.response.text", "ai.response.object"), s.decodeAttribute("ai.response.toolCalls")
			if text == nil && calls == nil {
				return nil
			}
			m := map[string]any{"role": "assistant", "content": text, "tool_calls": calls, "reasoning": a["ai.response.reasoning"]}
			return s.parse("ai.response", m, message.Assistant)
		},
		func() []message.Message { return s.eventMessages(true) },
		flattened, fromBody,
		func() []message.Message { return s.parseText("gen_ai.completion", message.Assistant) },
	))
}

// asOutput drops messages whose content was not captured, and corrects roles that an output cannot have.
func asOutput(messages []message.Message) []message.Message {
	messages = slices.DeleteFunc(messages, func(m message.Message) bool { return !hasContent(m) && len(m.ToolCalls) == 0 })
	for i, m := range messages {
		if m.Role != message.Tool {
			messages[i].Role = message.Assistant
		}
	}
	return messages
}

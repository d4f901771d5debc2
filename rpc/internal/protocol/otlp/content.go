package otlp

// This file finds the messages of a model span, wherever its convention puts them.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// parse reads messages. One that it cannot read is kept as JSON, with a warning.
func (s *span) parse(what string, v any, fallback message.Role) []message.Message {
	if v == message.Redacted {
		return nil
	}
	messages, err := message.Parse(v, fallback)
	if err == nil {
		if list := asList(v); fallback == message.User && len(list) > 1 && slices.ContainsFunc(list, lacksRole) {
			s.unaligned = true
			s.doubt("the input has messages without a role")
		}
		return messages
	}
	if fallback == message.User {
		s.incomplete = true
		s.unaligned = true
	}
	items := asList(v)
	failures := 0
	for i, item := range items {
		some, err := message.Parse([]any{item}, fallback)
		if err != nil {
			role, _ := message.ParseRole(asObject(item).text("role"))
			some = []message.Message{message.NewText(cmp.Or(role, fallback), message.JSONText(item))}
			failures++
		}
		for _, m := range some {
			m.Index = i
			messages = append(messages, m)
		}
	}
	if failures == len(items) && !isMessageList(v) && asObject(v)["role"] == nil { // any JSON is valid content
		if fallback == message.User {
			s.keptAsText()
		}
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
		if err != nil && asList(structured(text)) != nil {
			v = structured(text)
			err = nil
		}
		s.leaveOut(key, err)
		s.unaligned = s.unaligned || err != nil && slices.Contains(keysOf[messageList], key)
		s.remember(text, v)
	}
	return v
}

// input returns the whole input of a call, or nil. It sets the call's tools if only the request body has them.
func (s *span) input(c *request.Call, body requestBody, r reply) []message.Message {
	a := s.attributes
	system := a.decoded("gen_ai.system_instructions")
	if asList(system) == nil {
		system = a.value("gen_ai.system_instructions")
	}
	flattened := func() []message.Message { return s.flattened("llm.input_messages.", "gen_ai.prompt.", message.User) }
	var input []message.Message
	for _, key := range keysOf[messageList] {
		if len(input) == 0 {
			input = s.parseInput(c, key, s.decodeAttribute(key), false)
		}
	}
	if len(input) == 0 {
		input = s.eventMessages(false)
	}
	if len(input) == 0 && !s.truncated {
		input = flattened()
	}
	isRaw := len(input) == 0 && body.messages != nil
	if isRaw {
		input = s.parseInput(c, "the input", body.messages, body.whole.value(modelMembers...) != nil)
		system = firstValue(system, body.system, r.instructions)
		if c.Tools == nil || s.truncated && body.tools != nil {
			c.Tools = body.tools
		}
		s.unaligned = s.unaligned || body.hasAppendedTools // they must not be skipped like known turns
	} else if len(input) > 0 {
		if asList(body.messages) == nil && body.whole["model"] == nil && wrapsMessages(input) {
			s.keptAsText()
		}
		if !input[0].Role.IsInstruction() && !slices.ContainsFunc(input, message.Message.HasPlaceholder) {
			system = firstValue(system, body.system)
		}
		var replaced bool
		input, replaced = s.withRaw(input, body.messages, message.User)
		if !replaced && s.skipsParts() {
			s.unaligned = true
			s.lacks(incomplete, "the instrumentation left parts of a message out of llm.input_messages")
		}
	}
	if s.truncated && isRaw {
		s.note(cutBySender, "the SDK dropped attributes; the input was read from the raw request")
	} else if s.truncated {
		s.warn(cutBySender, "the SDK dropped attributes; raise OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT")
		if len(input) == 0 && len(c.Output) > 0 { // without the output, the newest messages may be gone too
			input = flattened()
			s.incomplete = true
		}
	}
	if len(input) == 0 {
		input, isRaw = s.plainInput(c, body)
	}
	if !slices.ContainsFunc(input, message.HasContent) { // without content, the roles alone would match every other call
		return nil
	}
	input = s.withoutRepeats(s.withSystem(input, system))
	s.checkInput(c, input, isRaw)
	return input
}

// parseInput is parse for an input, which may be one text. isRequest says that it is a member of a provider's request.
func (s *span) parseInput(c *request.Call, what string, v any, isRequest bool) []message.Message {
	if list := asList(v); len(list) == 1 && asObject(list[0]) == nil && !isScalar(list[0]) {
		v = list[0]
	}
	if text, isText := v.(string); isText && !isAbsent(text) {
		s.checkText(c, text, isRequest)
	}
	return s.parse(what, v, message.User)
}

// plainInput returns the input of a span that has no messages. isRaw says that it is the request body.
func (s *span) plainInput(c *request.Call, body requestBody) (input []message.Message, isRaw bool) {
	if prompt := s.attributes.decoded("gen_ai.prompt"); asObject(prompt) == nil {
		input = s.parseInput(c, "gen_ai.prompt", prompt, false)
	}
	if len(input) == 0 {
		input = s.parseInput(c, "llm.prompts", s.attributes.decoded("llm.prompts"), true)
	}
	if len(input) == 0 && body.isData {
		s.keptAsText()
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

func firstValue(values ...any) any {
	for _, v := range values {
		if v != nil {
			return v
		}
	}
	return nil
}

// statedOutput returns the output in the attributes or events that conventions have for output messages.
func (s *span) statedOutput(callID string) []message.Message {
	messages := s.choices(callID)
	if !slices.ContainsFunc(messages, message.HasSubstance) {
		messages = s.vercelOutput()
	}
	if !slices.ContainsFunc(messages, message.HasSubstance) {
		messages = s.eventMessages(true)
	}
	return messages
}

// output returns the first reading of the output that lacks nothing, or else the fullest.
func (s *span) output(c *request.Call, r reply) (best []message.Message) {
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
	stated := func() []message.Message { return s.statedOutput(c.CallID) }
	for _, source := range []func() []message.Message{stated, flattened, fromBody, s.completion} {
		messages := source()
		isHidden := slices.ContainsFunc(messages, func(m message.Message) bool { return m.Text() == message.Redacted })
		best = fuller(best, message.AsOutput(messages))
		if isHidden || !lacksOutput(best, c.FinishReason) {
			break
		}
	}
	return best
}

// lacksOutput reports whether an output is empty, or has none of the tool calls that its finish reason announces.
func lacksOutput(output []message.Message, reason string) bool {
	return len(output) == 0 || output[0].ToolCalls == nil && message.NormalizeFinishReason(cmp.Or(reason, output[0].FinishReason)) == "tool_calls"
}

// fuller completes one reading of an output with another.
func fuller(output, other []message.Message) []message.Message {
	if len(output) == 0 {
		return other
	}
	if len(output) == 1 && len(other) == 1 && output[0].ToolCalls == nil {
		output[0].ToolCalls = other[0].ToolCalls
	}
	return output
}

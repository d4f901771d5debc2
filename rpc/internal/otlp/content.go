package otlp

// This file finds the messages of a model span, wherever its convention puts them.

import (
	"cmp"
	"errors"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
)

// redacted is what OpenInference sends in place of content that it is told to hide.
const redacted = "__REDACTED__"

// parse reads messages. If it cannot, the call is recorded without them.
func (s *span) parse(what string, v any, fallback message.Role) []message.Message {
	if v == redacted {
		return nil
	}
	messages, err := message.Parse(v, fallback)
	s.leaveOut(what, err)
	return messages
}

// parseAttribute reads an attribute that holds messages, structured or as JSON text.
func (s *span) parseAttribute(key string, fallback message.Role) []message.Message {
	v := s.attributes.value(key)
	if text, ok := v.(string); ok && looksLikeJSON(text) {
		var err error
		v, err = decodeJSON(text)
		s.leaveOut(key, err)
	}
	return s.parse(key, v, fallback)
}

// parseText reads an attribute of the first GenAI conventions, which holds messages as JSON or else plain text.
func (s *span) parseText(key string, role message.Role) []message.Message {
	if messages, err := message.Parse(s.attributes.decoded(key), ""); err == nil {
		return messages
	}
	return []message.Message{message.NewText(role, s.attributes.text(key))}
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
func (s *span) input(c *record.Call, r reply) []message.Message {
	a := s.attributes
	system := a.decoded("gen_ai.system_instructions")
	if asList(system) == nil {
		system = a.value("gen_ai.system_instructions")
	}
	fromBody := func() []message.Message {
		body := readRequest(a.decoded("input.value", "langfuse.observation.input", "request_data", "gcp.vertex.agent.llm_request"))
		if body.messages == nil {
			return nil
		}
		system = firstValue(system, body.system, r.instructions)
		if c.Tools == nil || s.truncated && body.tools != nil {
			c.Tools = body.tools
		}
		return s.parse("the input", body.messages, message.User)
	}
	input := first(
		func() []message.Message { return s.parseAttribute("gen_ai.input.messages", message.User) },
		func() []message.Message { return s.parseAttribute("ai.prompt.messages", message.User) },
		func() []message.Message { return s.eventMessages(false) },
		func() []message.Message {
			if s.truncated {
				return nil
			}
			return s.flattened("llm.input_messages.", "gen_ai.prompt.", message.User)
		},
		fromBody,
		func() []message.Message {
			flat := s.flattened("llm.input_messages.", "gen_ai.prompt.", message.User)
			if len(flat) > 0 && len(c.Output) == 0 { // the newest messages may be gone too
				s.leaveOut("the input", errors.New("the SDK dropped attributes; raise OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT"))
				return nil
			}
			return flat
		},
		func() []message.Message { return s.parseText("gen_ai.prompt", message.User) },
		func() []message.Message { return s.parse("llm.prompts", a["llm.prompts"], message.User) },
	)
	if !slices.ContainsFunc(input, hasContent) { // without content, the roles alone would match every other call
		return nil
	}
	if !input[0].Role.IsInstruction() && system != nil {
		instructions, err := message.ParseSystem(system)
		s.leaveOut("the system prompt", err)
		input = append(instructions, input...)
	}
	return input
}

func firstValue(values ...any) any {
	for _, v := range values {
		if v != nil {
			return v
		}
	}
	return nil
}

func (s *span) output(r reply) []message.Message {
	a := s.attributes
	flattened := func() []message.Message {
		return s.flattened("llm.output_messages.", "gen_ai.completion.", message.Assistant)
	}
	fromBody := func() []message.Message { return s.parse("the output", r.messages, message.Assistant) }
	if _, isText := r.messages.(string); s.truncated && !isText { // text has no tool calls, and may begin with the role
		flattened, fromBody = fromBody, flattened
	}
	return asOutput(first(
		func() []message.Message { return s.parseAttribute("gen_ai.output.messages", message.Assistant) },
		func() []message.Message {
			text, calls := a.value("ai.response.text", "ai.response.object"), a.decoded("ai.response.toolCalls")
			if text == nil && calls == nil {
				return nil
			}
			return s.parse("ai.response", map[string]any{"role": "assistant", "content": text, "tool_calls": calls, "reasoning": a["ai.response.reasoning"]}, "")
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

// flattened reads messages that are spread over one attribute for each field, by OpenInference or else by OpenLLMetry.
func (s *span) flattened(openInference, openLLMetry string, fallback message.Role) []message.Message {
	var list []any
	for _, o := range s.attributes.indexed(openInference) {
		if !s.truncated || o["message.role"] != nil || fallback != message.User { // a reply without its role would become a prompt
			list = append(list, openInferenceMessage(o, fallback))
		}
	}
	if list == nil {
		for _, o := range s.attributes.indexed(openLLMetry) {
			list = append(list, openLLMetryMessage(o, fallback))
		}
	}
	return s.parse("the messages", list, fallback)
}

func roleOf(name string, fallback message.Role) string {
	role, _ := message.ParseRole(name)
	return string(cmp.Or(role, fallback))
}

func openInferenceMessage(o object, fallback message.Role) map[string]any {
	var parts, calls []any
	for _, p := range o.indexed("message.contents.") {
		if url := p.text("message_content.image.image.url"); url != "" {
			parts = append(parts, map[string]any{"type": "image_url", "image_url": map[string]any{"url": url}})
		} else if text := p.text("message_content.text"); p["message_content.type"] == "reasoning" {
			parts = append(parts, map[string]any{"type": "reasoning", "text": text})
		} else if text != "" {
			parts = append(parts, map[string]any{"type": "text", "text": text})
		}
	}
	for _, c := range o.indexed("message.tool_calls.") {
		calls = append(calls, map[string]any{"id": c["tool_call.id"], "name": c["tool_call.function.name"], "arguments": c["tool_call.function.arguments"]})
	}
	if name := o["message.function_call_name"]; name != nil {
		calls = append(calls, map[string]any{"name": name, "arguments": o["message.function_call_arguments_json"]})
	}
	m := map[string]any{
		"role": roleOf(o.text("message.role"), fallback), "name": o["message.name"], "tool_call_id": o["message.tool_call_id"],
		"content": o.text("message.content"), "tool_calls": calls,
	}
	if parts != nil { // message.content then repeats their text
		m["content"] = parts
	}
	if m["tool_call_id"] != nil && m["role"] == "user" {
		m["role"] = "tool"
	}
	return m
}

func openLLMetryMessage(o object, fallback message.Role) map[string]any {
	var calls []any
	for _, c := range o.indexed("tool_calls.") {
		calls = append(calls, map[string]any(c))
	}
	return map[string]any{
		"role": roleOf(o.text("role"), fallback), "content": blocksOrText(o.value("content", "user")), "tool_calls": calls,
		"tool_call_id": o["tool_call_id"], "finish_reason": o["finish_reason"],
	}
}

var (
	blockTypes   = []string{"text", "input_text", "output_text", "image", "image_url", "input_audio", "tool_use", "tool_result", "thinking", "document"}
	blockMembers = []string{"text", "toolUse", "toolResult", "reasoningContent", "image", "document", "cachePoint"}
)

// blocksOrText decodes content that is a provider's list of blocks as JSON text. Any other JSON is what someone wrote.
func blocksOrText(content any) any {
	if _, ok := content.(string); !ok {
		if asList(content) == nil && asObject(content) == nil {
			return message.JSONText(content)
		}
		return content
	}
	list := asList(decoded(content))
	for _, item := range list {
		if o := asObject(item); !slices.Contains(blockTypes, o.text("type")) && (len(o) != 1 || o.value(blockMembers...) == nil) {
			return content
		}
	}
	if len(list) == 0 {
		return content
	}
	return list
}

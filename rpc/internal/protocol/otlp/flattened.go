package otlp

// This file reads messages that are spread over one attribute for each field.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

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
	return cmp.Or(string(role), name, string(fallback))
}

// hostedCalls are the items of the Responses API that OpenInference flattens into a tool call with only their type and id.
var hostedCalls = []string{"web_search_call", "file_search_call", "code_interpreter_call", "image_generation_call"}

// openInferencePart returns a part of a message in a form that package message reads, or nil if it has no content.
func openInferencePart(p object) map[string]any {
	p = p.below("message_content.")
	for _, kind := range []string{"image", "audio", "video", "document"} {
		if media := object(p.below(kind + "." + kind + ".")); media.value("url") != nil {
			return map[string]any{"type": "media", "modality": kind, "url": media["url"], "media_type": media["mime_type"]}
		}
	}
	switch kind, text := p.text("type"), p.text("text"); {
	case kind == "reasoning":
		return map[string]any{"type": kind, "text": text}
	case text != "":
		return map[string]any{"type": "text", "text": text}
	case kind == "text", strings.HasPrefix(kind, "tool_"), len(p) == 0: // a tool call is also in message.tool_calls
		return nil
	}
	return p
}

func openInferenceMessage(o object, fallback message.Role) map[string]any {
	var parts, calls []any
	for _, p := range o.indexed("message.contents.") {
		if part := openInferencePart(p); part != nil {
			parts = append(parts, part)
		}
		if transcript := p.text("message_content.audio.audio.transcript"); transcript != "" {
			parts = append(parts, map[string]any{"type": "text", "text": transcript})
		}
	}
	// message.content repeats the text of the parts, if they have any.
	if text := o.text("message.content"); text != "" && !slices.ContainsFunc(parts, func(p any) bool { return asObject(p)["type"] == "text" }) {
		parts = append(parts, map[string]any{"type": "text", "text": text})
	}
	for _, c := range o.indexed("message.tool_calls.") {
		name, arguments := c.text("tool_call.function.name"), c["tool_call.function.arguments"]
		if arguments == nil && slices.Contains(hostedCalls, name) {
			parts = append(parts, map[string]any{"type": name, "id": c["tool_call.id"], "status": "completed"})
		} else {
			calls = append(calls, map[string]any{"id": c["tool_call.id"], "name": name, "arguments": arguments})
		}
	}
	if name := o["message.function_call_name"]; name != nil {
		calls = append(calls, map[string]any{"name": name, "arguments": o["message.function_call_arguments_json"]})
	}
	m := object{
		"role": roleOf(o.text("message.role"), fallback), "name": o["message.name"], "tool_call_id": o["message.tool_call_id"],
		"content": o.text("message.content"), "tool_calls": calls,
	}
	if parts != nil {
		m["content"] = parts
	}
	if m["tool_call_id"] != nil && message.Role(m.text("role")).IsPrompt() {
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

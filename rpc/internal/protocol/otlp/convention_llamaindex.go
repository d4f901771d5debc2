package otlp

// This file translates the instrumentation events of LlamaIndex, which its own exporter attaches to spans without any
// convention, into the attributes of the GenAI conventions.

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

var llamaIndex = convention{prepare: (*span).addLlamaIndex}

// llamaIndexEvents are the events at the start and the end of a model call.
var llamaIndexEvents = []string{"LLMChatStartEvent", "LLMChatEndEvent", "LLMCompletionStartEvent", "LLMCompletionEndEvent"}

var errStreamNotExported = errors.New("llama-index-observability-otel does not export streamed replies; turn streaming off or use OpenInference")

// addLlamaIndex completes the attributes of a span from its events.
func (s *span) addLlamaIndex() {
	isCall := false
	for _, e := range s.otherEvents {
		if slices.Contains(llamaIndexEvents, e.GetName()) {
			s.addLlamaIndexEvent(e.GetName(), attributesOf(e.GetAttributes(), 0))
			isCall = true
		}
	}
	if isCall && !s.failed && s.attributes["gen_ai.output.messages"] == nil {
		s.leaveOut("the output", errStreamNotExported)
	}
	s.addLlamaIndexTool()
}

// addLlamaIndexEvent reads the event at the start or the end of a model call. Its members are flattened into dotted
// keys, with lists and null as JSON text.
func (s *span) addLlamaIndexEvent(name string, e object) {
	for key, v := range e {
		if v == "null" && key != "prompt" && key != "response.text" {
			delete(e, key)
		}
	}
	a := object{
		"gen_ai.operation.name": "chat", "gen_ai.request.model": e.value("model_dict.model_name", "model_dict.model"),
		"gen_ai.tool.definitions": e["additional_kwargs.tools"],
		"gen_ai.response.id":      e["response.raw.id"], "gen_ai.response.model": e["response.raw.model"],
	}
	if prompt := e.text("prompt"); prompt != "" {
		a["gen_ai.input.messages"] = []any{map[string]any{"role": "user", "content": prompt}}
	} else if list := asList(e.decoded("messages")); list == nil {
		a["gen_ai.input.messages"] = e["messages"] // cut off, which decodeAttribute reports
	} else {
		for i, m := range list {
			list[i] = llamaIndexMessage(asObject(m))
		}
		a["gen_ai.input.messages"] = list
	}
	if strings.HasSuffix(name, "EndEvent") {
		response := unflatten(e.below("response."))
		raw := response.object("raw")
		m := llamaIndexMessage(response.object("message"))
		m["role"] = "assistant"
		m["text"] = response["text"]
		m["finish_reason"] = raw.value("stop_reason", "done_reason")
		if choices := asList(raw.decoded("choices")); len(choices) > 0 {
			m["finish_reason"] = asObject(choices[0])["finish_reason"]
		}
		a["gen_ai.output.messages"] = []any{m}
		a["gen_ai.usage.raw"] = firstValue(raw.value("usage", "usage_metadata"), response["additional_kwargs"])
	}
	s.addAttributes(a)
}

// llamaIndexMessage returns a ChatMessage in a form that package message reads.
func llamaIndexMessage(o object) map[string]any {
	extra := o.object("additional_kwargs")
	var parts, calls []any
	for _, item := range asList(o.decoded("blocks")) {
		b := asObject(item)
		switch kind := b.text("block_type"); kind {
		case "cache":
		case "tool_call":
			calls = append(calls, map[string]any{"id": b["tool_call_id"], "name": b["tool_name"], "arguments": b["tool_kwargs"]})
		case "text", "thinking":
			parts = append(parts, map[string]any{"type": kind, "text": b.text("text", "content")})
		case "image", "audio", "document", "video":
			parts = append(parts, map[string]any{
				"type": "media", "modality": kind, "url": b.value("url", "path"), "data": b.value(kind, "data"), "media_type": b[kind+"_mimetype"],
			})
		default:
			parts = append(parts, item)
		}
	}
	if calls == nil {
		calls = asList(extra.decoded("tool_calls"))
	}
	m := map[string]any{"role": roleOf(o.text("role"), ""), "tool_calls": calls, "tool_call_id": extra["tool_call_id"]}
	if o["role"] == "chatbot" {
		m["role"] = "assistant"
	}
	if parts != nil {
		m["content"] = parts
	}
	return m
}

// llamaIndexToolCall matches the Python repr of a tool call. The exporter cuts it short, so the id may be missing.
var llamaIndexToolCall = regexp.MustCompile(`^ToolCall\(tool_name='([^']+)'(?:.*, tool_id='([^']*)'\)$)?`)

// addLlamaIndexTool marks the span of a tool that an agent runs. The spans above and below it have the same attribute.
func (s *span) addLlamaIndexTool() {
	if !strings.HasSuffix(s.name, "Tool.call") && !strings.HasSuffix(s.name, "Tool.acall") {
		return
	}
	if call := llamaIndexToolCall.FindStringSubmatch(s.attributes.text("llamaindex.step.input_summary")); call != nil {
		s.addAttributes(object{"gen_ai.tool.name": call[1], "gen_ai.tool.call.id": call[2]})
	}
}

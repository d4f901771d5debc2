package otlp

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// openInference is the convention of Arize Phoenix.
var openInference = convention{
	kinds: []kindAttribute{{
		key: "openinference.span.kind", overrides: true,
		values: map[string]kind{"llm": modelSpan, "tool": toolSpan, "agent": agentSpan},
	}},
	isRepeat: (*span).isWrapper,
	keys: map[field][]string{
		namespace: {
			"openinference.", "llm.", "embedding.", "retrieval.documents.", "reranker.", "input.value", "output.value",
		},
		inputEvidence:    {"llm.input_messages.0.message.role", "llm.prompts"},
		outputEvidence:   {"llm.output_messages.0.message.role"},
		resultEvidence:   {"llm.token_count.prompt", "llm.token_count.completion"},
		responseModel:    {"llm.response.model_name", "llm.model_name"},
		requestModel:     {"llm.request.model_name"},
		providerName:     {"llm.provider", "llm.system"},
		finishReason:     {"llm.finish_reason"},
		parameterObject:  {"llm.invocation_parameters"},
		rawRequest:       {"input.value"},
		rawReply:         {"output.value"},
		spanInput:        {"input.value"},
		spanOutput:       {"output.value"},
		toolName:         {"tool.name"},
		toolCallID:       {"tool.id", "tool_call.id"},
		toolArguments:    {"input.value"},
		toolResult:       {"output.value"},
		agentName:        {"agent.name"},
		agentSpanName:    {"graph.node.id"},
		tagList:          {"tag.tags"},
		otherContent:     {"llm.prompts"},
		flattenedContent: {"llm.input_messages.", "llm.output_messages.", "llm.tools.", "retrieval.documents."},
	},
}

// isWrapper reports whether an OpenInference span has the kind LLM only because it is a method of a model object, such as
// LlamaIndex's OpenAI.predict. Its input and output values are those of the method. The call, if any, is a span below it.
func (s *span) isWrapper() bool {
	a := s.attributes
	isModelMethod := strings.Contains(a.text("llm.invocation_parameters"), `"is_chat_model"`) && strings.Contains(s.name, ".")
	callsProvider := strings.HasSuffix(s.name, "chat") || strings.HasSuffix(s.name, "complete")
	return isModelMethod && !callsProvider && a.value("llm.token_count.prompt", "llm.output_messages.0.message.role") == nil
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
		name := c.text("tool_call.function.name")
		arguments := c["tool_call.function.arguments"]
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

// hasValueOfLength reports whether a flattened input message has a value with as many characters as a text.
func (s *span) hasValueOfLength(text string) bool {
	length := utf8.RuneCountInString(text)
	for _, v := range s.attributes.below("llm.input_messages.") {
		if value, _ := v.(string); utf8.RuneCountInString(value) == length {
			return true
		}
	}
	return s.skipped.hasCutValue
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

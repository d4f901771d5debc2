package message

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Parts of Gemini and Bedrock have no type; these members say what they are.
var (
	callMembers   = []string{"functionCall", "function_call", "toolUse"}
	resultMembers = []string{"functionResponse", "function_response", "toolResult"}
)

var (
	callTypes   = []string{"tool_use", "tool_call", "tool-call", "toolCall", "function_call", "custom_tool_call"}
	resultTypes = []string{"tool_result", "tool_call_response", "tool-result", "function_call_output", "custom_tool_call_output"}
)

// part reads one block of content.
func (r *reader) part(o object) *Error {
	if isGoUnion(o) {
		o = withoutZeros(o)
	}
	r.message.noteOmitted(o)
	kind := o.text("type")
	switch {
	case kind == "step-start":
	case o.object("toolInvocation", "tool_call") != nil:
		return r.toolRun(o.object("toolInvocation", "tool_call"))
	case o["state"] != nil && o["toolCallId"] != nil:
		return r.toolRun(o)
	case slices.Contains(callTypes, kind):
		return r.toolCall(o)
	case o.object(callMembers...) != nil:
		return r.toolCall(o.object(callMembers...))
	case resultOf(o) != nil:
		r.results = append(r.results, toolResult(resultOf(o)))
	case r.message.Role == Assistant && frameworkCall(o) != nil:
		return r.toolCall(frameworkCall(o))
	default:
		p, _ := contentPart(o)
		r.message.add(p)
	}
	return nil
}

// toolRun reads a part that holds a tool call together with its result, as the chat interfaces of the Vercel AI SDK and
// LibreChat keep them.
func (r *reader) toolRun(o object) *Error {
	if name, ok := strings.CutPrefix(o.text("type"), "tool-"); ok && o.text("toolName") == "" {
		o = maps.Clone(o)
		o["toolName"] = name
	}
	if err := r.toolCall(o); err != nil {
		return err
	}
	call := r.message.ToolCalls[len(r.message.ToolCalls)-1]
	if value := o.value("errorText", "output", "result"); value != nil {
		r.results = append(r.results, Message{Role: Tool, Name: call.Name, ToolCallID: call.ID, Parts: resultParts(value), IsError: o["errorText"] != nil})
	}
	return nil
}

// add appends a part unless it is empty.
func (m *Message) add(p Part) {
	if p != (Part{Kind: p.Kind, Title: p.Title}) {
		m.Parts = append(m.Parts, p)
	}
}

// ParsePart reads one part of a message's content that is no tool call or result.
func ParsePart(part map[string]any) Part {
	p, _ := contentPart(part)
	return p
}

// contentPart reads text, reasoning or media. Anything else becomes a part of kind Other, and known is false.
func contentPart(o object) (p Part, known bool) {
	_, hasText := o.value("text", "content").(string)
	switch kind := o.text("type"); kind {
	case "text", "input_text", "output_text", "TextContent", "TextPart", "TextBlock":
		if hasText {
			return Part{Kind: Text, Text: o.text("text", "content"), Title: o.text("title")}, true
		}
		if text, ok := o.object("text")["value"].(string); ok { // the Assistants API
			return Part{Kind: Text, Text: text}, true
		}
	case "thinking", "think", "reasoning", "redacted_thinking":
		return Part{Kind: Reasoning, Text: reasoningText(o)}, true
	case "refusal":
		return Part{Kind: Refusal, Text: o.text("refusal", "content")}, true
	case "":
		if text, ok := o["text"].(string); ok && o.isTrue("thought") {
			return Part{Kind: Reasoning, Text: text}, true
		} else if ok {
			return Part{Kind: Text, Text: text}, true
		}
		if thought := o.object("reasoningContent"); thought != nil {
			return Part{Kind: Reasoning, Text: thought.object("reasoningText").text("text")}, true
		}
	}
	if p, ok := readMedia(o); ok {
		return p, true
	}
	p = Part{Kind: Other, Text: JSONText(map[string]any(o))}
	if isAudio(o) {
		p.Transcript = o.text("transcript")
	} else if o["type"] == "document" {
		p.Title = o.text("title")
	}
	return p, false
}

// reasoningText returns the readable reasoning of a part. Signatures and encrypted reasoning are not content.
func reasoningText(o object) string {
	if text := o.text("thinking", "think", "text", "content", "reasoning"); text != "" {
		return text
	}
	var texts []string
	for _, key := range []string{"summary", "content"} {
		list, _ := asList(o[key])
		for _, v := range list {
			if item, _ := asObject(v); item.text("text") != "" {
				texts = append(texts, item.text("text"))
			}
		}
	}
	return strings.Join(texts, "\n")
}

// resultOf returns the tool result that a part is or wraps, or nil.
func resultOf(o object) object {
	if slices.Contains(resultTypes, o.text("type")) {
		return o
	}
	if result := o.object(resultMembers...); result != nil {
		return result
	}
	return frameworkResult(o)
}

// holdsResults reports whether the content of a tool message is a list of results rather than one result's value.
func holdsResults(content any) bool {
	list, _ := asList(content)
	return slices.ContainsFunc(list, func(v any) bool {
		o, _ := asObject(v)
		return resultOf(o) != nil
	})
}

func toolResult(o object) Message {
	call := o.object("origin", "call") // a result may quote its call
	m := Message{
		Role: Tool, Name: cmp.Or(o.text(toolNameMembers...), call.text(toolNameMembers...)),
		ToolCallID: cmp.Or(o.text("tool_use_id", "call_id", "toolCallId", "toolUseId", "tool_call_id", "id", "ref"), call.text("id")),
		IsError:    o.isTrue("is_error", "isError", "error") || o["status"] == "error" || respondsWithError(o),
	}
	value := o.value(valueMembers...)
	// The Vercel AI SDK wraps the value: {"type": "error-text", "value": …}.
	if typed, _ := asObject(value); len(typed) == 2 && typed["value"] != nil {
		if kind := typed.text("type"); slices.Contains([]string{"text", "json", "content", "error-text", "error-json"}, kind) {
			value = typed["value"]
			m.IsError = m.IsError || strings.HasPrefix(kind, "error")
		}
	}
	m.Parts = resultParts(value)
	for _, part := range o.objects("content") {
		m.noteOmitted(part)
	}
	return m
}

// respondsWithError reports whether a result without a flag has a failure in its response. Gemini's API reserves the member
// "error" for that, and Google's ADK the status "error". For an exception without a message, the SDK sends {"error": ""}.
func respondsWithError(result object) bool {
	if result.value("is_error", "isError") != nil {
		return false
	}
	response := result.object("response")
	hasOnlyEmptyError := len(response) == 1 && response["error"] == ""
	return !isZero(response["error"]) || hasOnlyEmptyError || response["status"] == "error"
}

// resultParts reads the value of a tool result: a list of text and media parts, or else any JSON, which becomes text.
func resultParts(v any) []Part {
	list, _ := asList(v)
	var m Message
	for _, item := range list {
		o, _ := asObject(item)
		if len(o) == 1 && o["json"] != nil { // Bedrock
			m.addText(Text, JSONText(o["json"]))
			continue
		}
		p, known := contentPart(o)
		if !known || o["type"] == nil && len(o) > 1 { // data that happens to have a member "text"
			return NewText(Tool, JSONText(v)).Parts
		}
		m.add(p)
	}
	if len(list) == 0 {
		m.addText(Text, JSONText(v))
	}
	return m.Parts
}

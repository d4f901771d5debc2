package otlp

// This file reads the tool definitions that Langfuse's handler for LangChain appends to the messages of a call.

import "slices"

// cutAppendedTools splits a list into its messages and the tool definitions at its end. Each definition is the content
// of a tool message without a call id.
func cutAppendedTools(list []any) (messages, tools []any) {
	start := len(list)
	for start > 0 && appendedObject(list[start-1]) != nil {
		start--
	}
	// Results without an id have that form too, but follow a reply or each other.
	mayBeResults := true
	if start > 0 {
		before := asObject(list[start-1])
		mayBeResults = before["role"] != "user" && before["role"] != "system" && before["tool_call_id"] == nil
	}
	end := len(list)
	for end > start {
		content := appendedObject(list[end-1])
		if !definesFunction(content) && (mayBeResults || content["type"] == nil) { // a provider's own tool has only a type
			break
		}
		tools = append(tools, map[string]any(content))
		end--
	}
	slices.Reverse(tools)
	return list[:end], tools
}

// appendedObject returns the content of a tool message that has only an object, or nil.
func appendedObject(item any) object {
	o := asObject(item)
	if len(o) != 2 || o["role"] != "tool" {
		return nil
	}
	return asObject(o["content"])
}

// definesFunction reports whether an object is a function tool of OpenAI, Anthropic, Bedrock or Gemini.
func definesFunction(o object) bool {
	hasSchema := o["name"] != nil && asObject(o.value("input_schema", "parameters")) != nil
	return hasSchema || asObject(o.value("function", "toolSpec"))["name"] != nil || o.value("function_declarations", "functionDeclarations") != nil
}

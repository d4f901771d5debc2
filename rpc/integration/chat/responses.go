package chat

// This file translates a chat request for OpenAI's Responses API, and the reply back.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// An object keeps its members as JSON text, so that a schema keeps its order.
type object map[string]json.RawMessage

func (o object) kind() (kind string) {
	_ = json.Unmarshal(o["type"], &kind) // anything but a string is no kind
	return kind
}

// flat turns {"type": T, T: {members}} into {"type": T, members}.
func (o object) flat() object {
	var inner object
	if json.Unmarshal(o[o.kind()], &inner) != nil || inner == nil {
		return o
	}
	inner["type"] = o["type"]
	return inner
}

func (o object) setDefault(name, value string) {
	if o[name] == nil || string(o[name]) == "null" {
		o[name] = json.RawMessage(value)
	}
}

// convert decodes the JSON of one value into another.
func convert(from, to any) error {
	text, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, to)
}

type chatMessage struct {
	Role, Refusal string
	Content       json.RawMessage
	ToolCallID    string `json:"tool_call_id"`
	ToolCalls     []struct {
		ID       string
		Function struct{ Name, Arguments string }
	} `json:"tool_calls"`
}

// responsesRequest translates a chat request, and adds to notes what it leaves out. The provider stores nothing and runs no tool.
func responsesRequest(chat map[string]any, notes *Reply) (map[string]any, error) {
	var parsed struct {
		Messages []chatMessage
		Tools    []object
		Format   object `json:"response_format"`
	}
	if err := convert(chat, &parsed); err != nil {
		return nil, err
	}
	text := map[string]any{}
	body := map[string]any{"store": false}
	for _, name := range slices.Sorted(maps.Keys(chat)) {
		switch value := chat[name]; name {
		case "messages", "store": // messages become the input below, and store is always false
		case "model", "temperature", "top_p", "parallel_tool_calls", "service_tier":
			body[name] = value
		case maxTokens, maxCompletionTokens:
			body["max_output_tokens"] = cmp.Or(chat[maxCompletionTokens], value)
		case "reasoning_effort":
			body["reasoning"] = map[string]any{"effort": value}
		case "verbosity":
			text[name] = value
		case "response_format":
			text["format"] = parsed.Format.flat()
		case "tools":
			body[name] = responsesTools(parsed.Tools, notes)
		case "tool_choice":
			body[name] = responsesToolChoice(value)
		default:
			notes.drop(name)
		}
	}
	if len(text) > 0 {
		body["text"] = text
	}
	var err error
	body["input"], err = responsesInput(parsed.Messages)
	return body, err
}

func responsesTools(tools []object, notes *Reply) []object {
	functions := []object{}
	for _, tool := range tools {
		if tool.kind() != "function" {
			notes.warn(fmt.Sprintf("was called without the tool of type %.40q", tool.kind()))
			continue
		}
		function := tool.flat()
		function.setDefault("strict", "false") // the default of chat, but not of this API
		function.setDefault("parameters", `{"type":"object","properties":{}}`)
		functions = append(functions, function)
	}
	return functions
}

func responsesToolChoice(value any) any {
	var choice object
	if convert(value, &choice) != nil {
		return value
	}
	choice = choice.flat()
	var allowed []object
	if json.Unmarshal(choice["tools"], &allowed) != nil {
		return choice
	}
	for i, tool := range allowed {
		allowed[i] = tool.flat()
	}
	return map[string]any{"type": choice["type"], "mode": choice["mode"], "tools": allowed}
}

func responsesInput(messages []chatMessage) (items []map[string]any, err error) {
	for _, m := range messages {
		content, err := m.responsesContent()
		switch {
		case err != nil:
			return nil, err
		case m.Role == "tool":
			items = append(items, map[string]any{"type": "function_call_output", "call_id": m.ToolCallID, "output": content})
		case content != "" || len(m.ToolCalls) == 0:
			items = append(items, map[string]any{"type": "message", "role": m.Role, "content": content})
		}
		for _, call := range m.ToolCalls {
			items = append(items, map[string]any{
				"type": "function_call", "call_id": call.ID, "name": call.Function.Name, "arguments": call.Function.Arguments,
			})
		}
	}
	return items, nil
}

// responsesContent returns a string or a list of input parts. An assistant's message cannot have input parts.
func (m chatMessage) responsesContent() (any, error) {
	var parts []object
	hasParts := json.Unmarshal(m.Content, &parts) == nil && len(parts) > 0
	if !hasParts || m.Role == "assistant" {
		var text content
		err := convert(m.Content, &text)
		return string(text) + m.Refusal, err
	}
	for i, part := range parts {
		part = part.flat()
		switch part.kind() {
		case "text":
			part = object{"type": []byte(`"input_text"`), "text": part["text"]}
		case "image_url":
			part = object{"type": []byte(`"input_image"`), "image_url": part["url"], "detail": part["detail"]}
			part.setDefault("detail", `"auto"`)
		case "file":
			part["type"] = []byte(`"input_file"`)
		default:
			return nil, fmt.Errorf("it takes no part of type %.40q", part.kind())
		}
		parts[i] = part
	}
	return parts, nil
}

// responsesBody has the members that only a reply of the Responses API has.
type responsesBody struct {
	Status     string
	Incomplete struct{ Reason string } `json:"incomplete_details"`
	Output     []struct {
		Type, Name string
		CallID     string `json:"call_id"`
		Arguments  any
		Content    []struct{ Type, Text, Refusal string }
	}
}

func (b responsesBody) read(r *Reply) {
	for _, item := range b.Output {
		switch item.Type {
		case "message":
			for _, part := range item.Content {
				r.Text += part.Text
				r.Refusal += part.Refusal
			}
		case "function_call":
			function := map[string]any{"name": item.Name, "arguments": item.Arguments}
			r.ToolCalls = append(r.ToolCalls, map[string]any{"id": item.CallID, "type": "function", "function": function})
		}
	}
	switch {
	case b.Incomplete.Reason == "content_filter":
		r.FinishReason = "content_filter"
	case b.Status == "incomplete":
		r.FinishReason = "length"
	case b.Status != "completed" && b.Status != "":
		r.FinishReason = "error"
	case len(r.ToolCalls) > 0:
		r.FinishReason = "tool_calls"
	case len(b.Output) > 0:
		r.FinishReason = "stop"
	}
}

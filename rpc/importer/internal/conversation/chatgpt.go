package conversation

import (
	"encoding/json"
	"maps"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// reasoningAuthor is the tool under whose name ChatGPT exports the reasoning of its first reasoning models.
const reasoningAuthor = "a8km123"

// chatGPTMessage rewrites a node of a ChatGPT export in OpenAI chat form. An assistant message with a recipient is a
// tool call, and the content type says which member has the text.
func chatGPTMessage(node, m jsonvalue.Fields) jsonvalue.Fields {
	author := m.Object("author")
	content := m.Object("content")
	meta := m.Object("metadata")
	plain := jsonvalue.Fields{"role": author["role"], "id": node["id"], "parent": node["parent"],
		"timestamp": m["create_time"], "model": meta["model_slug"],
		"finish_reason": meta.Object("finish_details")["type"]}
	var parts []json.RawMessage
	for part := range rawjson.Elements(content["parts"]) {
		if f, err := jsonvalue.ParseFields(part); err == nil {
			part = f.Only("text").With("type", f["content_type"]).Encode()
		}
		parts = append(parts, part)
	}
	for _, key := range []string{"text", "result", "content", "user_profile", "user_instructions", "model_set_context", "summary"} {
		if content.FirstText(key) != "" {
			parts = append(parts, content[key])
		}
	}
	kind := content.FirstText("content_type")
	if HasRole(plain, message.Tool) && (author.FirstText("name") == reasoningAuthor ||
		meta.FirstText("initial_text") == "Thinking") {
		plain["role"] = jsonvalue.Quote("assistant")
		kind = "thoughts"
	}
	switch kind {
	case "thoughts", "reasoning_recap":
		for thought := range rawjson.Elements(content["thoughts"]) {
			f, _ := jsonvalue.ParseFields(thought)
			parts = append(parts, jsonvalue.Quote(f.FirstText("content", "summary")))
		}
		plain["reasoning_content"] = jsonvalue.Quote(joinLines(parts))
		plain["import_item"] = json.RawMessage("true")
		parts = nil
	case "user_editable_context", "model_editable_context": // custom instructions and memories
		plain["role"] = jsonvalue.Quote("system")
	case "system_error":
		plain["status"] = jsonvalue.Quote("error")
	default:
		hasKnownMember := content.Present("parts") || content.Present("text") || content.Present("result")
		if len(parts) == 0 && len(content) > 1 && !hasKnownMember {
			parts = append(parts, content.With("type", jsonvalue.Quote(kind)).Encode())
		}
	}
	switch recipient := m.FirstText("recipient"); {
	case HasRole(plain, message.Tool):
		plain["name"] = author["name"]
		plain["tool_call_id"] = jsonvalue.Quote("")
		for i, part := range parts {
			if part[0] == '"' {
				parts[i] = jsonvalue.Fields{"type": jsonvalue.Quote("text"), "text": part}.Encode()
			}
		}
	case HasRole(plain, message.Assistant) && recipient != "" && recipient != "all":
		plain["tool_calls"] = rawjson.ListOf([]json.RawMessage{jsonvalue.Fields{"name": jsonvalue.Quote(recipient),
			"arguments": jsonvalue.Quote(joinLines(parts))}.Encode()})
		plain["import_item"] = json.RawMessage("true")
		parts = nil
	case HasRole(plain, message.Assistant) && !plain.Present("import_item") && areBlank(parts):
		plain["role"] = jsonvalue.Quote("system") // an empty placeholder, which writes nothing
	}
	plain["content"] = jsonvalue.Quote("")
	if parts != nil {
		plain["content"] = rawjson.ListOf(parts)
	}
	maps.DeleteFunc(plain, func(_ string, raw json.RawMessage) bool { return raw == nil })
	return plain
}

// areBlank reports whether parts have no text and do not begin with an object.
func areBlank(parts []json.RawMessage) bool {
	return joinLines(parts) == "" && jsonvalue.FirstFields(rawjson.ListOf(parts)) == nil
}

// joinLines joins the strings of a list by line breaks.
func joinLines(list []json.RawMessage) string {
	var texts []string
	for _, raw := range list {
		if text, _ := rawjson.String(raw); text != "" {
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, "\n")
}

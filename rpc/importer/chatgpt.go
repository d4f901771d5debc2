package importer

import (
	"encoding/json"
	"maps"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// reasoningAuthor is the tool under whose name ChatGPT exports the reasoning of its first reasoning models.
const reasoningAuthor = "a8km123"

// chatGPTMessage rewrites a node of a ChatGPT export in OpenAI chat form. An assistant message with a recipient is a
// tool call, and the content type says which member has the text.
func chatGPTMessage(node, m fields) fields {
	author, content, meta := m.object("author"), m.object("content"), m.object("metadata")
	plain := fields{"role": author["role"], "id": node["id"], "parent": node["parent"], "timestamp": m["create_time"], "model": meta["model_slug"],
		"finish_reason": meta.object("finish_details")["type"]}
	var parts []json.RawMessage
	for part := range rawjson.Elements(content["parts"]) {
		if f, err := parseFields(part); err == nil {
			part = f.only("text").with("type", f["content_type"]).encode()
		}
		parts = append(parts, part)
	}
	for _, key := range []string{"text", "result", "content", "user_profile", "user_instructions", "model_set_context", "summary"} {
		if content.firstText(key) != "" {
			parts = append(parts, content[key])
		}
	}
	kind := content.firstText("content_type")
	if hasRole(plain, message.Tool) && (author.firstText("name") == reasoningAuthor || meta.firstText("initial_text") == "Thinking") {
		plain["role"], kind = quote("assistant"), "thoughts"
	}
	switch kind {
	case "thoughts", "reasoning_recap":
		for thought := range rawjson.Elements(content["thoughts"]) {
			f, _ := parseFields(thought)
			parts = append(parts, quote(f.firstText("content", "summary")))
		}
		plain["reasoning_content"], plain["import_item"], parts = quote(joinLines(parts)), json.RawMessage("true"), nil
	case "user_editable_context", "model_editable_context": // custom instructions and memories
		plain["role"] = quote("system")
	case "system_error":
		plain["status"] = quote("error")
	default:
		if len(parts) == 0 && len(content) > 1 && !content.present("parts") && !content.present("text") && !content.present("result") {
			parts = append(parts, content.with("type", quote(kind)).encode())
		}
	}
	switch recipient := m.firstText("recipient"); {
	case hasRole(plain, message.Tool):
		plain["name"], plain["tool_call_id"] = author["name"], quote("")
		for i, part := range parts {
			if part[0] == '"' {
				parts[i] = fields{"type": quote("text"), "text": part}.encode()
			}
		}
	case hasRole(plain, message.Assistant) && recipient != "" && recipient != "all":
		plain["tool_calls"] = listOf([]json.RawMessage{fields{"name": quote(recipient), "arguments": quote(joinLines(parts))}.encode()})
		plain["import_item"], parts = json.RawMessage("true"), nil
	case hasRole(plain, message.Assistant) && !plain.present("import_item") && joinLines(parts) == "" && firstFields(listOf(parts)) == nil:
		plain["role"] = quote("system") // an empty placeholder, which writes nothing
	}
	plain["content"] = quote("")
	if parts != nil {
		plain["content"] = listOf(parts)
	}
	maps.DeleteFunc(plain, func(_ string, raw json.RawMessage) bool { return raw == nil })
	return plain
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

package importer

import (
	"cmp"
	"encoding/json"
	"strings"
)

// isAnthropic recognises a message by its blocks.
func (f fields) isAnthropic() bool {
	if f.firstText("role") == "" {
		return false
	}
	if f.firstText("type") == "message" && f.firstText("role") == "assistant" && f.present("model") {
		return true
	}
	return anyMessage(elements(f["content"]), func(b fields) bool {
		switch b.firstText("type") {
		case "tool_use", "tool_result", "thinking", "redacted_thinking", "server_tool_use":
			return true
		case "image", "document":
			return b.object("source") != nil
		}
		return false
	})
}

// readAnthropicBlock reads one block of a content.
func readAnthropicBlock(b *blocks, f fields) bool {
	switch kind := f.firstText("type"); {
	case kind == "text":
		return b.addText(f.text("text"))
	case kind == "thinking":
		return b.addThought(f.text("thinking"))
	case kind == "tool_use" || kind == "server_tool_use":
		b.calls = append(b.calls, callBlock{id: f.firstText("id"), name: f.firstText("name"), parameters: f.value("input")})
	case strings.HasSuffix(kind, "tool_result"):
		r := resultBlock{id: f.firstText("tool_use_id"), failed: string(f["is_error"]) == "true"}
		r.text, r.metadata = anthropicResult(f["content"])
		b.results = append(b.results, r)
	default:
		return false
	}
	return true
}

// anthropicResult is the text of a result: a text, the texts of a list that has nothing else but pictures, or the content
// as it stands in the file.
func anthropicResult(raw json.RawMessage) (string, []pair) {
	f := fields{"content": raw}
	if len(raw) == 0 || raw[0] != '[' {
		return f.value("content"), nil
	}
	below := readBlocks(raw, func(b *blocks, f fields) bool { return b.addText(f.text("text")) })
	if len(below.faults) > 0 || len(below.texts) == 0 && len(below.other) > 0 {
		return string(raw), nil
	}
	return below.text(), below.custom()
}

// anthropicKeys are the members of a message that have a place of their own.
func anthropicKeys() []string {
	return []string{"role", "content", "type", "model", "usage", "stop_reason", "timestamp", "created_at", "created", "latency_ms", "duration_ms"}
}

// anthropicResponse says what a response is, from the message that holds its model, usage and the reason of its end.
func anthropicResponse(where string, f fields, b *blocks, spec responseSpec) responseSpec {
	spec.where, spec.text, spec.model, spec.finishReason = where, b.text(), f.firstText("model"), f.firstText("stop_reason")
	spec.usage = readUsage(f.object("usage"))
	spec.latencyMs = cmp.Or(f.whole("latency_ms"), f.whole("duration_ms"))
	spec.custom = append(spec.custom, b.custom()...)
	spec.custom = append(spec.custom, flatten(f.without(anthropicKeys()...))...)
	return spec
}

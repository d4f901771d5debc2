package importer

import "cmp"

// isAnthropic recognizes a message by its blocks.
func isAnthropic(f fields) bool {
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

// anthropicKeys are the members of a message that map to record fields.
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

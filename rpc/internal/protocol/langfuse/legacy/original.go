package legacy

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// originalPrefixes begin the attributes that say more about a call or a tool run than the fields of its observation.
var originalPrefixes = []string{
	"llm.input_messages.", "llm.prompts", "llm.finish_reason", "gen_ai.system_instructions", "gen_ai.response.id",
	"gen_ai.response.finish_reasons", "gen_ai.tool.name", "gen_ai.tool.call.", "tool.name", "ai.operationId", "ai.toolCall.",
	"ai.response.", "gcp.vertex.agent.tool_", "gen_ai.agent.name",
}

// originalAttributes restores attributes of an observation that reached Langfuse as an OTLP span. An export has them in
// metadata.attributes.
func (b *builder) originalAttributes() {
	metadata, _ := b.body["metadata"].(map[string]any)
	if text, isText := b.body["metadata"].(string); isText && json.Unmarshal([]byte(text), &metadata) != nil {
		return
	}
	attributes, _ := metadata["attributes"].(map[string]any)
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		if slices.ContainsFunc(originalPrefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) }) {
			b.set(key, attributes[key])
		}
	}
}

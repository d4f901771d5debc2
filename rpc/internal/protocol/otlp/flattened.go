package otlp

// This file reads messages that are spread over one attribute for each field.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// flattened reads messages that are spread over one attribute for each field, by OpenInference or else by OpenLLMetry.
func (s *span) flattened(openInference, openLLMetry string, fallback message.Role) []message.Message {
	var list []any
	for _, o := range s.attributes.indexed(openInference) {
		if !s.truncated || o["message.role"] != nil || fallback != message.User { // a reply without its role would become a prompt
			list = append(list, openInferenceMessage(o, fallback))
		}
	}
	if list == nil {
		for _, o := range s.attributes.indexed(openLLMetry) {
			if fallback == message.User && len(list) > 0 && o["role"] == nil {
				s.unaligned = true
				s.doubt("the input has messages without a role")
			}
			list = append(list, openLLMetryMessage(o, fallback))
		}
		list = withToolMessages(list)
	}
	return s.parse("the messages", list, fallback)
}

func roleOf(name string, fallback message.Role) string {
	role, _ := message.ParseRole(name)
	return cmp.Or(string(role), name, string(fallback))
}

var (
	blockTypes   = []string{"text", "input_text", "output_text", "image", "image_url", "input_audio", "tool_use", "tool_result", "thinking", "document"}
	blockMembers = []string{"text", "toolUse", "toolResult", "reasoningContent", "image", "document", "cachePoint"}
)

// blocksOrText decodes content that is a provider's list of blocks as JSON text. Any other JSON is the message's own
// text.
func blocksOrText(content any) any {
	if _, ok := content.(string); !ok {
		if asList(content) == nil && asObject(content) == nil {
			return message.JSONText(content)
		}
		return content
	}
	list := asList(decoded(content))
	for _, item := range list {
		o := asObject(item)
		isBlock := slices.Contains(blockTypes, o.text("type")) || len(o) == 1 && o.value(blockMembers...) != nil
		if !isBlock && !message.IsMedia(o) {
			return content
		}
	}
	if len(list) == 0 {
		return content
	}
	return list
}

package otlp

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"

// vercel is the telemetry of the Vercel AI SDK.
var vercel = convention{
	kinds: []kindAttribute{{key: "ai.operationId", overrides: true, values: map[string]kind{
		".dogenerate": modelSpan, ".dostream": modelSpan, "ai.toolcall": toolSpan,
	}}},
	keys: map[field][]string{
		namespace:     {"ai."},
		responseID:    {"ai.response.id"},
		responseModel: {"ai.response.model"},
		requestModel:  {"ai.model.id"},
		providerName:  {"ai.model.provider"},
		finishReason:  {"ai.response.finishReason"},
		messageList:   {"ai.prompt.messages"},
		toolList:      {"ai.prompt.tools"},
		toolName:      {"ai.toolCall.name"},
		toolCallID:    {"ai.toolCall.id"},
		toolArguments: {"ai.toolCall.args", "ai.toolCall.input"},
		toolResult:    {"ai.toolCall.result", "ai.toolCall.output"},
		tagList:       {"ai.telemetry.metadata.tags"},
		otherContent:  {"ai.response.text", "ai.response.object", "ai.response.toolCalls", "ai.response.reasoning", "ai.response.files"},
	},
}

func (s *span) vercelOutput() []message.Message {
	a := s.attributes
	content := a.value("ai.response.text", "ai.response.object")
	if files := asList(s.decodeAttribute("ai.response.files")); len(files) > 0 {
		content = append([]any{content}, files...)
	}
	calls := s.decodeAttribute("ai.response.toolCalls")
	if content == nil && calls == nil {
		return nil
	}
	m := map[string]any{"role": "assistant", "content": content, "tool_calls": calls, "reasoning": a["ai.response.reasoning"]}
	return s.parse("ai.response", m, message.Assistant)
}

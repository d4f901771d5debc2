package otlp

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// genAI is OpenTelemetry's semantic conventions for generative AI. events.go reads their events.
var genAI = convention{
	isRepeat: (*span).isFetch,
	kinds: []kindAttribute{{key: "gen_ai.operation.name", open: true, values: map[string]kind{
		"chat": modelSpan, "text_completion": modelSpan, "generate_content": modelSpan, "call_llm": modelSpan, "responses": modelSpan,
		"completion": modelSpan, "chat.completions": modelSpan, "execute_tool": toolSpan, "invoke_agent": agentSpan,
	}}},
	keys: map[field][]string{
		namespace:      {"gen_ai."},
		inputEvidence:  {"gen_ai.input.messages", "gen_ai.prompt"},
		outputEvidence: {"gen_ai.output.messages", "gen_ai.completion"},
		resultEvidence: {
			"gen_ai.usage.input_tokens", "gen_ai.usage.output_tokens", "gen_ai.usage.prompt_tokens",
			"gen_ai.usage.completion_tokens", "gen_ai.usage.total_tokens", "gen_ai.response.id",
			"gen_ai.response.finish_reasons",
		},
		responseID:    {"gen_ai.response.id"},
		responseModel: {"gen_ai.response.model"},
		requestModel:  {"gen_ai.request.model"},
		providerName:  {"gen_ai.provider.name", "gen_ai.system"},
		messageList:   {"gen_ai.input.messages"},
		toolList:      {"gen_ai.tool.definitions"},
		usageObject:   {rawUsageKey},
		promptName:    {"gen_ai.prompt.name"},
		promptVersion: {"gen_ai.prompt.version"},
		toolName:      {"gen_ai.tool.name"},
		toolCallID:    {"gen_ai.tool.call.id"},
		toolArguments: {"gen_ai.tool.call.arguments", "tool_arguments"},
		toolResult:    {"gen_ai.tool.call.result", "tool_response"},
		agentName:     {"gen_ai.agent.name"},
		agentSpanName: {"agent_name"},
		otherContent:  {"gen_ai.output.messages", "gen_ai.system_instructions", "gen_ai.retrieval.documents"},
	},
}

// isFetch reports whether a span retrieves a stored response, which uses no tokens.
func (s *span) isFetch() bool { return s.attributes["gen_ai.operation.name"] == "fetch_response" }

// fetched returns what a retrieved response adds to its call, which may have run in the background, or nil.
func (s *span) fetched() *request.Call {
	if !s.isFetch() || s.failed || s.text(responseID) == "" {
		return nil
	}
	c := s.detached().call()
	return &request.Call{
		Amendment: true, CallID: c.CallID, Start: s.start, End: s.end, Output: c.Output, Usage: c.Usage, FinishReason: c.FinishReason,
		Steps: c.Steps, HourWrites: c.HourWrites, WebSearches: c.WebSearches, Media: c.Media, ImageTool: c.ImageTool,
	}
}

// hasErrorType reports whether an operation names an error, and its status does not overrule that.
func (s *span) hasErrorType() bool {
	if s.succeeded || isAbsent(s.attributes["error.type"]) {
		return false
	}
	return s.attributes.value("gen_ai.operation.name", "gen_ai.request.model", "gen_ai.tool.name") != nil
}

// choices reads gen_ai.output.messages, in which each message is one choice. Some libraries send a message for each item
// of one reply instead. Those come from the Responses API, which has no choices, or have fewer finish reasons.
func (s *span) choices(callID string) []message.Message {
	const key = "gen_ai.output.messages"
	v := s.decodeAttribute(key)
	reasons := s.finishReasons()
	if len(asList(v)) < 2 {
		return s.parse(key, v, message.Assistant)
	}
	messages, err := message.ParseChoices(v)
	isItem := func(m message.Message) bool {
		isOnlyReasoning := m.Has(message.Reasoning) && len(m.Parts) == 1 && m.ToolCalls == nil
		return m.Role != message.Assistant || isOnlyReasoning
	}
	count, _ := s.attributes.count("gen_ai.request.choice.count")
	statesOneChoice := count == 1 || len(reasons) == 1 || strings.HasPrefix(callID, "resp_")
	isOneReply := count < 2 && (statesOneChoice || slices.ContainsFunc(messages, isItem))
	if err != nil || isOneReply {
		return s.parse(key, v, message.Assistant)
	}
	for i := range min(len(messages), len(reasons)) {
		messages[i].FinishReason = cmp.Or(messages[i].FinishReason, message.NormalizeFinishReason(reasons[i]))
	}
	return messages
}

// completion reads the output attribute of the first conventions, which holds messages as JSON or else plain text.
func (s *span) completion() []message.Message {
	const key = "gen_ai.completion"
	v := s.attributes.decoded(key)
	if readReply(v, nil).messages != nil && s.text(rawReply) == s.attributes.text(key) { // it was read as the raw reply
		return nil
	}
	if messages, err := message.Parse(v, ""); err == nil {
		return messages
	}
	text := s.attributes.text(key)
	if isCutOff(text) {
		s.warn(cutBySender, "%s is cut off; raise OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", key)
	}
	return []message.Message{message.NewText(message.Assistant, text)}
}

package otlp

// langfuse is the attributes of Langfuse's SDKs. partial.go reads the events of the older ones.
var langfuse = convention{
	kinds: []kindAttribute{{
		key:    "langfuse.observation.type",
		values: map[string]kind{"generation": modelSpan, "tool": toolSpan, "agent": agentSpan},
	}},
	isTool: isUntypedTool,
	keys: map[field][]string{
		namespace:       {"langfuse."},
		resultEvidence:  {"langfuse.observation.usage_details", "langfuse.observation.output"},
		responseModel:   {"langfuse.observation.model.name"},
		parameterObject: {"langfuse.observation.model.parameters"},
		rawRequest:      {"langfuse.observation.input"},
		rawReply:        {"langfuse.observation.output"},
		usageObject:     {"langfuse.observation.usage_details"},
		promptName:      {"langfuse.observation.prompt.name", "langfuse.prompt.name"},
		promptVersion:   {"langfuse.observation.prompt.version", "langfuse.prompt.version"},
		spanInput:       {"langfuse.observation.input"},
		spanOutput:      {"langfuse.observation.output"},
		toolArguments:   {"langfuse.observation.input"},
		toolResult:      {"langfuse.observation.output"},
		tagList:         {"langfuse.trace.tags", "langfuse.tags"},
	},
}

// isUntypedTool reports whether Langfuse gave its default type to the span of a tool call.
func isUntypedTool(s *span) bool {
	a := s.attributes
	return a.text("langfuse.observation.type") == "span" && a["gen_ai.tool.name"] != nil && a["gen_ai.tool.call.id"] != nil
}

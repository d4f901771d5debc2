package otlp

// langSmith is the export of LangSmith's SDK, which puts whole bodies into the first GenAI attributes.
var langSmith = convention{
	kinds: []kindAttribute{{
		key: "langsmith.span.kind", overrides: true,
		values: map[string]kind{"llm": modelSpan, "tool": toolSpan, "agent": agentSpan},
	}},
	keys: map[field][]string{
		namespace:   {"langsmith.span."},
		rawRequest:  {"gen_ai.prompt"},
		rawReply:    {"gen_ai.completion"},
		usageObject: {"langsmith.metadata.usage_metadata"},
	},
}

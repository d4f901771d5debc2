package otlp

// googleADK is what Google's Agent Development Kit adds to the GenAI conventions.
var googleADK = convention{
	keys: map[field][]string{
		namespace:      {"gcp.vertex.agent."},
		resultEvidence: {"gcp.vertex.agent.llm_request"},
		rawRequest:     {"gcp.vertex.agent.llm_request"},
		rawReply:       {"gcp.vertex.agent.llm_response"},
		toolArguments:  {"gcp.vertex.agent.tool_call_args"},
		toolResult:     {"gcp.vertex.agent.tool_response"},
	},
}

package otlp

import (
	"regexp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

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

// adkNativeModel matches the models of ADK's Gemini and Anthropic clients, which count reasoning once.
var adkNativeModel = regexp.MustCompile(`^(apigee/(.*/)?)?(gemini|gemma|claude)[^/]*$|^(projects|publishers|models|tunedModels)/`)

// checkADKReasoning warns about an output count to which ADK has added the reasoning tokens that it already included.
// The count stays, because most of ADK's reports have no total that could confirm a correction. u may be nil.
func (s *span) checkADKReasoning(u *message.Usage) {
	mayCountTwice := u != nil && u.Reasoning != 0 && u.Completion >= 2*u.Reasoning
	if !mayCountTwice || s.attributes["gcp.vertex.agent.invocation_id"] == nil {
		return
	}
	if model := s.text(requestModel); model != "" && !adkNativeModel.MatchString(model) {
		s.note(tokens, "the output tokens probably include the reasoning tokens twice: Google ADK adds them again for this model")
	}
}

package otlp

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
)

// logfire is the attributes of Pydantic Logfire.
var logfire = convention{
	prepare:  (*span).restoreStreamStart,
	isRepeat: (*span).isPreliminary,
	keys: map[field][]string{
		namespace:     {"request_data"},
		inputEvidence: {"request_data"},
		rawRequest:    {"request_data"},
		rawReply:      {"response_data"},
		otherContent:  {"events"},
	},
}

// isPreliminary reports whether a Logfire span only announces what another span will report whole. It is a placeholder
// for a span that has begun, or a request that opened a stream: that has no reply, and its sibling repeats the input.
func (s *span) isPreliminary() bool {
	a := s.attributes
	if a["logfire.span_type"] == "pending_span" {
		return true
	}
	sentRequest := a["logfire.span_type"] == "span" && a["request_data"] != nil && !s.failed
	return sentRequest &&
		a.value("response_data", "events", "gen_ai.output.messages", "gen_ai.response.id", "gen_ai.usage.input_tokens") == nil
}

// restoreStreamStart corrects the start of a streamed reply, which Logfire reports when it ends, in a span of no length.
func (s *span) restoreStreamStart() {
	seconds, _ := s.attributes["duration"].(float64)
	hasDuration := seconds > 0 && seconds < maxStreamSeconds
	if s.attributes["logfire.span_type"] == "log" && hasDuration && !s.end.IsZero() {
		s.start = s.end.Add(-time.Duration(seconds * float64(time.Second)))
	}
}

// logfireScope returns the group of a run of the OpenAI Agents SDK, or the agent of one of its turns.
func (s *span) logfireScope() ingest.Scope {
	switch a := s.attributes; {
	case a["agent_trace_id"] != nil && !isAbsent(a["group_id"]):
		return ingest.Scope{Session: a.text("group_id")}
	case a["logfire.span_type"] != nil && a["turn"] != nil:
		return ingest.Scope{Agent: a.name("agent_name")}
	}
	return ingest.Scope{}
}

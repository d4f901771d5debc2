package otlp

// This file reads the thread of an agent framework, which instrumentations copy from a run's metadata.

import (
	"cmp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// runMetadataPrefixes begin the attributes that hold one entry of a run's metadata each.
var runMetadataPrefixes = []string{
	"langsmith.metadata.", "langfuse.observation.metadata.", "langfuse.trace.metadata.", "traceloop.association.properties.",
}

// threadScope returns the LangGraph thread or the Agents SDK group of a span, with the user and the agent of its run.
// Metadata without a thread is the application's own, and says nothing about the session.
func (s *span) threadScope() scope {
	a, whole := s.attributes, object(nil)
	ofAgentsSDK := a["agent_trace_id"] != nil // Logfire's span for a whole run
	if text, isText := a["metadata"].(string); !isText || ofAgentsSDK || strings.Contains(text, `"thread_id"`) {
		whole = a.object("metadata")
	}
	entry := func(key string) string {
		v := whole.value(key)
		for _, prefix := range runMetadataPrefixes {
			if v != nil {
				break
			}
			v = a.value(prefix + key)
			if text, isText := v.(string); isText && strings.HasPrefix(prefix, "langfuse.") {
				v = unquote(text)
			}
		}
		return unmasked(message.JSONText(v))
	}
	thread := entry("thread_id")
	if ofAgentsSDK && a["group_id"] != "null" {
		thread = cmp.Or(s.identifier([]string{"group_id"}), thread)
	}
	switch {
	case thread != "":
		user, agent := entry("user_id"), entry("lc_agent_name")
		return scope{Session: thread, User: clip(user, graph.MaxNameBytes), Agent: clip(agent, graph.MaxNameBytes)}
	case a["logfire.span_type"] != nil && a["turn"] != nil:
		return scope{Agent: a.name("agent_name")}
	}
	return scope{}
}

// addThread completes a link with the thread of its span. What the span's convention states takes precedence.
func (s *span) addThread(l *link) {
	thread := s.threadScope()
	l.Session, l.User, l.Agent = cmp.Or(l.Session, thread.Session), cmp.Or(l.User, thread.User), cmp.Or(l.Agent, thread.Agent)
}

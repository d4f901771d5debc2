package otlp

import "strings"

// beeAI is the early form of OpenInference's instrumentation of BeeAI, as Langfuse exports it. Each span is an event, and
// lasts until the end of the agent's run.
var beeAI = convention{isTool: isBeeAIToolResult}

// isBeeAIToolResult reports whether a span is the update of a ReAct agent that has the result of a tool. The events of the
// tools themselves lack the name, and some tools send none. With OpenInference's kinds, those events count as the runs.
func isBeeAIToolResult(s *span) bool {
	if !strings.HasPrefix(s.name, "agent.react.update-") || s.attributes["openinference.span.kind"] != nil {
		return false
	}
	return s.attributes.text("tool.name") != "" && s.attributes.value("langfuse.observation.output") != nil
}

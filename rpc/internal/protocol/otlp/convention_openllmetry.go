package otlp

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"

// openLLMetry is what Traceloop's instrumentations add to the GenAI conventions.
var openLLMetry = convention{
	kinds: []kindAttribute{
		{key: "llm.request.type", open: true, values: map[string]kind{"chat": modelSpan, "completion": modelSpan}},
		{key: "traceloop.span.kind", values: map[string]kind{"llm": modelSpan, "tool": toolSpan, "agent": agentSpan}},
	},
	keys: map[field][]string{
		namespace:        {"traceloop."},
		inputEvidence:    {"gen_ai.prompt.0.content", "gen_ai.prompt.0.role"},
		outputEvidence:   {"gen_ai.completion.0.content", "gen_ai.completion.0.role"},
		promptName:       {"traceloop.prompt.key"},
		promptVersion:    {"traceloop.prompt.version"},
		spanInput:        {"traceloop.entity.input", "gen_ai.task.input"},
		spanOutput:       {"traceloop.entity.output", "gen_ai.task.output"},
		toolName:         {"traceloop.entity.name"},
		toolArguments:    {"traceloop.entity.input"},
		agentSpanName:    {"traceloop.entity.name"},
		flattenedContent: {"llm.request.functions.", "gen_ai.prompt.", "gen_ai.completion."},
	},
}

func openLLMetryMessage(o object, fallback message.Role) map[string]any {
	var calls []any
	for _, c := range o.indexed("tool_calls.") {
		calls = append(calls, map[string]any(unflatten(c)))
	}
	if calls == nil && o["function_call.name"] != nil {
		calls = []any{o.below("function_call.")}
	}
	return map[string]any{
		"role": roleOf(o.text("role"), fallback), "content": blocksOrText(o.value("content", "user")), "tool_calls": calls,
		"tool_call_id": o["tool_call_id"], "finish_reason": o["finish_reason"],
	}
}

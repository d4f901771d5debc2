package message

// This file reads Gemini's Interactions API, whose input and output are lists of steps.

import (
	"cmp"
	"slices"
	"strings"
)

var (
	stepRoles = map[string]Role{"user_input": User, "model_output": Assistant, "system_input": System}
	// contentTypes are the types of the parts of a step.
	contentTypes = []string{"text", "image", "audio", "video", "document"}
	// pendingMembers are those of an interaction that has no steps yet.
	pendingMembers = strings.Fields("id status model agent created usage service_tier previous_interaction_id")
	// interactionReasons has the finish reason for each status that ends a call.
	interactionReasons = map[string]string{
		"completed": "stop", "idle": "stop", "requires_action": "tool_calls", "failed": "error", "cancelled": "abandoned",
		"incomplete": "length", "budget_exceeded": "length", "requires_continuation": "length",
	}
)

// parseStep reads a step, or returns nil. Tool calls and the results of functions are items as in the Responses API.
func parseStep(o object, kind string) []Message {
	r := reader{message: Message{Role: cmp.Or(stepRoles[kind], Assistant), IsStep: true}}
	switch {
	case stepRoles[kind] != "":
		hasOtherText := o["content"] == nil && unreadText(o) != ""
		if hasOtherText || r.content(o["content"]) != nil {
			return nil
		}
	case kind == "thought" && (len(o) == 1 || o.value("summary", "signature") != nil):
		r.message.noteOmitted(o)
		r.message.addText(Reasoning, cmp.Or(o.text("summary"), reasoningText(o)))
	case isHostedResult(o):
		r.message.addText(Other, JSONText(map[string]any(o)))
	default:
		return nil
	}
	return r.messages()
}

// isHostedResult reports whether a step is the result of one of Google's own tools.
func isHostedResult(o object) bool {
	return strings.HasSuffix(o.text("type"), "_result") && o["call_id"] != nil && resultOf(o) == nil
}

// joinContent returns an input that lists only parts as one user message, and any other input as it is.
func joinContent(input any) any {
	list, _ := asList(input)
	isMessage := func(v any) bool {
		o, _ := asObject(v)
		return o["role"] != nil || !slices.Contains(contentTypes, o.text("type"))
	}
	if len(list) < 2 || slices.ContainsFunc(list, isMessage) {
		return input
	}
	return map[string]any{"role": string(User), "content": list}
}

func isInteraction(o object) bool {
	isOtherReply := o.value("choices", "candidates", "output", "content", "parts", "message", "type", "role") != nil
	status := o.text("status")
	isRunning := status == "in_progress" || status == "queued"
	hasKnownStatus := isRunning || interactionReasons[status] != ""
	if isOtherReply || !hasKnownStatus {
		return o["object"] == "interaction"
	}
	isUnknown := func(name string) bool { return !slices.Contains(pendingMembers, name) }
	namesCall := o["id"] != nil && (isRunning || o.value("model", "agent", "usage") != nil)
	isPending := namesCall && !slices.ContainsFunc(o.names(), isUnknown)
	return isPending || o["object"] == "interaction" || o.value("steps", "errors", "updated") != nil
}

func parseInteraction(o object) (Response, error) {
	r := Response{ID: o.text("id"), Model: o.text("model", "agent"), Error: interactionError(o)}
	steps := o["steps"]
	if steps == nil { // Lyria's models still return a list of parts
		steps = map[string]any{"type": "model_output", "content": o["outputs"]}
	}
	messages, problem := parseList(steps, Assistant)
	if problem != nil {
		return Response{}, problem.under(".steps")
	}
	r.Messages = asOneReply(withoutInput(messages))
	r.Messages[0].FinishReason = interactionReasons[o.text("status")]
	err := r.addUsage(o)
	return r, err
}

// withoutInput returns the output among the messages of an interaction, which may repeat its input.
func withoutInput(messages []Message) []Message {
	start := 0
	for i, m := range messages {
		if m.Role == User || i == start && m.Role != Assistant {
			start = i + 1
		}
	}
	return messages[start:]
}

// asOneReply joins the steps of the model. The results of the functions that an agent ran between them follow.
func asOneReply(messages []Message) []Message {
	replies := []Message{{Role: Assistant}}
	var results []Message
	for _, m := range messages {
		switch m.Role {
		case Assistant:
			replies = append(replies, m)
		case Tool:
			results = append(results, m)
		}
	}
	return append(Merge(replies), results...)
}

// interactionError returns why an interaction failed, or "". One that succeeded may list errors too.
func interactionError(o object) string {
	if o["status"] != "failed" {
		return ""
	}
	causes := append(o.objects("errors"), o.object("error"))
	for _, step := range o.objects("steps") {
		causes = append(causes, step.object("error"))
	}
	for _, cause := range causes {
		if text := cause.text("message", "code"); text != "" {
			return text
		}
	}
	return "the interaction failed"
}

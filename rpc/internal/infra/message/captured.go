package message

import (
	"slices"
)

// Redacted is what OpenInference sends in place of content that it is configured to hide.
const Redacted = "__REDACTED__"

// The reason and the message of the warning that tells a captured, empty answer from one that was not captured.
const (
	EmptyAnswerReason  = "empty_answer"
	EmptyAnswerMessage = "the model's answer is empty"
)

// HasSubstance reports whether a message has content or tool calls.
func HasSubstance(m Message) bool { return HasContent(m) || len(m.ToolCalls) > 0 }

// HasContent reports whether the parts of a message were captured.
func HasContent(m Message) bool { return len(m.Parts) > 0 && m.Text() != Redacted }

// AsOutput drops messages whose content was not captured, and corrects roles that an output cannot have.
func AsOutput(messages []Message) []Message {
	messages = slices.DeleteFunc(messages, func(m Message) bool { return !HasSubstance(m) })
	for i, m := range messages {
		if m.Role != Tool {
			messages[i].Role = Assistant
		}
	}
	return messages
}

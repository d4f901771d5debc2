package otlp

// This file completes the messages of a convention from the raw request or reply. Instrumentations flatten text and tool
// calls, and leave out files, audio, hosted tools and the error mark of a tool result.

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// withRaw completes messages with the content that only their raw form has. A complete message is kept unchanged, so that
// its digest does not depend on the rest of the history. replaced is true if any message was replaced.
func (s *span) withRaw(messages []message.Message, body any, fallback message.Role) (_ []message.Message, replaced bool) {
	if _, isText := body.(string); isText || body == nil {
		return messages, false
	}
	raw, err := message.Parse(body, fallback)
	if err != nil { // the span keeps the attribute
		s.unaligned = s.unaligned || fallback == message.User
		return messages, false
	}
	copyErrors(messages, raw)
	if slices.ContainsFunc(messages, message.Message.HasPlaceholder) { // the application asked to hide it
		s.unaligned = s.unaligned || fallback == message.User
		return messages, false
	}
	for i := range raw {
		raw[i].Parts = slices.DeleteFunc(raw[i].Parts, func(p message.Part) bool {
			return p.Kind == message.Other && strings.HasPrefix(p.Text, `{"cachePoint":`) // it moves with every call
		})
	}
	own := withoutInstructions(messages)
	raw = withoutInstructions(raw)
	if !slices.EqualFunc(own, raw, func(a, b message.Message) bool { return a.Role == b.Role }) {
		s.unaligned = s.unaligned || fallback == message.User
		if !hasMore(raw, own) {
			return messages, false
		}
		return slices.Concat(messages[:len(messages)-len(own)], raw), true
	}
	for i := range own {
		own[i].IsError = own[i].IsError || raw[i].IsError // Gemini's results may have no id
		if hasMore(raw[i:i+1], own[i:i+1]) {
			own[i].Parts = raw[i].Parts
			own[i].ToolCalls = raw[i].ToolCalls
			replaced = true
		}
	}
	return messages, replaced
}

// withoutInstructions returns the messages after the system prompts, which a provider may take separately.
func withoutInstructions(messages []message.Message) []message.Message {
	for len(messages) > 0 && messages[0].Role.IsInstruction() {
		messages = messages[1:]
	}
	return messages
}

// copyErrors marks the tool results that have the id of an error in the raw messages.
func copyErrors(messages, raw []message.Message) {
	failed := map[string]bool{}
	for _, m := range raw {
		if m.IsError && m.ToolCallID != "" {
			failed[m.ToolCallID] = true
		}
	}
	for i, m := range messages {
		messages[i].IsError = m.IsError || m.Role == message.Tool && failed[m.ToolCallID]
	}
}

// hasMore reports whether raw messages have the text of their flattened form, and content that it lacks.
func hasMore(raw, flat []message.Message) bool {
	if weight(raw) <= weight(flat) {
		return false
	}
	var all strings.Builder
	for _, m := range raw {
		all.WriteString(withoutSpace(m.Text()))
	}
	rest := all.String()
	for _, m := range flat {
		if m.Role == message.Tool { // libraries format results differently
			continue
		}
		var found bool
		_, rest, found = strings.Cut(rest, withoutSpace(m.Text()))
		if !found {
			return false
		}
	}
	return true
}

// weight measures what flattening loses: messages with content, parts other than text, and the results of hosted tools.
func weight(messages []message.Message) (n int) {
	for _, m := range messages {
		if len(m.Parts)+len(m.ToolCalls) > 0 {
			n++
		}
		for _, p := range m.Parts {
			if p.Kind != message.Text {
				n += 2
			}
		}
		for _, run := range m.HostedRuns() {
			if run.Arguments != "" || run.Result != nil && *run.Result != "" {
				n++
			}
		}
	}
	return n
}

func withoutSpace(text string) string { return strings.Join(strings.Fields(text), "") }

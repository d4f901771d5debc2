package console

// This file renders the answers and the messages of Try like those of a trace.

import (
	"encoding/json"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// chatEntry converts a decoded chat message. It returns nil for anything else.
func (f *formatter) chatEntry(value any) *entry {
	parsed, err := message.Parse(value, message.Assistant)
	if err != nil || len(parsed) != 1 {
		return nil
	}
	m := parsed[0]
	e := &entry{Kind: string(m.Role)}
	f.setBody(e, m.Text())
	b := builder{formatter: f, limits: wholeLimits}
	b.addParts(e, "", m.Parts)
	for _, call := range m.ToolCalls {
		e.Tools = append(e.Tools, &entry{Name: call.Name, Summary: excerpt(call.Arguments, 160), Arguments: f.data(call.Arguments)})
	}
	return e
}

// Answer is answerEntry for the template.
func (*tryForm) Answer(chatMessage map[string]any) *entry { return answerEntry(chatMessage) }

// answerEntry renders the chat message of an answer. It returns nil if that is empty.
func answerEntry(chatMessage map[string]any) *entry {
	e := newFormatter().chatEntry(chatMessage)
	if e == nil {
		return nil
	}
	hasParts := len(e.Tools)+len(e.Media) > 0
	if e.Body == "" && e.Error == "" && !hasParts {
		return nil
	}
	return e
}

// addPreviews renders the messages that are more than text. One that is not valid keeps only its field.
func addPreviews(messages []editedMessage) {
	f := newFormatter()
	for i, m := range messages {
		if m.Role != jsonChoice && m.Members == "" {
			continue
		}
		var value map[string]any
		raw, err := m.encode()
		if err == nil && json.Unmarshal(raw, &value) == nil {
			messages[i].Preview = f.chatEntry(value)
		}
	}
}

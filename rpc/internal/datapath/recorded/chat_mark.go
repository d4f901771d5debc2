package recorded

// A line of `dataset export --format chat` has only messages: no id, source or user. If Ada is erased after the export, only
// those messages show that a line was her item. This file makes their mark, which is the same for the item and for its line.

import (
	"encoding/json"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// A markedMessage is the part of a message that a mark covers.
type markedMessage struct {
	Role      string
	Content   any
	ToolCalls any `json:"tool_calls"`
}

// ChatMark returns the mark of the input and the expected output of a dataset item, which are JSON.
func ChatMark(d subject.Digester, input, expectedOutput string) []byte {
	messages := slices.Concat(markedMessages(input, "user"), markedMessages(expectedOutput, "assistant"))
	text, _ := json.Marshal(messages) // they were decoded from JSON
	return d.Sum("erased chat", string(text))[:MarkBytes]
}

// markedMessages reads a message, a list of them or a request, as the export does. Any other value is the content of one
// message with the role.
func markedMessages(value, role string) []markedMessage {
	if value == "" {
		return nil
	}
	raw := []byte(value)
	var single markedMessage
	isSingle := json.Unmarshal(raw, &single) == nil && single.Role != ""
	if isSingle && (single.Content != nil || single.ToolCalls != nil) {
		return []markedMessage{single}
	}
	var request struct{ Messages []markedMessage }
	isList := json.Unmarshal(raw, &request) == nil || json.Unmarshal(raw, &request.Messages) == nil
	if isList && len(request.Messages) > 0 && request.Messages[0].Role != "" {
		return request.Messages
	}
	_ = json.Unmarshal(raw, &value) // any value but a string stays JSON text
	return []markedMessage{{Role: role, Content: value}}
}

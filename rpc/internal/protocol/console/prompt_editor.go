package console

// This file converts between the JSON of a list of messages and the fields of the message editor.

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// The choices of a message's role that are no roles.
const (
	placeholderChoice = "placeholder"
	jsonChoice        = "JSON"
)

// An editedMessage is one message of the form. Members is a JSON object of what the form has no field for, or empty.
// It includes the exact content if a textarea would alter that.
type editedMessage struct {
	Role, Content, Members string
	// Preview is set only by addPreviews.
	Preview *entry
}

// Roles returns the choices, which include the message's own role.
func (m editedMessage) Roles() []string {
	roles := []string{"system", "developer", "user", "assistant", placeholderChoice, jsonChoice}
	if !slices.Contains(roles, m.Role) {
		roles = append(roles, m.Role)
	}
	return roles
}

// EditedMessages returns the messages of the submitted form, or else those of a JSON array and an empty one.
func (v *visit) EditedMessages(text string) []editedMessage {
	if typed := v.typedMessages(); typed != nil {
		return typed
	}
	return append(newEditedMessages(text), editedMessage{Role: "user"})
}

// BlankMessages returns the messages of the submitted form, or else the empty ones that begin a conversation.
func (v *visit) BlankMessages() []editedMessage {
	if typed := v.typedMessages(); typed != nil {
		return typed
	}
	return []editedMessage{{Role: "system"}, {Role: "user"}}
}

func (v *visit) typedMessages() (all []editedMessage) {
	form := v.r.PostForm
	for i := range min(len(form["role"]), len(form["content"]), len(form["members"])) {
		all = append(all, editedMessage{Role: form["role"][i], Content: asField(form["content"][i]), Members: form["members"][i]})
	}
	return all
}

func newEditedMessages(text string) (all []editedMessage) {
	var messages []json.RawMessage
	_ = json.Unmarshal([]byte(text), &messages) // the server has validated it
	for _, raw := range messages {
		all = append(all, newEditedMessage(raw))
	}
	return all
}

func newEditedMessage(raw json.RawMessage) editedMessage {
	var members map[string]json.RawMessage
	var m editedMessage
	err := json.Unmarshal(raw, &members)
	roleKey, contentKey := "role", "content"
	if string(members["type"]) == `"placeholder"` {
		roleKey, contentKey = "type", "name"
	}
	err = cmp.Or(err, json.Unmarshal(members[roleKey], &m.Role), json.Unmarshal(members[contentKey], &m.Content))
	isReservedRole := roleKey == "role" && (m.Role == jsonChoice || m.Role == placeholderChoice)
	if err != nil || m.isBlank() || isReservedRole {
		return editedMessage{Role: jsonChoice, Content: indentedValue(raw)}
	}
	delete(members, roleKey)
	if asField(m.Content) == m.Content {
		delete(members, contentKey)
	}
	m.Content = asField(m.Content)
	if len(members) > 0 {
		m.Members = indentedValue(members)
	}
	return m
}

func (m editedMessage) isBlank() bool { return strings.TrimSpace(m.Content) == "" }

// lastQuestionIndex returns the position of the user's last message, or 0.
func lastQuestionIndex(messages []editedMessage) (last int) {
	for i, m := range messages {
		if m.Role == "user" && !m.isBlank() {
			last = i
		}
	}
	return last
}

func (m editedMessage) encode() (raw json.RawMessage, err error) {
	if m.Role == jsonChoice {
		err = json.Unmarshal([]byte(m.Content), &raw)
		return raw, err
	}
	var members map[string]json.RawMessage
	if err := json.Unmarshal([]byte(cmp.Or(m.Members, "{}")), &members); err != nil {
		return nil, err
	}
	var exact string
	if json.Unmarshal(members["content"], &exact) == nil && asField(exact) == m.Content {
		m.Content = exact
	}
	delete(members, "content")
	text := `{"role":` + indentedValue(m.Role) + `,"content":` + indentedValue(m.Content)
	if m.Role == placeholderChoice {
		delete(members, "name")
		text = `{"type":"placeholder","name":` + indentedValue(strings.TrimSpace(m.Content))
	}
	if len(members) == 0 {
		return []byte(text + "}"), nil
	}
	return []byte(text + "," + strings.TrimPrefix(indentedValue(members), "{")), nil
}

// encodeMessages returns the messages as a JSON array, without the empty ones.
func encodeMessages(edited []editedMessage) (string, error) {
	var messages []json.RawMessage
	for i, m := range edited {
		isToolCallOrResult := strings.Contains(m.Members, `"tool_call`)
		if m.isBlank() && !isToolCallOrResult {
			continue
		}
		raw, err := m.encode()
		if err != nil {
			return "", badRequest("Message %d is not valid JSON: %v.", i+1, err)
		}
		messages = append(messages, raw)
	}
	if len(messages) == 0 {
		return "", badRequest("The form needs a message.")
	}
	return message.JSONText(messages), nil
}

// submittedPrompt returns the text of the form's prompt, which for a chat prompt is its messages as JSON.
func (v *visit) submittedPrompt() (string, error) {
	if !v.Submitted("role") {
		return v.field("text"), nil
	}
	return encodeMessages(v.typedMessages())
}

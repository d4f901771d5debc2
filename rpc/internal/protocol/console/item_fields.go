package console

// This file converts between the JSON values of a dataset item and the fields of its form.

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

const (
	// maxEditedMessages and maxIndentedBytes keep a form within its limits. A larger value is edited as compact JSON.
	maxEditedMessages = 1000
	maxIndentedBytes  = 1 << 20
)

// An itemField is one value of an item in the form.
type itemField struct {
	Name, Label string
	// Text is what the textarea shows, unless Messages has a JSON array for the message editor.
	Text, Messages string
	IsJSON         bool
	// stored is the value as JSON, or "". If member is set, the form shows only that member of it.
	stored, member string
}

func newJSONField(name, label, stored string) itemField {
	f := itemField{Name: name, Label: label, stored: stored, Text: stored, IsJSON: true}
	if indented := indentedValue(json.RawMessage(stored)); len(indented) <= maxIndentedBytes {
		f.Text = indented
	}
	return f
}

// newTextField shows a string, or a message that has nothing but a text, as text. Any other value is shown as JSON.
func newTextField(name, label, stored string) itemField {
	f := itemField{Name: name, Label: label, stored: stored}
	shown := []byte(stored)
	if members, _ := rawjson.SplitObject(shown); len(members) == 2 && rawjson.Find(members, "role").Value != nil {
		f.member = "content"
		shown = rawjson.Find(members, f.member).Value
	}
	if stored != "" && json.Unmarshal(shown, &f.Text) != nil {
		return newJSONField(name, label, stored)
	}
	return f
}

// newInputField is newTextField, but gives a list of messages, or those of a request, to the message editor.
func newInputField(name, label, stored string) itemField {
	f := itemField{Name: name, Label: label, stored: stored, Messages: stored}
	if members, isObject := rawjson.SplitObject([]byte(stored)); isObject {
		f.member = "messages"
		f.Messages = string(rawjson.Find(members, f.member).Value)
	}
	var messages []struct{ Role string }
	isChat := json.Unmarshal([]byte(f.Messages), &messages) == nil && len(messages) > 0 && messages[0].Role != ""
	if !isChat || len(messages) > maxEditedMessages {
		return newTextField(name, label, stored)
	}
	return f
}

// submitted returns the value as PutItem takes it: "" if the user has not changed it, and null if the user has cleared it.
func (f itemField) submitted(v *visit) (string, error) {
	if f.Name == "input" && v.Submitted("role") {
		return f.submittedMessages(v)
	}
	text := v.field(f.Name)
	isJSON := v.Submitted(f.Name + "_is_json")
	isUnchanged := text == asField(f.Text) && isJSON == f.IsJSON
	switch {
	case !v.Submitted(f.Name) || isUnchanged:
		return "", nil
	case strings.TrimSpace(text) == "":
		return "null", nil
	case !isJSON:
		return f.replacing("content", indentedValue(text)), nil
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, []byte(text)); err != nil {
		return "", badRequest("%s is not valid JSON: %v.", f.Label, err)
	}
	return compact.String(), nil
}

func (f itemField) submittedMessages(v *visit) (string, error) {
	typed, err := encodeMessages(v.typedMessages())
	shown, _ := encodeMessages(newEditedMessages(f.Messages)) // a new item has none
	if err != nil || typed == shown {
		return "", err
	}
	return f.replacing("messages", typed), nil
}

// replacing returns the stored object with a new value of the member, if the form shows only that, or else the value.
func (f itemField) replacing(member, value string) string {
	if f.member != member {
		return value
	}
	members, _ := rawjson.SplitObject([]byte(f.stored))
	for i := range members {
		if members[i].Name == member {
			members[i].Value = []byte(value)
		}
	}
	return string(rawjson.JoinObject(members))
}

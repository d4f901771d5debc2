package compose

import (
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Replace exchanges the texts of the version that a conversation was made from, which may be nil, for those of another. It
// keeps all that the application added. It reports false if the versions have different roles, a value is unknown, or an old
// text is not found.
func Replace(old, next *pb.Prompt, values Values, conversation []*structpb.Struct) ([]*structpb.Struct, bool) {
	before, after := messagesOf(old), messagesOf(next)
	sameShape := func(a, b *structpb.Struct) bool {
		return field(a, "role") == field(b, "role") && len(texts(a)) == len(texts(b))
	}
	if old == nil || !slices.EqualFunc(before, after, sameShape) {
		return nil, false
	}
	var changed []*structpb.Struct
	for _, m := range conversation {
		changed = append(changed, proto.CloneOf(m))
	}
	recorded, given := &compiler{Values: Values{Recorded: values.Recorded}}, &compiler{Values: values}
	for i, m := range before {
		for j, text := range texts(m) {
			from := Substitute(text.GetStringValue(), recorded.value)
			to := Substitute(texts(after[i])[j].GetStringValue(), given.value)
			if from == to {
				continue
			}
			found := findLast(changed, field(m, "role"), from)
			if found == nil {
				return nil, false
			}
			found.Kind = &structpb.Value_StringValue{StringValue: strings.Replace(found.GetStringValue(), from, to, 1)}
		}
	}
	return changed, recorded.err == nil && given.err == nil
}

// Occurs reports whether a conversation has every text of a version, compiled with the recorded values.
func Occurs(prompt *pb.Prompt, recorded map[string]json.RawMessage, conversation []*structpb.Struct) bool {
	c := &compiler{Values: Values{Recorded: recorded}}
	for _, m := range messagesOf(prompt) {
		for _, text := range texts(m) {
			if findLast(conversation, field(m, "role"), Substitute(text.GetStringValue(), c.value)) == nil {
				return false
			}
		}
	}
	return true
}

// messagesOf returns a text prompt as one message without a role.
func messagesOf(prompt *pb.Prompt) []*structpb.Struct {
	if len(prompt.GetMessages()) > 0 {
		return prompt.Messages
	}
	return []*structpb.Struct{Message("", prompt.GetText())}
}

// findLast returns the text that contains a part, in the last message of a role that has one, or nil. Without a role, it
// searches the messages of the user and the system.
func findLast(messages []*structpb.Struct, role, part string) *structpb.Value {
	roles := []string{role}
	if role == "" {
		roles = []string{"user", "system", "developer"}
	}
	for _, m := range slices.Backward(messages) {
		for _, text := range texts(m) {
			if slices.Contains(roles, field(m, "role")) && strings.Contains(text.GetStringValue(), part) {
				return text
			}
		}
	}
	return nil
}

package compose

import (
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
			if from != to && !replaceLast(changed, field(m, "role"), from, to) {
				return nil, false
			}
		}
	}
	return changed, recorded.err == nil && given.err == nil
}

// messagesOf returns a text prompt as one message without a role.
func messagesOf(prompt *pb.Prompt) []*structpb.Struct {
	if len(prompt.GetMessages()) > 0 {
		return prompt.Messages
	}
	return []*structpb.Struct{Message("", prompt.GetText())}
}

// replaceLast replaces a text in the last message of a role that has it. Without a role, it searches those of the user
// and the system.
func replaceLast(messages []*structpb.Struct, role, from, to string) bool {
	roles := []string{role}
	if role == "" {
		roles = []string{"user", "system", "developer"}
	}
	for _, m := range slices.Backward(messages) {
		for _, text := range texts(m) {
			if slices.Contains(roles, field(m, "role")) && strings.Contains(text.GetStringValue(), from) {
				text.Kind = &structpb.Value_StringValue{StringValue: strings.Replace(text.GetStringValue(), from, to, 1)}
				return true
			}
		}
	}
	return false
}

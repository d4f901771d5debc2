package replay

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

// An Edit changes a call with text that is not stored. One of Messages and Prompt is set.
type Edit struct {
	// Messages is a JSON array. Config overrides the recorded settings, as a prompt's config does.
	Messages, Config string
	Prompt           *pb.Prompt
	Variables        map[string]string
	// Question is the conversation of a prompt that is tried without a call.
	Question string
}

// ReplayEdited is like Replay. With a prompt, the call may be nil.
func (r *Replayer) ReplayEdited(ctx context.Context, edit Edit) (*Comparison, error) {
	q, err := r.editedRequest(ctx, edit)
	if err != nil {
		return nil, err
	}
	compose.Configure(q.Body, &pb.Prompt{ConfigJson: edit.Config})
	if ignored := compose.Ignored(edit.Config); len(ignored) > 0 {
		r.warn("these members of the config are ignored: %s", strings.Join(ignored, ", "))
	}
	return r.compare(ctx, q)
}

func (r *Replayer) editedRequest(ctx context.Context, edit Edit) (request, error) {
	if r.call == nil {
		return r.newRequest(edit)
	}
	q, err := r.readOriginal(ctx, &pb.GetContextRequest{Template: edit.Prompt != nil})
	if err != nil {
		return q, err
	}
	if edit.Prompt == nil {
		q.Body["messages"] = json.RawMessage(edit.Messages)
		return q, nil
	}
	old, err := r.readTemplate(ctx, q)
	if err != nil {
		return q, err
	}
	if edit.changesPlaceholder(compose.Members(q.page.VariablesJson)) {
		old = nil // a replacement in place would keep the recorded messages
	}
	inPlace, err := q.replacePrompt(old, edit.Prompt, edit.Variables)
	if !inPlace {
		r.warn(replacesMessages)
	}
	return q, err
}

func (e Edit) changesPlaceholder(recorded map[string]json.RawMessage) bool {
	return slices.ContainsFunc(e.Prompt.Messages, func(m *structpb.Struct) bool {
		name := m.GetFields()["name"].GetStringValue()
		value, given := e.Variables[name]
		isPlaceholder := m.GetFields()["type"].GetStringValue() == "placeholder"
		return isPlaceholder && given && value != cmp.Or(string(recorded[name]), "[]")
	})
}

func (r *Replayer) newRequest(edit Edit) (request, error) {
	var conversation []*structpb.Struct
	if edit.Question != "" {
		conversation = append(conversation, compose.Message("user", edit.Question))
	}
	messages, err := compose.Messages(edit.Prompt, compose.Values{Given: edit.Variables}, conversation)
	if err != nil {
		return request{}, err
	}
	if edit.Question != "" && messages[len(messages)-1] != conversation[0] { // the prompt has turns of its own
		messages = append(messages, conversation...)
	}
	body := map[string]any{"model": r.options.Model, "messages": messages}
	return request{Call: spend.Call{Body: body, Aside: &pb.RecordAsideRequest{Agent: "replay"}}}, nil
}

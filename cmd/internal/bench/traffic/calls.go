package traffic

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// RecordCall returns the request for call i of the turn, with the whole conversation so far.
func (u Turn) RecordCall(i int) *pb.RecordCallRequest {
	var messages []any
	for _, m := range u.calls()[i] {
		messages = append(messages, m.openAI())
	}
	start := u.start.Add(time.Duration(i) * 4 * time.Second)
	call := &pb.RecordCallRequest{
		SessionKey: u.Session, CallId: fmt.Sprint(u.name, "-", i), Model: u.model, Agent: "support",
		Input: value(messages[:len(messages)-1]), Output: value(messages[len(messages)-1]),
		Usage:     value(map[string]any{"prompt_tokens": 900, "completion_tokens": 120}).GetStructValue(),
		StartTime: timestamppb.New(start), EndTime: timestamppb.New(start.Add(time.Second)),
		SessionMetadata: map[string]string{"user_id": u.user}, Metadata: map[string]string{"team": u.team},
	}
	if i == 0 {
		for _, d := range u.documents {
			call.Documents = append(call.Documents, &pb.Document{Id: d.id, Source: d.id + ".md", Text: d.text})
		}
	}
	return call
}

func (m message) openAI() map[string]any {
	switch {
	case m.arguments != "":
		function := map[string]any{"name": toolName, "arguments": m.arguments}
		call := map[string]any{"id": m.toolCallID, "type": "function", "function": function}
		return map[string]any{"role": m.role, "tool_calls": []any{call}}
	case m.toolCallID != "":
		return map[string]any{"role": m.role, "content": m.content, "tool_call_id": m.toolCallID}
	default:
		return map[string]any{"role": m.role, "content": m.content}
	}
}

func value(v any) *structpb.Value {
	converted, err := structpb.NewValue(v)
	if err != nil {
		panic(err) // the package passes only JSON types and ASCII text
	}
	return converted
}

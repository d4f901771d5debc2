package evaluate

// This file turns a dataset item into a model call, and into a case for judges.

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

// A task is an item that is ready to run, unless err says why it is not.
type task struct {
	item *pb.DatasetItem
	call spend.Call
	// judged lacks only the answer.
	judged judge.Case
	err    error
}

func (e *experiment) newTask(item *pb.DatasetItem) *task {
	members := compose.Members(item.ChatRequest.GetJson())
	body := map[string]any{}
	for name, value := range members {
		body[name] = value
	}
	body["model"] = e.model
	t := &task{item: item, call: spend.Call{Body: body, Aside: &pb.RecordAsideRequest{Agent: "dataset-run"}}}
	var messages []*structpb.Struct
	_ = json.Unmarshal(members["messages"], &messages) // an input of variables has none
	if e.prompt != nil {
		values := compose.Values{Recorded: variablesOf(item, lastQuestion(messages)), Given: e.Variables}
		recorded := len(messages)
		messages, t.err = compose.Messages(e.prompt, values, messages)
		if len(messages) < recorded {
			e.warnItem(item.Id, fmt.Errorf("the prompt has %s, which %s the item's %d",
				plural.Count(len(messages), "message"), plural.Choose(len(messages), "replaces", "replace"), recorded))
		}
		body["messages"] = messages
		compose.Configure(body, e.prompt)
		t.call.Aside.PromptName = e.prompt.Name
		t.call.Aside.PromptVersion = fmt.Sprint(e.prompt.Version)
	}
	if len(members) == 0 && len(e.prompt.GetVariables()) == 0 {
		t.err = errors.New("cannot send the input without a prompt that has variables: " + item.ChatRequest.GetRefusal())
	}
	if e.Repetitions > 1 {
		delete(body, "seed") // it would make all repetitions the same
	}
	t.judged = judge.NewCase(messages)
	t.judged.Expected = expectedText(item.Json.GetExpectedOutput())
	return t
}

// LastUserMessage returns the text of the user's last message in an item that was read with its chat request, or "".
func LastUserMessage(item *pb.DatasetItem) string {
	var messages []*structpb.Struct
	_ = json.Unmarshal(compose.Members(item.ChatRequest.GetJson())["messages"], &messages) // an input of variables has none
	return lastQuestion(messages)
}

func lastQuestion(messages []*structpb.Struct) string {
	if i := compose.LastUser(messages); i >= 0 {
		return judge.Text(messages[i])
	}
	return ""
}

// variablesOf prefers an item's variables to the members of its input, and those to its question and its metadata.
func variablesOf(item *pb.DatasetItem, question string) map[string]json.RawMessage {
	values := compose.Members(item.Json.GetMetadata())
	if question != "" {
		for _, name := range []string{"input", "question", "query"} {
			values[name] = json.RawMessage(compose.JSON(question))
		}
	}
	maps.Copy(values, compose.Members(item.Json.GetInput()))
	maps.Copy(values, compose.Members(item.Json.GetVariables()))
	return values
}

// expectedText returns an expected output, which is a message or any other JSON value, as text.
func expectedText(value string) string {
	message := &structpb.Struct{}
	if message.UnmarshalJSON([]byte(value)) == nil && message.Fields["role"].GetStringValue() == "assistant" {
		return cmp.Or(judge.Text(message), value)
	}
	return compose.Text(json.RawMessage(value))
}

package datasets

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// InterCode reads results of InterCode: one object with a numbered member for each task. A task has a query and the
// attempts, {"turn_history": {"actions": […], "observations": […], "rewards": […], "valid_action": […]}}. Each action
// becomes a call of the environment, with its own response. The text of that response is the action's thought, if any.
type InterCode struct{}

// Claims reports whether the head begins an item of this format.
func (InterCode) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	if isInterCode(f) {
		return input.ClaimWhole
	}
	for i, key := range f.Keys() {
		if i == input.HeadValues {
			break
		}
		if one := f.Object(key); one != nil {
			return input.ClaimIf(isInterCode(one))
		}
	}
	return input.ClaimNone
}

func isInterCode(f jsonvalue.Fields) bool {
	return f["query"] != nil && f.Object("turn_history") != nil
}

// Read writes the records of the item to the builder.
func (InterCode) Read(it *input.Item, out *records.Builder) error {
	if isInterCode(it.Fields) {
		readInterCode(it.Where, "", it.Fields, out)
		return nil
	}
	for key, raw := range rawjson.Members(it.Raw) {
		where := fmt.Sprintf("%s, task %q", it.Where, records.CutLong(key))
		f, err := jsonvalue.ParseFields(raw)
		if err != nil {
			out.Problem(where, "%v", err)
			continue
		}
		readInterCode(where, key, f, out)
	}
	return nil
}

func readInterCode(where, key string, f jsonvalue.Fields, out *records.Builder) {
	if f.Object("turn_history") == nil {
		out.Problem(where, "has no turn_history")
		return
	}
	metadata := records.Flatten(f.Without("query", "turn_history"))
	if key != "" {
		metadata = append([]records.Pair{records.Entry("task", key)}, metadata...)
	}
	s := out.NewSession(records.SessionSpec{Where: where, Metadata: metadata})
	query, ok := f.Text("query")
	if !ok {
		s.Problem(where, "has no query")
	}
	history := f.Object("turn_history")
	t := &interCodeTask{Session: s, where: where, environment: f.FirstText("environment"),
		query: s.Prompt(records.PromptSpec{Text: query}), lists: make(map[string][]json.RawMessage)}
	actions := jsonvalue.Elements(history["actions"])
	for _, key := range history.Keys() {
		list := jsonvalue.Elements(history[key])
		switch {
		case list == nil && history.Present(key):
			s.Problem(where, "%s is no list", key)
		case len(list) > len(actions):
			s.Problem(where, "the last %d of %s belong to no action", len(list)-len(actions), key)
		}
		t.lists[key] = list
	}
	for i := range actions {
		t.action(i)
	}
}

// An interCodeTask is a task that is being read.
type interCodeTask struct {
	*records.Session
	where, environment string
	query              *records.PromptRef
	lists              map[string][]json.RawMessage // of turn_history
}

// action writes the action at index i, with the matching entries of the other lists.
func (t *interCodeTask) action(i int) {
	where := fmt.Sprintf("%s, action %d", t.where, i+1)
	said := make(jsonvalue.Fields)
	for key, list := range t.lists {
		if i < len(list) {
			said[key] = list[i]
		}
	}
	action, ok := said.TextOrRaw("actions")
	if !ok {
		t.Problem(where, "is null")
		return
	}
	name := cmp.Or(t.environment, records.Unknown)
	thought, _ := said.TextOrRaw("thoughts")
	r := t.Response(t.query, records.ResponseSpec{Where: where, Text: thought, FinishReason: "tool_calls"})
	c := t.Call(r, records.CallSpec{Where: where, Name: name, Parameters: action,
		Metadata: records.Flatten(said.Without("actions", "observations", "thoughts"))})
	if observation, ok := said.TextOrRaw("observations"); ok && c.OK {
		t.Result(c, records.ResultSpec{Where: where, Text: observation, Failed: string(said["valid_action"]) == "false"})
	}
}

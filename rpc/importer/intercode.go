package importer

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// interCode reads results of InterCode: one object whose members, under their numbers, are tasks with a query and what
// was tried, {"turn_history": {"actions": […], "observations": […], "rewards": […], "valid_action": […]}}. Each action is
// a call of the environment, made by a response of its own, whose text is that of thoughts, where there are some.
type interCode struct{}

func (interCode) claims(h head) claim {
	f := h.first().fields
	if isInterCode(f) {
		return claimWhole
	}
	for i, key := range f.Keys() {
		if i == headValues {
			break
		}
		if one := f.Object(key); one != nil {
			return claimIf(isInterCode(one))
		}
	}
	return claimNone
}

func isInterCode(f jsonvalue.Fields) bool {
	return f["query"] != nil && f.Object("turn_history") != nil
}

func (interCode) read(it *item, out *scribe) error {
	if isInterCode(it.fields) {
		readInterCode(it.where, "", it.fields, out)
		return nil
	}
	for key, raw := range rawjson.Members(it.raw) {
		where := fmt.Sprintf("%s, task %q", it.where, cutLong(key))
		f, err := jsonvalue.ParseFields(raw)
		if err != nil {
			out.problem(where, "%v", err)
			continue
		}
		readInterCode(where, key, f, out)
	}
	return nil
}

func readInterCode(where, key string, f jsonvalue.Fields, out *scribe) {
	if f.Object("turn_history") == nil {
		out.problem(where, "has no turn_history")
		return
	}
	metadata := flatten(f.Without("query", "turn_history"))
	if key != "" {
		metadata = append([]pair{entry("task", key)}, metadata...)
	}
	s := out.session(sessionSpec{where: where, metadata: metadata})
	query, ok := f.Text("query")
	if !ok {
		s.problem(where, "has no query")
	}
	history := f.Object("turn_history")
	t := &interCodeTask{session: s, where: where, environment: f.FirstText("environment"), query: s.prompt(promptSpec{text: query}), lists: make(map[string][]json.RawMessage)}
	actions := jsonvalue.Elements(history["actions"])
	for _, key := range history.Keys() {
		list := jsonvalue.Elements(history[key])
		switch {
		case list == nil && history.Present(key):
			s.problem(where, "%s is no list", key)
		case len(list) > len(actions):
			s.problem(where, "the last %d of %s belong to no action", len(list)-len(actions), key)
		}
		t.lists[key] = list
	}
	for i := range actions {
		t.action(i)
	}
}

// An interCodeTask is a task that is being read.
type interCodeTask struct {
	*session
	where, environment string
	query              *promptRef
	lists              map[string][]json.RawMessage // of turn_history
}

// action tells the action in one place, with what the other lists say of it.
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
		t.problem(where, "is null")
		return
	}
	name := cmp.Or(t.environment, unknown)
	thought, _ := said.TextOrRaw("thoughts")
	r := t.response(t.query, responseSpec{where: where, text: thought, finishReason: "tool_calls"})
	c := t.call(r, callSpec{where: where, name: name, parameters: action, retry: i, metadata: flatten(said.Without("actions", "observations", "thoughts"))})
	if observation, ok := said.TextOrRaw("observations"); ok && c.ok {
		t.result(c, resultSpec{where: where, text: observation, failed: string(said["valid_action"]) == "false"})
	}
}

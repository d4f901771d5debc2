package datasets

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/python"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// BFCL reads multi-turn tasks of the Berkeley Function-Calling Leaderboard. They stand in files that need each other:
// the questions {id, question, initial_config, involved_classes}; under possible_answer, in a file of the same name, the
// expected calls {id, ground_truth} as Python expressions; and under multi_turn_func_doc the functions of each class,
// which give the tools that are available and the names of arguments without one. Whichever file of the first two is
// read, its lines are joined with the other files. The calls of a turn belong to a response without text.
type BFCL struct{}

// Claims reports whether the head begins an item of this format.
func (b BFCL) Claims(h input.Head) input.Claim {
	return claimsKind(h, b.kind)
}

func (BFCL) kind(f jsonvalue.Fields) lineKind {
	switch {
	case f["id"] != nil && jsonvalue.Elements(f["ground_truth"]) != nil:
		return lineAnswer
	case f["id"] != nil && jsonvalue.Elements(f["question"]) != nil &&
		(f["involved_classes"] != nil || f["initial_config"] != nil):
		return lineQuestion
	case f["name"] != nil && f["description"] != nil && f.Object("parameters").FirstText("type") == "dict":
		return lineFunction
	}
	return lineOther
}

// Read writes the records of the item to the builder.
func (b BFCL) Read(it *input.Item, out *records.Builder) error {
	file := &bfclFile{Builder: out, source: it.Source, docs: make(map[string][]functionDoc)}
	for line, err := range it.Values() {
		if err != nil {
			return err
		}
		switch b.kind(line.Fields) {
		case lineQuestion:
			err = file.task(line.Where, line.Raw, true)
		case lineAnswer:
			err = file.task(line.Where, line.Raw, false)
		case lineFunction: // read with the tasks
		default:
			out.Problem(line.Where, "is no task, no expected answer and no description of a function")
		}
		if err == nil {
			err = out.Release()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// A bfclFile is a file that is being read.
type bfclFile struct {
	*records.Builder
	source input.File
	// others has the lines of the counterpart file, by id. It is loaded on demand.
	others map[string]json.RawMessage
	docs   map[string][]functionDoc // by class
}

// A functionDoc describes a function.
type functionDoc struct {
	name       string
	parameters []string
}

// task joins a line with its counterpart in the other file, and writes both. The session is identified by all its
// content.
func (b *bfclFile) task(where string, raw json.RawMessage, asks bool) error {
	base := path.Base(filepath.ToSlash(b.source.Name))
	other := "../" + base
	if asks {
		other = "possible_answer/" + base
	}
	if b.others == nil {
		var err error
		if b.others, err = besideByID(b.source, "id", other); err != nil {
			return err
		}
	}
	f, err := jsonvalue.ParseFields(raw)
	if err != nil {
		return err
	}
	asked, expected := raw, b.others[string(f["id"])]
	if !asks {
		asked, expected = expected, raw
	}
	t := &bfclTask{where: where}
	t.question, _ = jsonvalue.ParseFields(asked)
	t.answer, _ = jsonvalue.ParseFields(expected)
	if t.docs, err = b.functions(t.question); err != nil {
		return err
	}
	var tools bytes.Buffer
	for _, d := range t.docs {
		t.tools = append(t.tools, d.name)
		fmt.Fprintf(&tools, "%s(%s)\n", d.name, strings.Join(d.parameters, ","))
	}
	t.Session = b.NewSession(records.SessionSpec{
		Where: where, Key: []string{records.Sum(asked, expected, tools.Bytes())}, Metadata: t.metadata(), Tools: t.tools,
	})
	t.turns()
	return nil
}

// docFile is the file that describes the functions of a class; empty for a class that the leaderboard does not have.
func docFile(class string) string {
	return map[string]string{
		"GorillaFileSystem": "gorilla_file_system", "MathAPI": "math_api", "MessageAPI": "message_api", "TwitterAPI": "posting_api",
		"TicketAPI": "ticket_api", "TradingBot": "trading_bot", "TravelAPI": "travel_booking", "VehicleControlAPI": "vehicle_control",
		"WebSearchAPI": "web_search", "MemoryAPI_kv": "memory_kv", "MemoryAPI_vector": "memory_vector", "MemoryAPI_rec_sum": "memory_rec_sum",
	}[class]
}

// functions returns the functions of a task's classes, without the excluded ones.
func (b *bfclFile) functions(question jsonvalue.Fields) ([]functionDoc, error) {
	var all []functionDoc
	excluded := textsOf(question["excluded_function"])
	for _, class := range textsOf(question["involved_classes"]) {
		name := docFile(class)
		if name == "" {
			continue
		}
		if _, known := b.docs[class]; !known {
			b.docs[class] = nil
			err := besideLines(b.source, func(_ json.RawMessage, f jsonvalue.Fields) {
				b.docs[class] = append(b.docs[class], functionDoc{f.FirstText("name"), parametersOf(f)})
			}, "multi_turn_func_doc/"+name+".json", "../multi_turn_func_doc/"+name+".json")
			if err != nil {
				return nil, err
			}
		}
		for _, d := range b.docs[class] {
			if !slices.Contains(excluded, d.name) {
				all = append(all, d)
			}
		}
	}
	return all, nil
}

// parametersOf are the names of a function's parameters, in their order.
func parametersOf(f jsonvalue.Fields) []string {
	var names []string
	for name := range rawjson.Members(f.Object("parameters")["properties"]) {
		names = append(names, name)
	}
	return names
}

// textsOf are the texts in a list.
func textsOf(raw json.RawMessage) []string {
	var texts []string
	for _, one := range jsonvalue.Elements(raw) {
		if text, ok := (jsonvalue.Fields{"": one}).Text(""); ok {
			texts = append(texts, text)
		}
	}
	return texts
}

// A bfclTask is a task that is being written.
type bfclTask struct {
	*records.Session
	where            string
	question, answer jsonvalue.Fields
	docs             []functionDoc
	tools            []string
}

// metadata returns the task's remaining fields. Each class keeps its configuration as JSON.
func (t *bfclTask) metadata() []records.Pair {
	pairs := append(records.Flatten(t.question.Without("question", "initial_config")),
		records.Flatten(t.answer.Without("id", "ground_truth"))...)
	if t.question == nil {
		pairs = append(pairs, records.Flatten(jsonvalue.Fields{"id": t.answer["id"]})...)
	}
	config := t.question.Object("initial_config")
	for _, class := range config.Keys() {
		pairs = append(pairs, records.Entry("initial_config."+class, jsonvalue.Compact(config[class])))
	}
	if other, ok := t.question.TextOrRaw("initial_config"); ok && config == nil {
		pairs = append(pairs, records.Entry("initial_config", other))
	}
	return pairs
}

// turns writes the turns: the prompts, and the expected calls.
func (t *bfclTask) turns() {
	asked, expected := jsonvalue.Elements(t.question["question"]), jsonvalue.Elements(t.answer["ground_truth"])
	if expected == nil && t.answer != nil {
		t.Problem(t.where, "ground_truth is no list")
	}
	for i := range max(len(asked), len(expected)) {
		where := fmt.Sprintf("%s, turn %d", t.where, i+1)
		switch {
		case i < len(asked):
			t.ask(where, i, asked[i])
		default:
			t.Prompt(records.PromptSpec{Where: where, Key: []string{strconv.Itoa(i)}})
		}
		if i < len(expected) {
			t.expect(where, i, expected[i])
		}
	}
}

func (t *bfclTask) ask(where string, turn int, raw json.RawMessage) {
	messages := jsonvalue.Elements(raw)
	if messages == nil {
		messages = []json.RawMessage{raw}
	}
	asked := 0
	for i, raw := range messages {
		m, err := jsonvalue.ParseFields(raw)
		if text, ok := (jsonvalue.Fields{"": raw}).Text(""); ok {
			m = jsonvalue.Fields{"role": json.RawMessage(`"user"`), "content": rawjson.TextJSON(text)}
			err = nil
		}
		text, _ := m.TextOrRaw("content")
		switch role := m.FirstText("role"); {
		case err != nil:
			t.Problem(where, "message %d: %v", i+1, err)
		case role == "system":
			t.System(where, text)
		case role == "user":
			asked++
			t.Prompt(records.PromptSpec{Where: where, Key: []string{strconv.Itoa(turn), strconv.Itoa(i)}, Text: text,
				Custom: records.Flatten(m.Without("role", "content"))})
		default:
			t.Problem(where, "message %d: role %q is unknown", i+1, records.CutLong(role))
		}
	}
	if asked == 0 {
		t.Prompt(records.PromptSpec{Where: where, Key: []string{strconv.Itoa(turn)}})
	}
}

// expect writes the expected calls of a turn.
func (t *bfclTask) expect(where string, turn int, raw json.RawMessage) {
	calls := jsonvalue.Elements(raw)
	if calls == nil && string(raw) != "null" {
		calls = []json.RawMessage{raw}
	}
	if len(calls) == 0 {
		return
	}
	key := strconv.Itoa(turn)
	r := t.Response(t.LastOrOpening(), records.ResponseSpec{Where: where, Key: []string{key}, FinishReason: "tool_calls",
		Custom: []records.Pair{records.Entry("synthetic", "true"), records.Entry("expected", "true")}})
	for i, raw := range calls {
		where := fmt.Sprintf("%s, call %d", where, i+1)
		spec := records.CallSpec{Where: where}
		if text, ok := (jsonvalue.Fields{"": raw}).Text(""); ok {
			t.parse(&spec, text)
			t.Call(r, spec)
			continue
		}
		t.callsIn(r, spec, raw)
	}
}

// parse reads a call. If the text is not a call with literal arguments, all of it becomes the parameters.
func (t *bfclTask) parse(spec *records.CallSpec, text string) {
	spec.Metadata = []records.Pair{records.Entry("expression", text)}
	call, err := python.ParseCall(text)
	if err == nil {
		var parameters []string
		for _, d := range t.docs {
			if d.name == call.Name {
				parameters = d.parameters
			}
		}
		if arguments, ok := call.Arguments(parameters); ok {
			spec.Name, spec.Parameters = call.Name, arguments
			return
		}
	}
	name, _, _ := strings.Cut(text, "(")
	spec.Name, spec.Parameters = strings.TrimSpace(name), text
}

// callsIn reads calls of the form {name: arguments}.
func (t *bfclTask) callsIn(r *records.ResponseRef, spec records.CallSpec, raw json.RawMessage) {
	f, err := jsonvalue.ParseFields(raw)
	if err != nil {
		t.Problem(spec.Where, "is no call: %v", err)
		return
	}
	for _, name := range f.Keys() {
		one := spec
		one.Name = name
		one.Parameters = string(f[name])
		t.Call(r, one)
	}
}

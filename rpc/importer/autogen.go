package importer

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// autogen reads recorded chat completions of AutoGen: {mode, messages, response}. The records of a file are one session,
// each the last question and its answer; what its messages repeat of earlier records is not written again.
type autogen struct{}

func (autogen) claims(h head) claim {
	it := h.first()
	if it.list != nil {
		return claimIf(anyMessage(it.list, isAutogen))
	}
	if isAutogen(it.fields) {
		return claimPart
	}
	return claimNone
}

// isAutogen recognizes a record by the types of its messages.
func isAutogen(f jsonvalue.Fields) bool {
	return f.FirstText("mode") != "" && anyMessage(jsonvalue.Elements(f["messages"]), func(m jsonvalue.Fields) bool {
		return strings.HasSuffix(m.FirstText("type"), "Message") && m.FirstText("role") == ""
	})
}

// An autogenWriter is a session that is being written.
type autogenWriter struct {
	*session
	openCalls
	prompts  map[string]*promptRef // by text, the latest
	answered map[[2]string]bool    // by prompt and text
	recall   []recalled
}

// recalled is an answer that later questions may quote.
type recalled struct {
	text string
	node ref
}

const (
	// minRecalled is how long an answer must be to be known by its text, in bytes: "None" and "1" come again by chance.
	minRecalled = 40
	// maxRecalled is how many answers are looked for in a question, the latest ones.
	maxRecalled = 256
)

func (autogen) read(it *item, out *scribe) error {
	name := fmt.Sprintf("conversation %d", out.index+1)
	t := &autogenWriter{session: out.session(sessionSpec{where: name}), prompts: make(map[string]*promptRef), answered: make(map[[2]string]bool)}
	for where, f := range t.objects(name+", record", it.list) {
		t.record(where, f)
	}
	return nil
}

// record writes one completion.
func (t *autogenWriter) record(where string, f jsonvalue.Fields) {
	list := jsonvalue.Elements(f["messages"])
	var at *promptRef
	system := ""
	for i, raw := range list {
		here := fmt.Sprintf("%s, message %d", where, i+1)
		m, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.problem(here, "%v", err)
			continue
		}
		b := autogenBlocks(m["content"])
		reportFaults(t.session.scribe, here, b)
		switch m.FirstText("type") {
		case "SystemMessage":
			system = b.text()
		case "UserMessage":
			if added := t.prompts[b.text()]; added != nil && i < len(list)-1 {
				at = added
				continue
			}
			at = t.ask(here, system, m, b, at)
		case "AssistantMessage":
			t.answer(here, at, b, responseSpec{custom: flatten(m.Without("type", "content", "thought"))}, m)
		case "FunctionExecutionResultMessage":
			t.addNewResults(here, b.results)
		default:
			t.problem(here, "type %q is unknown", cutLong(m.FirstText("type")))
		}
	}
	t.completion(where, at, f)
}

// addNewResults writes the results whose calls wait for one. The others were written with an earlier record.
func (t *autogenWriter) addNewResults(where string, results []resultBlock) {
	for _, r := range results {
		if t.find(r.id, r.name) != nil || !t.known(r.id) {
			t.addResults(t.session, where, []resultBlock{r}, nil)
		}
	}
}

// known says that a call of that id was written.
func (t *autogenWriter) known(id string) bool { return t.answered[[2]string{"call", id}] }

func (t *autogenWriter) ask(where, system string, m jsonvalue.Fields, b *blocks, before *promptRef) *promptRef {
	t.system(where, system)
	spec := promptSpec{where: where, text: b.text(), custom: append(b.custom(), flatten(m.Without("type", "content"))...)}
	if before != nil {
		spec.follows = []*promptRef{before}
	}
	p := t.prompt(spec)
	t.prompts[b.text()] = p
	for _, r := range t.recall {
		if strings.Contains(b.text(), r.text) {
			t.references(p.ref, r.node, reference{kind: "memory"})
		}
	}
	return p
}

// completion writes the answer that a record is about.
func (t *autogenWriter) completion(where string, at *promptRef, f jsonvalue.Fields) {
	answer := f.Object("response")
	if answer == nil {
		for _, raw := range jsonvalue.Elements(f["stream"]) {
			if last, err := jsonvalue.ParseFields(raw); err == nil {
				answer = last
			}
		}
	}
	if _, ok := f.Text("response"); ok {
		answer = jsonvalue.Fields{"content": f["response"]}
	}
	if answer == nil {
		t.problem(where, "has no response")
		return
	}
	b := autogenBlocks(answer["content"])
	for _, fault := range b.faults {
		t.problem(where, "the response: %s", fault)
	}
	if at != nil {
		delete(t.answered, [2]string{at.id, b.text()}) // a question may be asked again and get the same answer
	}
	t.answer(where, at, b, responseSpec{usage: usageIn(answer), finishReason: answer.FirstText("finish_reason"), model: f.FirstText("model"),
		custom: append(flatten(f.Without("messages", "response", "stream", "model")), flatten(answer.Without("content", "usage", "finish_reason", "thought"))...)}, answer)
}

// answer writes an answer, unless its prompt has it already.
func (t *autogenWriter) answer(where string, to *promptRef, b *blocks, spec responseSpec, m jsonvalue.Fields) {
	if to == nil {
		to = t.lastOrOpening()
	}
	key := [2]string{to.id, b.text()}
	if t.answered[key] {
		return
	}
	t.answered[key] = true
	spec.where, spec.text = where, b.text()
	if thought := m.FirstText("thought"); thought != "" {
		spec.custom = append(spec.custom, entry("thinking", thought))
	}
	spec.custom = append(spec.custom, b.custom()...)
	r := t.response(to, spec)
	t.tellCalls(t.session, r, b.calls, callSpec{where: where})
	for _, c := range b.calls {
		t.answered[[2]string{"call", c.id}] = true
	}
	if a := m.FirstText("source"); a != "" {
		t.handledBy(r.ref, t.agent(agentSpec{name: a}))
	}
	if len(spec.text) < minRecalled {
		return
	}
	for i, old := range t.recall {
		if old.text == spec.text {
			t.recall[i].node = r.ref
			return
		}
	}
	if len(t.recall) == maxRecalled {
		t.recall = t.recall[1:]
	}
	t.recall = append(t.recall, recalled{spec.text, r.ref})
}

// autogenBlocks reads a content whose blocks have no type.
func autogenBlocks(content json.RawMessage) *blocks {
	list := jsonvalue.Elements(content)
	for i, raw := range list {
		f, _ := jsonvalue.ParseFields(raw)
		for _, kind := range [][2]string{{"data", "image"}, {"url", "image"}, {"arguments", "tool_call"}, {"call_id", "tool_result"}} {
			if f.Present(kind[0]) {
				list[i] = f.With("type", jsonvalue.Quote(kind[1])).Encode()
			}
		}
	}
	if list != nil {
		content = jsonvalue.ListOf(list)
	}
	return readBlocks(content)
}

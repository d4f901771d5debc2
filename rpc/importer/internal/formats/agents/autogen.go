package agents

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// AutoGen reads recorded chat completions of AutoGen: {mode, messages, response}. The records of a file form one session.
// Each adds its last question and the answer; messages that repeat earlier records are not written again.
type AutoGen struct{}

// Claims reports whether the head begins an item of this format.
func (AutoGen) Claims(h input.Head) input.Claim {
	it := h.First()
	if it.List != nil {
		return input.ClaimIf(conversation.AnyMessage(it.List, isAutogen))
	}
	if isAutogen(it.Fields) {
		return input.ClaimPart
	}
	return input.ClaimNone
}

// isAutogen recognizes a record by the types of its messages.
func isAutogen(f jsonvalue.Fields) bool {
	return f.FirstText("mode") != "" && conversation.AnyMessage(jsonvalue.Elements(f["messages"]), func(m jsonvalue.Fields) bool {
		return strings.HasSuffix(m.FirstText("type"), "Message") && m.FirstText("role") == ""
	})
}

// An autogenWriter writes the records of one session.
type autogenWriter struct {
	*records.Session
	conversation.OpenCalls
	prompts  map[string]*records.PromptRef // by text, the latest
	answered map[[2]string]bool            // by prompt and text
}

// Read writes the records of the item to the builder.
func (AutoGen) Read(it *input.Item, out *records.Builder) error {
	name := fmt.Sprintf("conversation %d", out.Index+1)
	t := &autogenWriter{Session: out.NewSession(records.SessionSpec{Where: name}),
		prompts: make(map[string]*records.PromptRef), answered: make(map[[2]string]bool)}
	for where, f := range t.Objects(name+", record", it.List) {
		t.record(where, f)
	}
	return nil
}

// record writes one completion.
func (t *autogenWriter) record(where string, f jsonvalue.Fields) {
	list := jsonvalue.Elements(f["messages"])
	var at *records.PromptRef
	system := ""
	for i, raw := range list {
		here := fmt.Sprintf("%s, message %d", where, i+1)
		m, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.Problem(here, "%v", err)
			continue
		}
		b := autogenBlocks(m["content"])
		conversation.ReportFaults(t.Session.Builder, here, b)
		switch m.FirstText("type") {
		case "SystemMessage":
			system = b.Text()
		case "UserMessage":
			if added := t.prompts[b.Text()]; added != nil && i < len(list)-1 {
				at = added
				continue
			}
			at = t.ask(here, system, m, b, at)
		case "AssistantMessage":
			t.answer(here, at, b, records.ResponseSpec{Custom: records.Flatten(m.Without("type", "content", "thought"))}, m)
		case "FunctionExecutionResultMessage":
			t.addNewResults(here, b.Results)
		default:
			t.Problem(here, "type %q is unknown", records.CutLong(m.FirstText("type")))
		}
	}
	t.completion(where, at, f)
}

// addNewResults writes the results whose calls wait for one. The others were written with an earlier record.
func (t *autogenWriter) addNewResults(where string, results []conversation.ResultBlock) {
	for _, r := range results {
		if t.Find(r.ID, r.Name) != nil || !t.known(r.ID) {
			t.AddResults(t.Session, where, []conversation.ResultBlock{r}, nil)
		}
	}
}

// known reports whether a call with that id was written.
func (t *autogenWriter) known(id string) bool { return t.answered[[2]string{"call", id}] }

func (t *autogenWriter) ask(
	where, system string, m jsonvalue.Fields, b *conversation.Blocks, before *records.PromptRef,
) *records.PromptRef {
	t.System(where, system)
	spec := records.PromptSpec{
		Where: where, Text: b.Text(), Custom: append(b.Custom(), records.Flatten(m.Without("type", "content"))...),
	}
	spec.Follows = before
	spec.Message = b.Message(message.User)
	p := t.Prompt(spec)
	t.prompts[b.Text()] = p
	return p
}

// completion writes the response of a record.
func (t *autogenWriter) completion(where string, at *records.PromptRef, f jsonvalue.Fields) {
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
		t.Problem(where, "has no response")
		return
	}
	b := autogenBlocks(answer["content"])
	for _, fault := range b.Faults {
		t.Problem(where, "the response: %s", fault)
	}
	if at != nil {
		delete(t.answered, [2]string{at.ID, b.Text()}) // a question may be asked again and get the same answer
	}
	t.answer(where, at, b, records.ResponseSpec{Usage: records.UsageIn(answer),
		FinishReason: answer.FirstText("finish_reason"), Model: f.FirstText("model"),
		Custom: append(records.Flatten(f.Without("messages", "response", "stream", "model")),
			records.Flatten(answer.Without("content", "usage", "finish_reason", "thought"))...)}, answer)
}

// answer writes an answer, unless its prompt has it already.
func (t *autogenWriter) answer(
	where string, to *records.PromptRef, b *conversation.Blocks, spec records.ResponseSpec, m jsonvalue.Fields,
) {
	if to == nil {
		to = t.LastOrOpening()
	}
	key := [2]string{to.ID, b.Text()}
	if t.answered[key] {
		return
	}
	t.answered[key] = true
	spec.Where, spec.Text = where, b.Text()
	spec.Message = b.Message(message.Assistant)
	if thought := m.FirstText("thought"); thought != "" {
		spec.Custom = append(spec.Custom, records.Entry("thinking", thought))
	}
	spec.Custom = append(spec.Custom, b.Custom()...)
	r := t.Response(to, spec)
	t.AddCalls(t.Session, r, b.Calls, records.CallSpec{Where: where})
	for _, c := range b.Calls {
		t.answered[[2]string{"call", c.ID}] = true
	}
	r.HandledBy(m.FirstText("source"))
}

// autogenBlocks reads a content whose blocks have no type.
func autogenBlocks(content json.RawMessage) *conversation.Blocks {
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
		content = rawjson.ListOf(list)
	}
	return conversation.ReadBlocks(content)
}

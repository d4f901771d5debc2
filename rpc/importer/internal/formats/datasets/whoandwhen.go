package datasets

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// WhoAndWhen reads the data set Who&When: logs of agents that discuss a question, with the mistake labelled. The name of
// a message identifies the speaker; its role is meaningless. A terminal's output is the result of the code in the
// previous message.
type WhoAndWhen struct{}

// Claims reports whether the head begins an item of this format.
func (WhoAndWhen) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	_, asked := f.Text("question")
	hasMistake := f.Present("mistake_agent") || f.Present("mistake_step")
	return input.ClaimIf(asked && hasMistake && jsonvalue.Elements(f["history"]) != nil)
}

// Terminal is the speaker that runs code.
const Terminal = "Computer_terminal"

// A groupWriter writes the records of one conversation between agents.
type groupWriter struct {
	*records.Session
	prompts jsonvalue.Fields // the system texts of the agents
	speaker string
	answer  *records.ResponseRef
	said    string // by the speaker
}

// Read writes the records of the item to the builder.
func (WhoAndWhen) Read(it *input.Item, out *records.Builder) error {
	f := it.Fields
	name := fmt.Sprintf("conversation %d", out.Index+1)
	t := &groupWriter{prompts: f.Object("system_prompt")}
	t.Session = out.NewSession(records.SessionSpec{
		Where: name, Metadata: records.Flatten(f.Without("history", "system_prompt", "question")),
	})
	for _, agent := range t.prompts.Keys() {
		t.System(name+", system_prompt", t.prompts.Value(agent))
	}
	if text := f.Value("system_prompt"); t.prompts == nil {
		t.System(name+", system_prompt", text)
	}
	question, _ := f.Text("question")
	p := t.Prompt(records.PromptSpec{Where: name, Text: question})
	mistake := strings.TrimSpace(f.Value("mistake_step"))
	for i, raw := range jsonvalue.Elements(f["history"]) {
		where := fmt.Sprintf("%s, message %d", name, i+1)
		m, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.Problem(where, "%v", err)
			continue
		}
		var custom []records.Pair
		if strconv.Itoa(i) == mistake {
			custom = []records.Pair{records.Entry("mistake", "true"), records.Entry("mistake_reason", f.Value("mistake_reason"))}
		}
		if role, _ := conversation.RoleOf(m.FirstText("name", "role")); role == message.User {
			// A human's message is a prompt. The first one usually repeats the question.
			if text := m.Value("content"); i > 0 || strings.TrimSpace(text) != strings.TrimSpace(question) {
				p = t.Prompt(records.PromptSpec{Where: where, Text: text, Custom: custom})
			}
			continue
		}
		t.message(where, p, m, custom)
	}
	return nil
}

func (t *groupWriter) message(where string, p *records.PromptRef, m jsonvalue.Fields, custom []records.Pair) {
	b := conversation.ReadBlocks(m["content"])
	conversation.ReportFaults(t.Session.Builder, where, b)
	if len(b.Faults) > 0 && !b.Says() {
		return
	}
	name := m.FirstText("name")
	if name == "" {
		name = m.FirstText("role") // the logs that were made by hand have the speaker there
	}
	custom = append(custom, records.Flatten(m.Without("content", "name"))...)
	switch {
	case name == "":
		t.Problem(where, "says not who speaks")
	case name == Terminal && t.answer != nil && t.answer.OK:
		text := b.Text()
		call := t.Call(t.answer, records.CallSpec{Where: where, Name: Terminal, Parameters: codeBlocks(t.said), Metadata: custom})
		t.Result(call, records.ResultSpec{
			Where: where, Text: text, Failed: strings.HasPrefix(text, "exitcode: ") && !strings.HasPrefix(text, "exitcode: 0"),
		})
	default:
		if t.speaker != "" && t.speaker != name {
			t.answer.TransfersTo(name)
		}
		t.answer = t.Response(p, records.ResponseSpec{Where: where, Text: b.Text(), Custom: append(custom, b.Custom()...)})
		t.answer.HandledBy(name)
		t.speaker, t.said = name, b.Text()
	}
}

// codeBlocks are the blocks of code in a text, joined by line breaks; empty when it has none.
func codeBlocks(text string) string {
	const fence = "```"
	var blocks []string
	for {
		_, rest, ok := strings.Cut(text, fence)
		if !ok {
			break
		}
		_, rest, ok = strings.Cut(rest, "\n") // the language
		if !ok {
			break
		}
		var code string
		code, text, ok = strings.Cut(rest, fence)
		if !ok {
			blocks = append(blocks, rest)
			break
		}
		blocks = append(blocks, strings.TrimSuffix(code, "\n"))
	}
	return strings.Join(blocks, "\n")
}

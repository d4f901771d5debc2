package agents

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// InspectAI reads evaluation logs of Inspect: samples with their messages, and the events that produced them. Each model
// call, including a grader's, becomes a prompt and a response. Repeated input is not written again.
type InspectAI struct{}

// Claims reports whether the head begins an item of this format.
func (InspectAI) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	eval := f.Object("eval")
	return input.ClaimIf(eval.FirstText("task", "eval_id", "run_id") != "" && jsonvalue.Elements(f["samples"]) != nil)
}

// Read writes the records of the item to the builder.
func (InspectAI) Read(it *input.Item, out *records.Builder) error {
	eval := it.Fields.Object("eval")
	for where, sample := range out.Objects("sample", jsonvalue.Elements(it.Fields["samples"])) {
		writeSample(out, where, eval, sample)
	}
	return nil
}

// A sampleWriter writes the records of one sample.
type sampleWriter struct {
	*records.Session
	conversation.OpenCalls
	attachments jsonvalue.Fields
	// prompts and others index the written messages by id: the prompts, and all other messages.
	prompts map[string]*records.PromptRef
	others  map[string]bool
	spans   map[string]jsonvalue.Fields
	answer  *records.ResponseRef
	now     jsonvalue.Fields // the call of a model that is being written
}

const attachmentScheme = "attachment://"

func writeSample(out *records.Builder, where string, eval, sample jsonvalue.Fields) {
	meta := append(records.Flatten(sample.Without("messages", "events", "attachments", "input", "output", "timelines")),
		records.Flatten(eval.Without("dataset", "packages", "config", "revision", "metrics", "scorers"))...)
	config := eval.Object("model_generate_config")
	t := &sampleWriter{attachments: sample.Object("attachments"), prompts: make(map[string]*records.PromptRef),
		others: make(map[string]bool), spans: make(map[string]jsonvalue.Fields)}
	t.Session = out.NewSession(records.SessionSpec{Where: where, Created: out.Time(eval, "created"),
		Model: eval.FirstText("model"), Temperature: config.Number("temperature"), Metadata: meta})
	called := false
	for at, e := range t.Objects(where+", event", jsonvalue.Elements(sample["events"])) {
		t.event(at, e)
		called = called || e.FirstText("event") == "model"
	}
	if !called {
		t.input(where, jsonvalue.Elements(sample["messages"]), sample.Object("output"))
		return
	}
	// Messages that a solver added after the last model call are in no event.
	messages := jsonvalue.Elements(sample["messages"])
	known := len(messages)
	for ; known > 0; known-- {
		if m, err := jsonvalue.ParseFields(messages[known-1]); err != nil || t.others[messageID(m)] ||
			conversation.HasText(t.Session.Builder, t.content(where, m).Text()) {
			break
		}
	}
	if known < len(messages) {
		t.now = nil
		t.input(where, messages[known:], nil)
	}
	conversation.ReportUnused(t.Session.Builder, where, sample.Only("messages"))
}

func (t *sampleWriter) event(where string, e jsonvalue.Fields) {
	switch e.FirstText("event") {
	case "span_begin":
		t.spans[e.FirstText("id")] = e
		if name := e.FirstText("name"); e.FirstText("type") == "agent" && t.answer != nil {
			t.answer.TransfersTo(name)
		}
	case "model":
		t.model(where, e)
	case "tool":
		t.tool(where, e)
	case "":
		t.Problem(where, "is no event: it does not say which")
	}
}

// speaker is the agent whose span contains an event, or "".
func (t *sampleWriter) speaker(e jsonvalue.Fields) string {
	id := e.FirstText("span_id")
	for range maxNestedSpans {
		span := t.spans[id]
		if span == nil {
			return ""
		}
		if span.FirstText("type") == "agent" {
			return span.FirstText("name")
		}
		id = span.FirstText("parent_id")
	}
	return ""
}

// maxNestedSpans is how many ancestor spans are searched for an agent.
const maxNestedSpans = 64

// model writes a call of a model.
func (t *sampleWriter) model(where string, e jsonvalue.Fields) {
	t.now = e
	to := t.input(where, jsonvalue.Elements(e["input"]), nil)
	if to == nil {
		to = t.LastOrOpening()
	}
	output := e.Object("output")
	choice := jsonvalue.FirstFields(output["choices"])
	m := choice.Object("message")
	if m == nil && !output.Present("error") && !e.Present("error") {
		t.Problem(where, "has no answer")
		return
	}
	custom := records.Flatten(e.Pick("span_id", "role", "error", "retries", "cache"))
	custom = append(custom, records.Flatten(output.Pick("error"))...)
	t.respond(to, t.answerOf(where, m, output, records.ResponseSpec{Time: t.Time(e, "timestamp"),
		FinishReason: choice.FirstText("stop_reason"), Custom: custom}), m)
	t.answer.HandledBy(t.speaker(e))
}

// answerOf completes spec from an assistant message and the model's output.
func (t *sampleWriter) answerOf(where string, m, output jsonvalue.Fields, spec records.ResponseSpec) records.ResponseSpec {
	b := t.content(where, m)
	t.others[messageID(m)] = true
	spec.Where = where
	spec.Text = b.Text()
	spec.Message = b.Message(message.Assistant)
	spec.Model = output.FirstText("model")
	spec.Usage = records.ReadUsage(output.Object("usage"))
	spec.LatencyMs = output.Seconds("time")
	spec.Custom = append(append(b.Custom(), spec.Custom...),
		records.Flatten(m.Without("role", "content", "tool_calls", "model"))...)
	return spec
}

// respond writes a response with the calls that its message makes.
func (t *sampleWriter) respond(to *records.PromptRef, spec records.ResponseSpec, m jsonvalue.Fields) {
	t.answer = t.Response(to, spec)
	var calls []conversation.CallBlock
	for i, raw := range jsonvalue.Elements(m["tool_calls"]) {
		f, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.Problem(spec.Where, "tool_calls[%d]: %v", i, err)
			continue
		}
		calls = append(calls, conversation.CallBlock{
			ID: f.FirstText("id"), Name: f.Value("function"), Parameters: t.resolve(spec.Where, f.Value("arguments")),
		})
	}
	t.AddCalls(t.Session, t.answer, calls, records.CallSpec{Where: spec.Where, Time: spec.Time})
}

// input writes the messages of a list that were not written before, and returns the list's last prompt. output, if given,
// is the model output that belongs to the last answer.
func (t *sampleWriter) input(where string, list []json.RawMessage, output jsonvalue.Fields) (last *records.PromptRef) {
	for i, raw := range list {
		at := fmt.Sprintf("%s, message %d", where, i+1)
		m, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.Problem(at, "%v", err)
			continue
		}
		id := messageID(m)
		if p := t.prompts[id]; p != nil {
			last = p
			continue
		}
		if t.others[id] {
			continue
		}
		last = t.message(at, id, m, last, i == len(list)-1, output)
	}
	return last
}

func (t *sampleWriter) message(
	where, id string, m jsonvalue.Fields, last *records.PromptRef, final bool, output jsonvalue.Fields,
) *records.PromptRef {
	role, known := conversation.RoleOf(m.FirstText("role"))
	t.others[id] = true
	switch {
	case !known:
		t.Problem(where, "role %q is unknown", records.CutLong(m.FirstText("role")))
	case role.IsInstruction():
		t.System(where, t.content(where, m).Text())
	case role == message.User:
		b := t.content(where, m)
		config := t.now.Object("config")
		spec := records.PromptSpec{Where: where, Text: b.Text(), Time: t.Time(t.now, "timestamp"),
			Model: t.now.FirstText("model"), Temperature: config.Number("temperature"),
			MaxTokens: config.Whole("max_tokens"), Tools: conversation.ToolsIn(t.now["tools"]), Root: last == nil,
			Custom: append(b.Custom(), records.Flatten(m.Without("role", "content"))...)}
		spec.Follows = last
		spec.Message = b.Message(message.User)
		last = t.Prompt(spec)
		t.prompts[id] = last
	case role == message.Assistant:
		if !final {
			output = nil
		}
		to := last
		if to == nil {
			to = t.LastOrOpening()
		}
		t.respond(to, t.answerOf(where, m, output, records.ResponseSpec{FinishReason: jsonvalue.FirstFields(output["choices"]).FirstText("stop_reason")}), m)
	default:
		if call := t.Find(m.FirstText("tool_call_id"), m.Value("function")); call != nil {
			failure := m.Object("error")
			text := cmp.Or(t.content(where, m).Text(), failure.FirstText("message"))
			t.Result(call, records.ResultSpec{Where: where, Text: text, Failed: failure != nil})
		} else if !t.settledBefore(m.FirstText("tool_call_id")) {
			t.Problem(where, "tool call %q: %v", records.CutLong(m.FirstText("tool_call_id")), conversation.ErrNoCall)
		}
	}
	return last
}

// settledBefore reports whether an event has already supplied the result of the call with that id.
func (t *sampleWriter) settledBefore(id string) bool { return t.others["call "+id] }

// messageID identifies a message by its id, or else by its content.
func messageID(m jsonvalue.Fields) string {
	if id := m.FirstText("id"); id != "" {
		return "id " + id
	}
	return m.FirstText("role") + " " + records.Sum(m["content"], m["tool_calls"], m["tool_call_id"])
}

// content reads the content of a message, with the texts that it refers to.
func (t *sampleWriter) content(where string, m jsonvalue.Fields) *conversation.Blocks {
	if !m.Present("content") {
		return &conversation.Blocks{}
	}
	b := conversation.ReadBlocks(m["content"])
	conversation.ReportFaults(t.Session.Builder, where, b)
	for i, text := range b.Texts {
		b.Texts[i] = t.resolve(where, text)
	}
	for i, text := range b.Thoughts {
		b.Thoughts[i] = t.resolve(where, text)
	}
	return b
}

// resolve returns the attachment that a text refers to.
func (t *sampleWriter) resolve(where, text string) string {
	hash, ok := strings.CutPrefix(text, attachmentScheme)
	if !ok {
		return text
	}
	whole, ok := t.attachments.Text(hash)
	if !ok {
		t.Problem(where, "the attachment %q is not in the sample", records.CutLong(hash))
		return text
	}
	return whole
}

// tool writes the result of a tool call. It also writes the call if no answer contained it.
func (t *sampleWriter) tool(where string, e jsonvalue.Fields) {
	id := e.FirstText("id")
	call := t.Find(id, e.Value("function"))
	if call == nil {
		answer := t.answer
		if answer == nil {
			t.Problem(where, "is a tool call before any answer of a model")
			return
		}
		call = t.Call(answer, records.CallSpec{Where: where, CallID: id, Name: e.Value("function"),
			Parameters: t.resolve(where, e.Value("arguments")), Time: t.Time(e, "timestamp")})
	}
	if call.OK && t.Time(e, "timestamp") != nil {
		call.Node.Timestamp = t.Time(e, "timestamp")
	}
	if string(e["pending"]) == "true" {
		return
	}
	failure := e.Object("error")
	text := cmp.Or(t.resolve(where, e.Value("result")), failure.FirstText("message"))
	t.others["call "+id] = true
	t.Result(call, records.ResultSpec{Where: where, Text: text, Failed: failure != nil ||
		string(e["failed"]) == "true", Time: t.Time(e, "completed"),
		DurationMs: e.Seconds("working_time"), Metadata: records.Flatten(e.Pick("span_id", "agent", "truncated"))})
	if name := e.FirstText("agent"); name != "" && t.answer != nil {
		t.answer.TransfersTo(name)
	}
}

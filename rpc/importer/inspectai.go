package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// inspectAI reads evaluation logs of Inspect: samples with their messages, and the events in which they came about. Each
// call of a model is a prompt and a response, the calls of a grader too; input that was there before is not written again.
type inspectAI struct{}

func (inspectAI) claims(h head) claim {
	f := h.first().fields
	eval := f.Object("eval")
	return claimIf(eval.FirstText("task", "eval_id", "run_id") != "" && jsonvalue.Elements(f["samples"]) != nil)
}

func (inspectAI) read(it *item, out *scribe) error {
	eval := it.fields.Object("eval")
	for where, sample := range out.objects("sample", jsonvalue.Elements(it.fields["samples"])) {
		writeSample(out, where, eval, sample)
	}
	return nil
}

// A sampleWriter is a sample that is being written.
type sampleWriter struct {
	*session
	openCalls
	attachments jsonvalue.Fields
	// prompts and others are the messages that were written, by id: what was asked, and the rest.
	prompts map[string]*promptRef
	others  map[string]bool
	spans   map[string]jsonvalue.Fields
	answer  *responseRef
	now     jsonvalue.Fields // the call of a model that is being written
}

const attachmentScheme = "attachment://"

func writeSample(out *scribe, where string, eval, sample jsonvalue.Fields) {
	meta := append(flatten(sample.Without("messages", "events", "attachments", "input", "output", "timelines")),
		flatten(eval.Without("dataset", "packages", "config", "revision", "metrics", "scorers"))...)
	config := eval.Object("model_generate_config")
	t := &sampleWriter{attachments: sample.Object("attachments"), prompts: make(map[string]*promptRef), others: make(map[string]bool), spans: make(map[string]jsonvalue.Fields)}
	t.session = out.session(sessionSpec{where: where, created: out.time(eval, "created"), model: eval.FirstText("model"), temperature: config.Number("temperature"), metadata: meta})
	called := false
	for at, e := range t.objects(where+", event", jsonvalue.Elements(sample["events"])) {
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
		if m, err := jsonvalue.ParseFields(messages[known-1]); err != nil || t.others[messageID(m)] || hasText(t.session.scribe, t.content(where, m).text()) {
			break
		}
	}
	if known < len(messages) {
		t.now = nil
		t.input(where, messages[known:], nil)
	}
	account(t.session.scribe, where, sample.Only("messages"))
}

func (t *sampleWriter) event(where string, e jsonvalue.Fields) {
	switch e.FirstText("event") {
	case "span_begin":
		t.spans[e.FirstText("id")] = e
		if name := e.FirstText("name"); e.FirstText("type") == "agent" && t.answer != nil {
			t.transfersTo(t.answer, t.agent(agentSpec{name: name}), handoff{reason: "span"})
		}
	case "model":
		t.model(where, e)
	case "tool":
		t.tool(where, e)
	case "":
		t.problem(where, "is no event: it does not say which")
	}
}

// speaker is the agent whose span contains an event, or nil.
func (t *sampleWriter) speaker(e jsonvalue.Fields) *agentRef {
	id := e.FirstText("span_id")
	for range maxNestedSpans {
		span := t.spans[id]
		if span == nil {
			return nil
		}
		if span.FirstText("type") == "agent" {
			return t.agent(agentSpec{name: span.FirstText("name")})
		}
		id = span.FirstText("parent_id")
	}
	return nil
}

// maxNestedSpans is how far up an agent is looked for.
const maxNestedSpans = 64

// model writes a call of a model.
func (t *sampleWriter) model(where string, e jsonvalue.Fields) {
	t.now = e
	to := t.input(where, jsonvalue.Elements(e["input"]), nil)
	if to == nil {
		to = t.lastOrOpening()
	}
	output := e.Object("output")
	choice := jsonvalue.FirstFields(output["choices"])
	m := choice.Object("message")
	if m == nil && !output.Present("error") && !e.Present("error") {
		t.problem(where, "has no answer")
		return
	}
	custom := flatten(e.Pick("span_id", "role", "error", "retries", "cache"))
	custom = append(custom, flatten(output.Pick("error"))...)
	t.respond(to, t.answerOf(where, m, output, responseSpec{time: t.time(e, "timestamp"), finishReason: choice.FirstText("stop_reason"), custom: custom}), m)
	if a := t.speaker(e); a != nil {
		t.handledBy(to.ref, a)
		t.handledBy(t.answer.ref, a)
	}
}

// answerOf is what a model said.
func (t *sampleWriter) answerOf(where string, m, output jsonvalue.Fields, spec responseSpec) responseSpec {
	b := t.content(where, m)
	t.others[messageID(m)] = true
	spec.where, spec.text, spec.model = where, b.text(), output.FirstText("model")
	spec.usage = readUsage(output.Object("usage"))
	spec.latencyMs = output.Seconds("time")
	spec.custom = append(append(b.custom(), spec.custom...), flatten(m.Without("role", "content", "tool_calls", "model"))...)
	return spec
}

// respond writes a response with the calls that its message makes.
func (t *sampleWriter) respond(to *promptRef, spec responseSpec, m jsonvalue.Fields) {
	t.answer = t.response(to, spec)
	var calls []callBlock
	for i, raw := range jsonvalue.Elements(m["tool_calls"]) {
		f, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.problem(spec.where, "tool_calls[%d]: %v", i, err)
			continue
		}
		calls = append(calls, callBlock{id: f.FirstText("id"), name: f.Value("function"), parameters: t.resolve(spec.where, f.Value("arguments"))})
	}
	t.tellCalls(t.session, t.answer, calls, callSpec{where: spec.where, time: spec.time})
}

// input writes the messages of a list that were not written before. It returns the prompt that comes last in it. output, when
// given, is what the last answer came with.
func (t *sampleWriter) input(where string, list []json.RawMessage, output jsonvalue.Fields) (last *promptRef) {
	for i, raw := range list {
		at := fmt.Sprintf("%s, message %d", where, i+1)
		m, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.problem(at, "%v", err)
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

func (t *sampleWriter) message(where, id string, m jsonvalue.Fields, last *promptRef, final bool, output jsonvalue.Fields) *promptRef {
	role, known := roleOf(m.FirstText("role"))
	t.others[id] = true
	switch {
	case !known:
		t.problem(where, "role %q is unknown", cutLong(m.FirstText("role")))
	case role.IsInstruction():
		t.system(where, t.content(where, m).text())
	case role == message.User:
		b := t.content(where, m)
		config := t.now.Object("config")
		spec := promptSpec{where: where, text: b.text(), time: t.time(t.now, "timestamp"), model: t.now.FirstText("model"), temperature: config.Number("temperature"),
			maxTokens: config.Whole("max_tokens"), tools: toolsIn(t.now["tools"]), root: last == nil,
			custom: append(b.custom(), flatten(m.Without("role", "content"))...)}
		if last != nil {
			spec.follows = []*promptRef{last}
		}
		last = t.prompt(spec)
		t.prompts[id] = last
	case role == message.Assistant:
		if !final {
			output = nil
		}
		to := last
		if to == nil {
			to = t.lastOrOpening()
		}
		t.respond(to, t.answerOf(where, m, output, responseSpec{finishReason: jsonvalue.FirstFields(output["choices"]).FirstText("stop_reason")}), m)
	default:
		if call := t.find(m.FirstText("tool_call_id"), m.Value("function")); call != nil {
			failure := m.Object("error")
			text := cmp.Or(t.content(where, m).text(), failure.FirstText("message"))
			t.result(call, resultSpec{where: where, text: text, failed: failure != nil})
		} else if !t.settledBefore(m.FirstText("tool_call_id")) {
			t.problem(where, "tool call %q: %v", cutLong(m.FirstText("tool_call_id")), errNoCall)
		}
	}
	return last
}

// settledBefore says that a call of that id has its result from an event.
func (t *sampleWriter) settledBefore(id string) bool { return t.others["call "+id] }

// messageID names a message: by its id, else by what it says.
func messageID(m jsonvalue.Fields) string {
	if id := m.FirstText("id"); id != "" {
		return "id " + id
	}
	return m.FirstText("role") + " " + sum(m["content"], m["tool_calls"], m["tool_call_id"])
}

// content reads the content of a message, with the texts that it refers to.
func (t *sampleWriter) content(where string, m jsonvalue.Fields) *blocks {
	if !m.Present("content") {
		return &blocks{}
	}
	b := readBlocks(m["content"])
	reportFaults(t.session.scribe, where, b)
	for i, text := range b.texts {
		b.texts[i] = t.resolve(where, text)
	}
	for i, text := range b.thoughts {
		b.thoughts[i] = t.resolve(where, text)
	}
	return b
}

// resolve returns the attachment that a text stands for.
func (t *sampleWriter) resolve(where, text string) string {
	hash, ok := strings.CutPrefix(text, attachmentScheme)
	if !ok {
		return text
	}
	whole, ok := t.attachments.Text(hash)
	if !ok {
		t.problem(where, "the attachment %q is not in the sample", cutLong(hash))
		return text
	}
	return whole
}

// tool writes the result of a call, and the call when no answer made it.
func (t *sampleWriter) tool(where string, e jsonvalue.Fields) {
	id := e.FirstText("id")
	call := t.find(id, e.Value("function"))
	if call == nil {
		answer := t.answer
		if answer == nil {
			t.problem(where, "is a tool call before any answer of a model")
			return
		}
		call = t.call(answer, callSpec{where: where, callID: id, name: e.Value("function"), parameters: t.resolve(where, e.Value("arguments")), time: t.time(e, "timestamp")})
	}
	if call.ok && t.time(e, "timestamp") != nil {
		call.node.Timestamp = t.time(e, "timestamp")
	}
	if string(e["pending"]) == "true" {
		return
	}
	failure := e.Object("error")
	text := cmp.Or(t.resolve(where, e.Value("result")), failure.FirstText("message"))
	t.others["call "+id] = true
	t.result(call, resultSpec{where: where, text: text, failed: failure != nil || string(e["failed"]) == "true", time: t.time(e, "completed"),
		durationMs: e.Seconds("working_time"), metadata: flatten(e.Pick("span_id", "agent", "truncated"))})
	if name := e.FirstText("agent"); name != "" && t.answer != nil {
		t.transfersTo(t.answer, t.agent(agentSpec{name: name}), handoff{reason: e.Value("function")})
	}
}

package privacy

// This file sends turns to the server: by RecordCall, as spans, or in a file.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

type sender string

const (
	recordCall sender = "RecordCall"
	rootFirst  sender = "spans, root first"
	rootLast   sender = "spans, root last"
	logsFirst  sender = "messages in log records, then spans, root last"
)

// ownCall is the metadata that marks a call as the application's own.
var ownCall = object{"memory_graph.role": "application"}

// An exchange is one model call of a turn.
type exchange struct {
	input      []object
	output     object
	start, end time.Time
	// within is the kind of span around a side call, and empty for a call of the conversation.
	within string
}

// exchanges returns the model calls of a turn in their order, and adds the tool's messages to the history.
func (t *tenant) exchanges(u *turn) (all []exchange) {
	add := func(within string, input []object, output object) {
		t.now() // for the start of a span around it
		all = append(all, exchange{input: input, output: output, within: within, start: t.now(), end: t.now()})
		t.now()
	}
	grade := func(within string, review *text) {
		add(within, []object{message("user", "Is this review helpful? Review: "+review.body)}, message("assistant", "yes, "+review.marker))
	}
	isStepFirst := t.chance(50)
	if u.step != nil && isStepFirst {
		grade("CHAIN", u.step)
	}
	input := u.input
	if u.tool != nil {
		id := "call_" + t.newID(16)
		request := object{"role": "assistant", "tool_calls": []object{
			{"id": id, "type": "function", "function": object{"name": "reviews", "arguments": "{}"}},
		}}
		result := object{"role": "tool", "tool_call_id": id, "content": "1"}
		add("", input, request)
		grade("TOOL", u.tool)
		input = append(slices.Clone(input), request, result)
		u.messages = slices.Insert(u.messages, 1, request, result)
	}
	add("", input, message("assistant", u.output))
	if u.step != nil && !isStepFirst {
		grade("CHAIN", u.step)
	}
	return all
}

func (t *tenant) report(u *turn) {
	if u.chat.sender == recordCall {
		t.recordCalls(u)
	} else {
		t.exportSpans(u)
	}
}

func (t *tenant) recordCalls(u *turn) {
	session := object{}
	if u.speaker.name != "" {
		session["user_id"] = u.speaker.name
	}
	if u.chat.isPrivate {
		session["memory"] = "off"
	}
	for _, e := range t.exchanges(u) {
		request := object{
			"session_key": u.chat.key, "session_metadata": session, "call_id": t.newID(16), "model": "chat",
			"input": e.input, "output": e.output, "start_time": e.start, "end_time": e.end,
		}
		switch {
		case e.within == "":
			request["memory_ids"] = u.memoryIDs
			var documents []object
			for _, d := range u.documents {
				documents = append(documents, object{"source": sourceOf(d), "text": d.body})
			}
			request["documents"] = documents
		case e.within == "CHAIN", u.chat.key == "": // without a key, nothing relates a tool's call to the chat
			request["metadata"] = ownCall
		}
		t.send("/v1/calls", request)
	}
}

const spanKind = "openinference.span.kind"

func keyValues(attributes map[string]string) (pairs []object) {
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		if attributes[key] != "" {
			pairs = append(pairs, object{"key": key, "value": object{"stringValue": attributes[key]}})
		}
	}
	return pairs
}

// A trace has the spans below a root, and the log records of its calls.
type trace struct {
	id, rootID     string
	children, logs []object
}

func (r *trace) span(id, parent string, start, end time.Time, attributes map[string]string) object {
	return object{
		"traceId": r.id, "spanId": id, "parentSpanId": parent, "name": "span", "attributes": keyValues(attributes),
		"startTimeUnixNano": fmt.Sprint(start.UnixNano()), "endTimeUnixNano": fmt.Sprint(end.UnixNano()),
	}
}

func (t *tenant) addExchange(r *trace, e exchange, usesLogs bool) {
	id, parent := t.newID(16), r.rootID
	if e.within != "" {
		parent = t.newID(16)
		around := map[string]string{spanKind: e.within}
		if e.within == "TOOL" {
			around["tool.name"] = "reviews"
		}
		r.children = append(r.children, r.span(parent, r.rootID, e.start.Add(-time.Millisecond), e.end.Add(time.Millisecond), around))
	}
	attributes := map[string]string{"gen_ai.operation.name": "chat", "gen_ai.request.model": "chat"}
	messages := map[string]string{"gen_ai.input.messages": encode(e.input), "gen_ai.output.messages": encode([]object{e.output})}
	maps.Copy(messages, attributes)
	if usesLogs {
		r.logs = append(r.logs, object{
			"traceId": r.id, "spanId": id, "timeUnixNano": fmt.Sprint(e.end.Add(time.Microsecond).UnixNano()),
			"eventName": "gen_ai.client.inference.operation.details", "attributes": keyValues(messages),
		})
	} else {
		attributes = messages
	}
	r.children = append(r.children, r.span(id, parent, e.start, e.end, attributes))
}

// exportSpans sends the root of a trace and the rest in two requests. Only the root names the session and the user.
func (t *tenant) exportSpans(u *turn) {
	r := &trace{id: t.newID(32), rootID: t.newID(16)}
	for _, d := range u.documents {
		r.children = append(r.children, r.span(t.newID(16), r.rootID, t.now(), t.now(), map[string]string{
			spanKind: "RETRIEVER", "retrieval.documents.0.document.id": sourceOf(d), "retrieval.documents.0.document.content": d.body,
		}))
	}
	for _, e := range t.exchanges(u) {
		t.addExchange(r, e, u.chat.sender == logsFirst)
	}
	attributes := map[string]string{
		spanKind: "CHAIN", "input.value": u.question, "output.value": u.output, "session.id": u.chat.key, "user.id": u.speaker.name,
	}
	if u.chat.isPrivate {
		attributes["metadata.memory"] = "off"
	}
	if len(r.logs) > 0 {
		t.send("/v1/logs", object{"resourceLogs": []object{{"scopeLogs": []object{{"logRecords": r.logs}}}}})
	}
	requests := [][]object{r.children, {r.span(r.rootID, "", u.at, t.now(), attributes)}}
	if u.chat.sender == rootFirst {
		slices.Reverse(requests)
	}
	for _, spans := range requests {
		t.send("/v1/traces", object{"resourceSpans": []object{{"scopeSpans": []object{{"spans": spans}}}}})
	}
}

// A chatFile is a file of conversations that is being written.
type chatFile struct {
	hasTimes, asCalls bool
	lines             []string
}

// addToFile plays a conversation that began some hours ago. A nil message stands for the stock question.
func (t *tenant) addToFile(f *chatFile, p *person, hoursAgo int, draws ...func(*chat, *person) *text) *chat {
	id := t.newKey()
	c := t.addChat("", p)
	c.application = t.drawApplication(p)
	c.isImported = true
	if f.asCalls {
		c.key = id
	}
	t.note("%+v", c.application)
	var messages []object
	for i, draw := range draws {
		u := t.newTurn(c, p, draw(c, p))
		u.messages = []object{message("user", u.question)}
		u.input = append(historyOf(c), u.messages...)
		t.complete(u)
		t.note("[%s of %q: %s, %s]", id, p.name, u.message.brief(), u.answer.brief())
		u.at = u.at.Add(time.Duration(i)*time.Minute - time.Duration(hoursAgo)*time.Hour)
		for j, m := range u.messages {
			m = maps.Clone(m)
			if f.hasTimes {
				m["timestamp"] = u.at.Add(time.Duration(j) * time.Second)
			}
			messages = append(messages, m)
		}
		if !f.hasTimes {
			u.at = time.Time{}
		}
	}
	line := object{"conversation_id": id, "messages": messages}
	if p.name != "" {
		line["user_id"] = p.name
	}
	f.lines = append(f.lines, encode(line))
	return c
}

func stockQuestion(*chat, *person) *text { return nil }

func (t *tenant) newFile() *chatFile {
	f := &chatFile{hasTimes: t.chance(50), asCalls: t.chance(50)}
	t.note("(times %t, --as-calls %t)", f.hasTimes, f.asCalls)
	return f
}

func (t *tenant) importChatFile(f *chatFile) {
	t.importFile("chats.jsonl", strings.Join(f.lines, "\n"), fmt.Sprint("--as-calls=", f.asCalls))
}

func (t *tenant) importFile(name, content string, flags ...string) {
	args := append([]string{"import", t.file(name, content)}, flags...)
	t.imports = append(t.imports, args)
	must(t.command(args...))
}

// importChats imports a chat of a user and one of a visitor. An import would skip an old chat of an erased user.
func importChats(t *tenant, p *person) bool {
	if p.wasErased {
		return false
	}
	f := t.newFile()
	t.addToFile(f, p, 1+t.random.IntN(5), t.drawMessage, t.drawMessage, stockQuestion)
	t.addToFile(f, &person{}, 1+t.random.IntN(5), t.drawMessage, stockQuestion).isEnded = true
	t.importChatFile(f)
	return true
}

// importAgain repeats every import so far.
func importAgain(t *tenant, _ *person) bool {
	for _, args := range t.imports {
		must(t.command(args...))
	}
	return len(t.imports) > 0
}

// openShop makes the stock question and its answer common: several visitors have had them, live or in a file.
// The live ones also make the logo common.
func openShop(t *tenant, _ *person) bool {
	const visitors = 5
	t.send("/v1/datasets", object{"name": "regressions"})
	if t.chance(30) {
		t.note("with a file")
		f := t.newFile()
		for i := range visitors {
			t.addToFile(f, &person{}, 7+i, stockQuestion).isEnded = true
		}
		t.importChatFile(f)
		return true
	}
	question := message("user", []object{{"type": "text", "text": t.language.stockQuestion}, logo})
	for i := range visitors {
		t.send("/v1/calls", object{
			"session_key": t.newKey(), "input": []object{question}, "output": t.language.stockAnswer,
			"start_time": t.now().Add(-time.Duration(7+i) * time.Hour),
		})
	}
	return true
}

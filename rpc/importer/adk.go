package importer

import (
	"cmp"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// adkSession reads sessions of Google's Agent Development Kit: events with an author, a content of parts, and actions.
type adkSession struct{}

func (adkSession) claims(h head) claim {
	f := h.first().fields
	named := f.present("app_name") || f.present("appName")
	if first := firstFields(f["events"]); first.present("author") && first.either("invocationId") != nil {
		named = true
	}
	return claimIf(named && f.firstText("id") != "" && elements(f["events"]) != nil)
}

func (adkSession) read(it *item, out *scribe) error {
	f := it.fields
	name := fmt.Sprintf("conversation %d", out.index+1)
	s := out.session(sessionSpec{where: name, id: fresh(out, f.firstText("id")), metadata: flatten(f.without("events"))})
	t := &adkTalk{googleTalk: googleTalk{session: s}}
	for where, e := range s.objects(name+", event", elements(f["events"])) {
		t.event(where, e)
	}
	s.metadata(t.notes...)
	return nil
}

// An adkTalk is a session that is being read.
type adkTalk struct {
	googleTalk
	// notes are the state changes of events without content, for the session's metadata.
	notes  []pair
	answer *responseRef
}

func (t *adkTalk) event(where string, e fields) {
	time := t.time(e, "timestamp")
	if t.rec.CreatedAt == nil {
		t.rec.CreatedAt = time
	}
	author := e.firstText("author")
	actions := e.object("actions")
	var custom []pair
	for _, key := range []string{"stateDelta", "artifactDelta"} {
		for _, p := range flatten(actions.eitherObject(key)) {
			custom = append(custom, entry(snake(key)+"."+p.key, p.value))
		}
	}
	content := e.object("content")
	if content == nil {
		for _, p := range append(custom, flatten(e.pick("errorMessage", "errorCode"))...) {
			t.notes = append(t.notes, entry("event."+e.firstText("id")+"."+p.key, p.value))
		}
		return
	}
	custom = append(flatten(e.pick("id", "invocationId", "author", "branch", "errorMessage", "errorCode", "partial", "interrupted")), custom...)
	a := answerSpec{time: time, custom: custom, answer: metaOf(e)}
	// Any author but the user is an agent, unless the content is in the user's role and is not a tool result.
	answers := author != "user" && (content.firstText("role") != "user" || len(readContent(content).results) > 0)
	if answers {
		a.agent = t.agent(agentSpec{name: author})
	}
	if r := t.content(where, content, answers, a); r != nil {
		t.answer = r
	}
	if to := actions.eitherText("transferToAgent"); to != "" && t.answer != nil {
		t.transfersTo(t.answer, t.agent(agentSpec{name: to}), handoff{reason: "transfer_to_agent"})
	}
}

// metaOf is what an event says of the model's answer, if it does.
func metaOf(f fields) fields {
	if f.either("usageMetadata") == nil && f.either("modelVersion") == nil && f.either("finishReason") == nil {
		return nil
	}
	return f
}

// adkEvalSet reads evaluation sets of the kit: cases with their conversations.
type adkEvalSet struct{}

func (adkEvalSet) claims(h head) claim {
	f := h.first().fields
	return claimIf((f.present("eval_set_id") || f.present("evalSetId")) && elements(f.either("evalCases")) != nil)
}

func (adkEvalSet) read(it *item, out *scribe) error {
	for where, f := range out.objects("case", elements(it.fields.either("evalCases"))) {
		meta := append(flatten(f.without("conversation")), flatten(it.fields.without("eval_cases", "evalCases"))...)
		s := out.session(sessionSpec{where: where, created: out.time(f, "creation_timestamp", "creationTimestamp"), metadata: meta})
		t := &googleTalk{session: s}
		for at, turn := range s.objects(where+", turn", elements(f["conversation"])) {
			t.evalTurn(at, turn)
		}
	}
	return nil
}

// evalTurn writes a question, what the agents said and called on the way, and the final answer.
func (t *googleTalk) evalTurn(where string, turn fields) {
	time := t.time(turn, "creation_timestamp", "creationTimestamp")
	a := answerSpec{time: time, custom: flatten(turn.pick("invocationId"))}
	t.content(where+", user", turn.eitherObject("userContent"), false, a)
	between := turn.eitherObject("intermediateData")
	for i, raw := range elements(between.either("intermediateResponses")) {
		t.intermediate(fmt.Sprintf("%s, intermediate response %d", where, i+1), raw, a)
	}
	calls := t.toolUses(where, elements(between.either("toolUses")))
	final := turn.eitherObject("finalResponse")
	if final == nil && len(calls) == 0 {
		return
	}
	b := readContent(final)
	if final == nil {
		b = &blocks{}
	}
	reportFaults(t.session.scribe, where+", answer", b)
	r := t.response(t.lastOrOpening(), responseSpec{where: where + ", answer", text: b.text(), time: time, custom: append(b.custom(), a.custom...)})
	t.expected(where, r, append(calls, b.calls...), time)
}

// intermediate writes what an agent said before the final answer: [author, parts].
func (t *googleTalk) intermediate(where string, raw json.RawMessage, a answerSpec) {
	pair := elements(raw)
	if len(pair) != 2 {
		t.problem(where, "is no pair of an author and parts")
		return
	}
	a.agent = t.agent(agentSpec{name: fields{"author": pair[0]}.firstText("author")})
	t.content(where, fields{"parts": pair[1]}, true, a)
}

// toolUses reads calls whose results the file does not have.
func (t *googleTalk) toolUses(where string, list []json.RawMessage) []callBlock {
	var calls []callBlock
	for _, f := range t.objects(where+", tool use", list) {
		c := callBlock{id: f.firstText("id"), name: f.firstText("name", "tool_name"), parameters: f.value("args")}
		c.parameters = cmp.Or(c.parameters, f.value("tool_input"))
		calls = append(calls, c)
	}
	return calls
}

func (t *googleTalk) expected(where string, r *responseRef, calls []callBlock, time *timestamppb.Timestamp) {
	t.tellCalls(t.session, r, calls, callSpec{where: where, time: time})
	for _, c := range calls {
		if to := fieldsIn(c.parameters); to != nil && c.name == "transfer_to_agent" {
			t.transfersTo(r, t.agent(agentSpec{name: to.firstText("agent_name")}), handoff{reason: c.name})
		}
	}
}

// adkEvalList reads older evaluation sets: a list of questions, the calls that are expected, and the answer.
type adkEvalList struct{}

func (adkEvalList) claims(h head) claim {
	it := h.first()
	isTurn := func(f fields) bool {
		_, query := f.text("query")
		return query && elements(f["expected_tool_use"]) != nil
	}
	if it.list != nil {
		return claimIf(anyMessage(it.list, isTurn))
	}
	if isTurn(it.fields) {
		return claimPart
	}
	return claimNone
}

func (adkEvalList) read(it *item, out *scribe) error {
	name := fmt.Sprintf("conversation %d", out.index+1)
	t := &googleTalk{session: out.session(sessionSpec{where: name})}
	for where, f := range t.objects(name+", turn", it.list) {
		t.prompt(promptSpec{where: where, text: f.value("query"), custom: flatten(f.without("query", "reference", "expected_tool_use"))})
		calls := t.toolUses(where, elements(f["expected_tool_use"]))
		if !f.present("reference") && len(calls) == 0 {
			continue
		}
		r := t.response(t.last, responseSpec{where: where, text: f.value("reference")})
		t.expected(where, r, calls, nil)
	}
	return nil
}

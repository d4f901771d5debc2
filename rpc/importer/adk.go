package importer

import (
	"cmp"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// adkSession reads sessions of Google's Agent Development Kit: events with an author, a content of parts, and actions.
type adkSession struct{}

func (adkSession) claims(h head) claim {
	f := h.first().fields
	named := f.Present("app_name") || f.Present("appName")
	if first := jsonvalue.FirstFields(f["events"]); first.Present("author") && first.Either("invocationId") != nil {
		named = true
	}
	return claimIf(named && f.FirstText("id") != "" && jsonvalue.Elements(f["events"]) != nil)
}

func (adkSession) read(it *item, out *scribe) error {
	f := it.fields
	name := fmt.Sprintf("conversation %d", out.index+1)
	s := out.session(sessionSpec{where: name, id: fresh(out, f.FirstText("id")), metadata: flatten(f.Without("events"))})
	t := &adkTalk{googleTalk: googleTalk{session: s}}
	for where, e := range s.objects(name+", event", jsonvalue.Elements(f["events"])) {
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

func (t *adkTalk) event(where string, e jsonvalue.Fields) {
	time := t.time(e, "timestamp")
	if t.rec.CreatedAt == nil {
		t.rec.CreatedAt = time
	}
	author := e.FirstText("author")
	actions := e.Object("actions")
	var custom []pair
	for _, key := range []string{"stateDelta", "artifactDelta"} {
		for _, p := range flatten(actions.EitherObject(key)) {
			custom = append(custom, entry(jsonvalue.SnakeCase(key)+"."+p.key, p.value))
		}
	}
	content := e.Object("content")
	if content == nil {
		for _, p := range append(custom, flatten(e.Pick("errorMessage", "errorCode"))...) {
			t.notes = append(t.notes, entry("event."+e.FirstText("id")+"."+p.key, p.value))
		}
		return
	}
	custom = append(flatten(e.Pick("id", "invocationId", "author", "branch", "errorMessage", "errorCode", "partial", "interrupted")), custom...)
	a := answerSpec{time: time, custom: custom, answer: metaOf(e)}
	// Any author but the user is an agent, unless the content is in the user's role and is not a tool result.
	answers := author != "user" && (content.FirstText("role") != "user" || len(readContent(content).results) > 0)
	if answers {
		a.agent = t.agent(agentSpec{name: author})
	}
	if r := t.content(where, content, answers, a); r != nil {
		t.answer = r
	}
	if to := actions.EitherText("transferToAgent"); to != "" && t.answer != nil {
		t.transfersTo(t.answer, t.agent(agentSpec{name: to}), handoff{reason: "transfer_to_agent"})
	}
}

// metaOf is what an event says of the model's answer, if it does.
func metaOf(f jsonvalue.Fields) jsonvalue.Fields {
	if f.Either("usageMetadata") == nil && f.Either("modelVersion") == nil && f.Either("finishReason") == nil {
		return nil
	}
	return f
}

// adkEvalSet reads evaluation sets of the kit: cases with their conversations.
type adkEvalSet struct{}

func (adkEvalSet) claims(h head) claim {
	f := h.first().fields
	return claimIf((f.Present("eval_set_id") || f.Present("evalSetId")) && jsonvalue.Elements(f.Either("evalCases")) != nil)
}

func (adkEvalSet) read(it *item, out *scribe) error {
	for where, f := range out.objects("case", jsonvalue.Elements(it.fields.Either("evalCases"))) {
		meta := append(flatten(f.Without("conversation")), flatten(it.fields.Without("eval_cases", "evalCases"))...)
		s := out.session(sessionSpec{where: where, created: out.time(f, "creation_timestamp", "creationTimestamp"), metadata: meta})
		t := &googleTalk{session: s}
		for at, turn := range s.objects(where+", turn", jsonvalue.Elements(f["conversation"])) {
			t.evalTurn(at, turn)
		}
	}
	return nil
}

// evalTurn writes a question, what the agents said and called on the way, and the final answer.
func (t *googleTalk) evalTurn(where string, turn jsonvalue.Fields) {
	time := t.time(turn, "creation_timestamp", "creationTimestamp")
	a := answerSpec{time: time, custom: flatten(turn.Pick("invocationId"))}
	t.content(where+", user", turn.EitherObject("userContent"), false, a)
	between := turn.EitherObject("intermediateData")
	for i, raw := range jsonvalue.Elements(between.Either("intermediateResponses")) {
		t.intermediate(fmt.Sprintf("%s, intermediate response %d", where, i+1), raw, a)
	}
	calls := t.toolUses(where, jsonvalue.Elements(between.Either("toolUses")))
	final := turn.EitherObject("finalResponse")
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
	pair := jsonvalue.Elements(raw)
	if len(pair) != 2 {
		t.problem(where, "is no pair of an author and parts")
		return
	}
	a.agent = t.agent(agentSpec{name: jsonvalue.Fields{"author": pair[0]}.FirstText("author")})
	t.content(where, jsonvalue.Fields{"parts": pair[1]}, true, a)
}

// toolUses reads calls whose results the file does not have.
func (t *googleTalk) toolUses(where string, list []json.RawMessage) []callBlock {
	var calls []callBlock
	for _, f := range t.objects(where+", tool use", list) {
		c := callBlock{id: f.FirstText("id"), name: f.FirstText("name", "tool_name"), parameters: f.Value("args")}
		c.parameters = cmp.Or(c.parameters, f.Value("tool_input"))
		calls = append(calls, c)
	}
	return calls
}

func (t *googleTalk) expected(where string, r *responseRef, calls []callBlock, time *timestamppb.Timestamp) {
	t.tellCalls(t.session, r, calls, callSpec{where: where, time: time})
	for _, c := range calls {
		if to := jsonvalue.FieldsIn(c.parameters); to != nil && c.name == "transfer_to_agent" {
			t.transfersTo(r, t.agent(agentSpec{name: to.FirstText("agent_name")}), handoff{reason: c.name})
		}
	}
}

// adkEvalList reads older evaluation sets: a list of questions, the calls that are expected, and the answer.
type adkEvalList struct{}

func (adkEvalList) claims(h head) claim {
	it := h.first()
	isTurn := func(f jsonvalue.Fields) bool {
		_, query := f.Text("query")
		return query && jsonvalue.Elements(f["expected_tool_use"]) != nil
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
		t.prompt(promptSpec{where: where, text: f.Value("query"), custom: flatten(f.Without("query", "reference", "expected_tool_use"))})
		calls := t.toolUses(where, jsonvalue.Elements(f["expected_tool_use"]))
		if !f.Present("reference") && len(calls) == 0 {
			continue
		}
		r := t.response(t.last, responseSpec{where: where, text: f.Value("reference")})
		t.expected(where, r, calls, nil)
	}
	return nil
}

package agents

import (
	"cmp"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// ADKSession reads sessions of Google's Agent Development Kit: events with an author, a content of parts, and actions.
type ADKSession struct{}

// Claims reports whether the head begins an item of this format.
func (ADKSession) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	named := f.Present("app_name") || f.Present("appName")
	if first := jsonvalue.FirstFields(f["events"]); first.Present("author") && first.Either("invocationId") != nil {
		named = true
	}
	return input.ClaimIf(named && f.FirstText("id") != "" && jsonvalue.Elements(f["events"]) != nil)
}

// Read writes the records of the item to the builder.
func (ADKSession) Read(it *input.Item, out *records.Builder) error {
	f := it.Fields
	name := fmt.Sprintf("conversation %d", out.Index+1)
	s := out.NewSession(records.SessionSpec{
		Where: name, ID: conversation.Fresh(out, f.FirstText("id")), Metadata: records.Flatten(f.Without("events")),
	})
	t := &adkWriter{googleWriter: googleWriter{Session: s}}
	for where, e := range s.Objects(name+", event", jsonvalue.Elements(f["events"])) {
		t.event(where, e)
	}
	s.Metadata(t.notes...)
	return nil
}

// An adkWriter writes the records of one session.
type adkWriter struct {
	googleWriter
	// notes are the state changes of events without content, for the session's metadata.
	notes  []records.Pair
	answer *records.ResponseRef
}

func (t *adkWriter) event(where string, e jsonvalue.Fields) {
	time := t.Time(e, "timestamp")
	if t.Record.CreatedAt == nil {
		t.Record.CreatedAt = time
	}
	author := e.FirstText("author")
	actions := e.Object("actions")
	var custom []records.Pair
	for _, key := range []string{"stateDelta", "artifactDelta"} {
		for _, p := range records.Flatten(actions.EitherObject(key)) {
			custom = append(custom, records.Entry(jsonvalue.SnakeCase(key)+"."+p.Key, p.Value))
		}
	}
	content := e.Object("content")
	if content == nil {
		for _, p := range append(custom, records.Flatten(e.Pick("errorMessage", "errorCode"))...) {
			t.notes = append(t.notes, records.Entry("event."+e.FirstText("id")+"."+p.Key, p.Value))
		}
		return
	}
	custom = append(records.Flatten(e.Pick("id", "invocationId", "author", "branch", "errorMessage", "errorCode",
		"partial", "interrupted")), custom...)
	a := answerSpec{time: time, custom: custom, answer: metaOf(e)}
	// Any author but the user is an agent, unless the content is in the user's role and is not a tool result.
	answers := author != "user" && (content.FirstText("role") != "user" || len(readContent(content).Results) > 0)
	if answers {
		a.agent = author
	}
	if r := t.content(where, content, answers, a); r != nil {
		t.answer = r
	}
	if to := actions.EitherText("transferToAgent"); to != "" && t.answer != nil {
		t.answer.TransfersTo(to)
	}
}

// metaOf returns the details of the model's answer, if the event has any.
func metaOf(f jsonvalue.Fields) jsonvalue.Fields {
	if f.Either("usageMetadata") == nil && f.Either("modelVersion") == nil && f.Either("finishReason") == nil {
		return nil
	}
	return f
}

// ADKEvalSet reads evaluation sets of the kit: cases with their conversations.
type ADKEvalSet struct{}

// Claims reports whether the head begins an item of this format.
func (ADKEvalSet) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	return input.ClaimIf((f.Present("eval_set_id") || f.Present("evalSetId")) &&
		jsonvalue.Elements(f.Either("evalCases")) != nil)
}

// Read writes the records of the item to the builder.
func (ADKEvalSet) Read(it *input.Item, out *records.Builder) error {
	for where, f := range out.Objects("case", jsonvalue.Elements(it.Fields.Either("evalCases"))) {
		meta := append(records.Flatten(f.Without("conversation")),
			records.Flatten(it.Fields.Without("eval_cases", "evalCases"))...)
		s := out.NewSession(records.SessionSpec{
			Where: where, Created: out.Time(f, "creation_timestamp", "creationTimestamp"), Metadata: meta,
		})
		t := &googleWriter{Session: s}
		for at, turn := range s.Objects(where+", turn", jsonvalue.Elements(f["conversation"])) {
			t.evalTurn(at, turn)
		}
	}
	return nil
}

// evalTurn writes a question, the agents' intermediate messages and calls, and the final answer.
func (t *googleWriter) evalTurn(where string, turn jsonvalue.Fields) {
	time := t.Time(turn, "creation_timestamp", "creationTimestamp")
	a := answerSpec{time: time, custom: records.Flatten(turn.Pick("invocationId"))}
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
		b = &conversation.Blocks{}
	}
	conversation.ReportFaults(t.Session.Builder, where+", answer", b)
	r := t.Response(t.LastOrOpening(), records.ResponseSpec{
		Where: where + ", answer", Text: b.Text(), Time: time, Custom: append(b.Custom(), a.custom...),
		Message: b.Message(message.Assistant),
	})
	t.expected(where, r, append(calls, b.Calls...), time)
}

// intermediate writes what an agent said before the final answer: [author, parts].
func (t *googleWriter) intermediate(where string, raw json.RawMessage, a answerSpec) {
	pair := jsonvalue.Elements(raw)
	if len(pair) != 2 {
		t.Problem(where, "is no pair of an author and parts")
		return
	}
	a.agent = jsonvalue.Fields{"author": pair[0]}.FirstText("author")
	t.content(where, jsonvalue.Fields{"parts": pair[1]}, true, a)
}

// toolUses reads calls whose results the file does not have.
func (t *googleWriter) toolUses(where string, list []json.RawMessage) []conversation.CallBlock {
	var calls []conversation.CallBlock
	for _, f := range t.Objects(where+", tool use", list) {
		c := conversation.CallBlock{ID: f.FirstText("id"), Name: f.FirstText("name", "tool_name"), Parameters: f.Value("args")}
		c.Parameters = cmp.Or(c.Parameters, f.Value("tool_input"))
		calls = append(calls, c)
	}
	return calls
}

func (t *googleWriter) expected(
	where string, r *records.ResponseRef, calls []conversation.CallBlock, time *timestamppb.Timestamp,
) {
	t.AddCalls(t.Session, r, calls, records.CallSpec{Where: where, Time: time})
	for _, c := range calls {
		if to := jsonvalue.FieldsIn(c.Parameters); to != nil && c.Name == "transfer_to_agent" {
			r.TransfersTo(to.FirstText("agent_name"))
		}
	}
}

// ADKEvalList reads older evaluation sets: a list of questions, the calls that are expected, and the answer.
type ADKEvalList struct{}

// Claims reports whether the head begins an item of this format.
func (ADKEvalList) Claims(h input.Head) input.Claim {
	it := h.First()
	isTurn := func(f jsonvalue.Fields) bool {
		_, query := f.Text("query")
		return query && jsonvalue.Elements(f["expected_tool_use"]) != nil
	}
	if it.List != nil {
		return input.ClaimIf(conversation.AnyMessage(it.List, isTurn))
	}
	if isTurn(it.Fields) {
		return input.ClaimPart
	}
	return input.ClaimNone
}

// Read writes the records of the item to the builder.
func (ADKEvalList) Read(it *input.Item, out *records.Builder) error {
	name := fmt.Sprintf("conversation %d", out.Index+1)
	t := &googleWriter{Session: out.NewSession(records.SessionSpec{Where: name})}
	for where, f := range t.Objects(name+", turn", it.List) {
		t.Prompt(records.PromptSpec{
			Where: where, Text: f.Value("query"), Custom: records.Flatten(f.Without("query", "reference", "expected_tool_use")),
		})
		calls := t.toolUses(where, jsonvalue.Elements(f["expected_tool_use"]))
		if !f.Present("reference") && len(calls) == 0 {
			continue
		}
		r := t.Response(t.Last, records.ResponseSpec{Where: where, Text: f.Value("reference")})
		t.expected(where, r, calls, nil)
	}
	return nil
}

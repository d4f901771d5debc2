package importer

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// blocks are what the content of a message says, for formats whose messages are made of blocks: texts, tool calls and
// tool results side by side.
type blocks struct {
	texts    []string
	thoughts []string
	// other lists the blocks that are none of these, as "2:image".
	other   []string
	calls   []callBlock
	results []resultBlock
	// faults say what in it cannot be read.
	faults []string
}

// A callBlock is a tool call in a message.
type callBlock struct {
	id, name, parameters string
	// result is the digest of its result, which is part of its node id. It may be empty.
	result string
	// repeated marks a copy of an earlier call. It is not stored, but keeps its index, which is part of the ids after it.
	repeated bool
}

// A resultBlock is the result of a tool call in a message.
type resultBlock struct {
	id, name, text string
	failed         bool
	metadata       []pair
}

// text are the texts, joined by line breaks.
func (b *blocks) text() string { return strings.Join(b.texts, "\n") }

// says is false for content that holds nothing but tool results.
func (b *blocks) says() bool {
	return len(b.texts)+len(b.thoughts)+len(b.other)+len(b.calls) > 0 || len(b.results)+len(b.faults) == 0
}

// custom is what the blocks say besides texts, calls and results.
func (b *blocks) custom() []pair {
	var pairs []pair
	if len(b.other) > 0 {
		pairs = append(pairs, entry("content_parts", strings.Join(b.other, ",")))
	}
	if len(b.thoughts) > 0 {
		pairs = append(pairs, entry("thinking", strings.Join(b.thoughts, "\n")))
	}
	return pairs
}

// readBlocks reads a text or a list of blocks with the parser of RecordCall. A null or missing content is a fault.
func readBlocks(raw json.RawMessage) *blocks {
	b := &blocks{}
	switch {
	case len(raw) == 0 || string(raw) == "null":
		b.faults = append(b.faults, "the message has no content")
	case raw[0] == '"':
		b.element(0, raw)
	case raw[0] != '[':
		b.faults = append(b.faults, "the content is neither text nor a list of blocks")
	}
	for i, part := range jsonvalue.Elements(raw) {
		b.element(i, part)
	}
	return b
}

// element reads one block, so that an invalid one loses no other.
func (b *blocks) element(i int, raw json.RawMessage) {
	f, _ := jsonvalue.ParseFields(raw)
	parsed, err := message.Parse(map[string]any{"role": "assistant", "content": rawjson.Value(raw)}, "")
	if bad, ok := errors.AsType[*message.Error](err); ok {
		b.faults = append(b.faults, fmt.Sprintf("content[%d]: %s", i, bad.Problem))
		return
	}
	if string(raw) == `""` || string(f["text"]) == `""` { // stored texts have a line break for it
		b.texts = append(b.texts, "")
	}
	hosted := new(chatMessage).readOtherParts(&parsed[0])
	for _, m := range answerAll(append(parsed, hosted...), jsonvalue.Fields{}.With("parts", f.Either("functionResponse")), "") {
		for _, c := range m.ToolCalls {
			b.calls = append(b.calls, callBlock{id: c.ID, name: c.Name, parameters: c.Arguments})
		}
		if m.Role == message.Tool {
			b.addResult(m, f)
			continue
		}
		for _, p := range m.Parts {
			b.addPart(i, p, f)
		}
	}
}

func (b *blocks) addResult(m message.Message, block jsonvalue.Fields) {
	r := resultBlock{id: m.ToolCallID, name: m.Name, text: m.Text(), failed: m.IsError}
	if labels := partLabels(block["content"], nil); labels != "" && r.text == "" {
		r.text = block.Value("content") // only media
	} else if labels != "" && len(m.Parts) > 1 {
		r.metadata = []pair{entry("content_parts", labels)}
	}
	b.results = append(b.results, r)
}

func (b *blocks) addPart(i int, p message.Part, block jsonvalue.Fields) {
	switch p.Kind {
	case "":
	case message.Text:
		b.texts = append(b.texts, p.Text)
	case message.Reasoning:
		b.thoughts = append(b.thoughts, p.Text)
	default:
		keys := slices.DeleteFunc(block.Keys(), func(key string) bool { return !block.Present(key) })
		kind := cutLong(cmp.Or(block.FirstText("type"), cmp.Or(keys...)))
		b.other = append(b.other, fmt.Sprintf("%d:%s", i, kind))
		if text := proseIn(block, 0); text != "" && p.Kind == message.Other {
			b.faults = append(b.faults, fmt.Sprintf("content[%d], of the unknown kind %q, is in no record: %q", i, kind, cutLong(text)))
		}
	}
}

// openCalls are the calls of a session that wait for their results.
type openCalls struct{ turns [][]*callRef }

// maxLookBack is how many turns back a result may find its call.
const maxLookBack = 1000

var errNoCall = errors.New("answers no tool call of this conversation")

// tellCalls writes the calls of a response, in order. Parts of the key come before the index of the call in it.
func (o *openCalls) tellCalls(s *session, of *responseRef, calls []callBlock, spec callSpec) []*callRef {
	var made []*callRef
	for i, c := range calls {
		if c.repeated {
			continue
		}
		one := spec
		one.where = fmt.Sprintf("%s, tool call %d", spec.where, i+1)
		one.callID, one.name, one.parameters = c.id, c.name, c.parameters
		if spec.key != nil {
			one.key = append(slices.Clone(spec.key), strconv.Itoa(i), c.result)
		}
		if added := s.call(of, one); added.ok {
			made = append(made, added)
		}
	}
	if len(made) > 0 {
		o.turns = append(o.turns, made)
	}
	return made
}

// find returns the open call with that id, or without one with that name: of the latest response that has one, in it
// the earliest. Ids repeat inside real sessions.
func (o *openCalls) find(id, name string) *callRef {
	return o.lookBack(func(c *callRef) bool { return !c.settled && setResult(c, id, name) })
}

func setResult(c *callRef, id, name string) bool {
	return id != "" && c.callID == id || id == "" && (name == "" || c.node.ToolName == name)
}

// lookBack returns the first matching call of the latest response that has one, or nil.
func (o *openCalls) lookBack(matches func(*callRef) bool) *callRef {
	for _, calls := range slices.Backward(o.turns[max(0, len(o.turns)-maxLookBack):]) {
		if at := slices.IndexFunc(calls, matches); at >= 0 {
			return calls[at]
		}
	}
	return nil
}

// anyMessage reports whether an object of the list is such.
func anyMessage(list []json.RawMessage, such func(jsonvalue.Fields) bool) bool {
	return slices.ContainsFunc(list, func(raw json.RawMessage) bool {
		f, err := jsonvalue.ParseFields(raw)
		return err == nil && such(f)
	})
}

// addResults writes the results of a message. One that answers no call is reported.
func (o *openCalls) addResults(s *session, where string, results []resultBlock, time *timestamppb.Timestamp) {
	for _, r := range results {
		call := o.find(r.id, r.name)
		if call == nil {
			s.problem(s.position(where), "tool call %q: %v", cutLong(cmp.Or(r.id, r.name)), errNoCall)
			continue
		}
		s.result(call, resultSpec{where: where, text: r.text, failed: r.failed, time: time, metadata: r.metadata})
	}
}

// fresh is an id of the file, or nothing when it was there before: then it says no more which session is meant.
func fresh(s *scribe, id string) string {
	if lower, ok := uuidText(id); ok && s.given[lower] {
		return ""
	}
	return id
}

// reportFaults reports what could not be read in the blocks of a message.
func reportFaults(s *scribe, where string, b *blocks) {
	for _, fault := range b.faults {
		s.problem(where, "%s", fault)
	}
}

func (b *blocks) add(more *blocks) {
	b.texts, b.thoughts, b.other = append(b.texts, more.texts...), append(b.thoughts, more.thoughts...), append(b.other, more.other...)
	b.calls, b.results = append(b.calls, more.calls...), append(b.results, more.results...)
}

package conversation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Blocks is the parsed content of a message, for formats whose messages mix blocks of text, tool calls and tool results.
type Blocks struct {
	Texts    []string
	Thoughts []string
	// other lists the blocks that are none of these, as "2:image", and parts has them.
	other   []string
	parts   []message.Part
	Calls   []CallBlock
	Results []ResultBlock
	// Faults describe the blocks that cannot be read.
	Faults []string
}

// A CallBlock is a tool call in a message.
type CallBlock struct {
	ID, Name, Parameters string
	// Repeated marks a copy of an earlier call. It is not stored.
	Repeated bool
}

// A ResultBlock is the result of a tool call in a message.
type ResultBlock struct {
	ID, Name, Text string
	Failed         bool
	Metadata       []records.Pair
	// Message is set if the result has more than text.
	Message message.Message
}

// Text returns the texts, joined by line breaks.
func (b *Blocks) Text() string { return strings.Join(b.Texts, "\n") }

// Message returns the reasoning, the text and the other parts as one message.
func (b *Blocks) Message(role message.Role) message.Message {
	if len(b.Thoughts)+len(b.parts) == 0 {
		return message.Message{} // the text is all
	}
	m := message.NewText(role, b.Text())
	if thoughts := strings.Join(b.Thoughts, "\n"); thoughts != "" {
		m.Parts = slices.Insert(m.Parts, 0, message.Part{Kind: message.Reasoning, Text: thoughts})
	}
	m.Parts = append(m.Parts, b.parts...)
	return m
}

// ToolResult returns the blocks as the result of a tool call.
func (b *Blocks) ToolResult(id, name string) ResultBlock {
	r := ResultBlock{ID: id, Name: name, Text: b.Text()}
	if b.parts != nil {
		r.Message = b.Message(message.Tool)
		r.Message.ToolCallID = id
		r.Message.Name = name
	}
	return r
}

// Says is false for content that holds nothing but tool results.
func (b *Blocks) Says() bool {
	return len(b.Texts)+len(b.Thoughts)+len(b.other)+len(b.Calls) > 0 || len(b.Results)+len(b.Faults) == 0
}

// Custom returns, as metadata, everything in the blocks but texts, calls and results.
func (b *Blocks) Custom() []records.Pair {
	var pairs []records.Pair
	if len(b.other) > 0 {
		pairs = append(pairs, records.Entry("content_parts", strings.Join(b.other, ",")))
	}
	if len(b.Thoughts) > 0 {
		pairs = append(pairs, records.Entry("thinking", strings.Join(b.Thoughts, "\n")))
	}
	return pairs
}

// ReadBlocks reads a text or a list of blocks with the parser of RecordCall. A null or missing content is a fault.
func ReadBlocks(raw json.RawMessage) *Blocks {
	b := &Blocks{}
	switch {
	case len(raw) == 0 || string(raw) == "null":
		b.Faults = append(b.Faults, "the message has no content")
	case raw[0] == '"':
		b.element(0, raw)
	case raw[0] != '[':
		b.Faults = append(b.Faults, "the content is neither text nor a list of blocks")
	}
	for i, part := range jsonvalue.Elements(raw) {
		b.element(i, part)
	}
	return b
}

// element reads one block, so that an invalid block does not cause the loss of the others.
func (b *Blocks) element(i int, raw json.RawMessage) {
	f, _ := jsonvalue.ParseFields(raw)
	parsed, err := message.Parse(map[string]any{"role": "assistant", "content": rawjson.Value(raw)}, "")
	if bad, ok := errors.AsType[*message.Error](err); ok {
		b.Faults = append(b.Faults, fmt.Sprintf("content[%d]: %s", i, bad.Problem))
		return
	}
	if string(raw) == `""` || string(f["text"]) == `""` { // an empty text adds a line break to the stored content
		b.Texts = append(b.Texts, "")
	}
	hosted := new(Message).readOtherParts(&parsed[0])
	for _, m := range answerAll(append(parsed, hosted...), jsonvalue.Fields{}.With("parts", f.Either("functionResponse")), "") {
		for _, c := range m.ToolCalls {
			b.Calls = append(b.Calls, CallBlock{ID: c.ID, Name: c.Name, Parameters: c.Arguments})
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

func (b *Blocks) addResult(m message.Message, block jsonvalue.Fields) {
	r := ResultBlock{ID: m.ToolCallID, Name: m.Name, Text: m.Text(), Failed: m.IsError}
	if labels := partLabels(block["content"], nil); labels != "" {
		r.Message = m
		r.Metadata = []records.Pair{records.Entry("content_parts", labels)}
	}
	b.Results = append(b.Results, r)
}

func (b *Blocks) addPart(i int, p message.Part, block jsonvalue.Fields) {
	switch p.Kind {
	case "":
	case message.Text:
		b.Texts = append(b.Texts, p.Text)
	case message.Reasoning:
		b.Thoughts = append(b.Thoughts, p.Text)
	default:
		keys := slices.DeleteFunc(block.Keys(), func(key string) bool { return !block.Present(key) })
		kind := records.CutLong(cmp.Or(block.FirstText("type"), cmp.Or(keys...)))
		b.other = append(b.other, fmt.Sprintf("%d:%s", i, kind))
		b.parts = append(b.parts, p)
	}
}

// OpenCalls are the calls of a session that wait for their results.
type OpenCalls struct{ turns [][]*records.CallRef }

// maxLookBack is how many turns back a result may find its call.
const maxLookBack = 1000

// ErrNoCall is the error for a tool result that matches no call.
var ErrNoCall = errors.New("answers no tool call of this conversation")

// AddCalls writes the calls of a response, in order.
func (o *OpenCalls) AddCalls(
	s *records.Session, of *records.ResponseRef, calls []CallBlock, spec records.CallSpec,
) []*records.CallRef {
	var made []*records.CallRef
	for i, c := range calls {
		if c.Repeated {
			continue
		}
		one := spec
		one.Where = fmt.Sprintf("%s, tool call %d", spec.Where, i+1)
		one.CallID = c.ID
		one.Name = c.Name
		one.Parameters = c.Parameters
		if added := s.Call(of, one); added.OK {
			made = append(made, added)
		}
	}
	if len(made) > 0 {
		o.turns = append(o.turns, made)
	}
	return made
}

// Find returns the open call with that id or, without an id, with that name. It takes the earliest match in the latest
// response that has one, because ids repeat within real sessions.
func (o *OpenCalls) Find(id, name string) *records.CallRef {
	return o.LookBack(func(c *records.CallRef) bool { return !c.Settled && matchesResult(c, id, name) })
}

// matchesResult reports whether a tool result belongs to a call: by its id or, without an id, by its tool name. A
// result with neither matches any call.
func matchesResult(c *records.CallRef, id, name string) bool {
	if id != "" {
		return c.CallID == id
	}
	return name == "" || c.Node.ToolName == name
}

// LookBack returns the first matching call of the latest response that has one, or nil.
func (o *OpenCalls) LookBack(matches func(*records.CallRef) bool) *records.CallRef {
	for _, calls := range slices.Backward(o.turns[max(0, len(o.turns)-maxLookBack):]) {
		if at := slices.IndexFunc(calls, matches); at >= 0 {
			return calls[at]
		}
	}
	return nil
}

// AnyMessage reports whether an object of the list matches.
func AnyMessage(list []json.RawMessage, matches func(jsonvalue.Fields) bool) bool {
	return slices.ContainsFunc(list, func(raw json.RawMessage) bool {
		f, err := jsonvalue.ParseFields(raw)
		return err == nil && matches(f)
	})
}

// AddResults writes the results of a message. It reports a result that answers no call.
func (o *OpenCalls) AddResults(s *records.Session, where string, results []ResultBlock, time *timestamppb.Timestamp) {
	for _, r := range results {
		call := o.Find(r.ID, r.Name)
		if call == nil {
			s.Problem(s.Position(where), "tool call %q: %v", records.CutLong(cmp.Or(r.ID, r.Name)), ErrNoCall)
			continue
		}
		s.Result(call, records.ResultSpec{Where: where, Text: r.Text, Failed: r.Failed, Time: time, Metadata: r.Metadata, Message: r.Message})
	}
}

// Fresh returns an id from the file, or "" if the id occurred before and so no longer identifies a session.
func Fresh(s *records.Builder, id string) string {
	if lower, ok := records.UUIDText(id); ok && s.Given[lower] {
		return ""
	}
	return id
}

// ReportFaults reports what could not be read in the blocks of a message.
func ReportFaults(s *records.Builder, where string, b *Blocks) {
	for _, fault := range b.Faults {
		s.Problem(where, "%s", fault)
	}
}

// Add appends the blocks of another part of the same message.
func (b *Blocks) Add(more *Blocks) {
	b.Texts = append(b.Texts, more.Texts...)
	b.Thoughts = append(b.Thoughts, more.Thoughts...)
	b.other = append(b.other, more.other...)
	b.parts = append(b.parts, more.parts...)
	b.Calls = append(b.Calls, more.Calls...)
	b.Results = append(b.Results, more.Results...)
}

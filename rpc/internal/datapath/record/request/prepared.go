package request

import (
	"bytes"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Prepared is a Call with one of its outputs, and with its digests.
type Prepared struct {
	*Call
	SessionKeys [][]byte
	// Messages is all of the input, and Turns the part of it that is in the tree: everything but system messages.
	Messages, Turns []*Message
	InputDigest     []byte
	// Reply is nil if the report has none. Choice is its index among the call's alternative outputs.
	Reply        *message.Message
	OutputDigest []byte
	Choice       int
}

// Message is an input message with what matching needs of it.
type Message struct {
	message.Message
	Digest []byte
	// history is the digest of the turns up to this one. It is set only in a call without a key.
	history []byte
	// Entry is set when the message is matched or planned.
	Entry *pb.Node
	// Resent is true if the message was recognized and not parsed. Of its Message only the role is set.
	Resent bool
	// Reasoning is true if the message has reasoning, and Named if it is a reply that names its speaker.
	Reasoning, Named bool
	// Details is nil unless the message is a prompt of an imported chat.
	Details *pb.ImportDetails
}

func isNamedReply(m message.Message) bool { return m.Role == message.Assistant && m.Name != "" }

// IsReply reports whether the message is the assistant's.
func (m *Message) IsReply() bool { return m.Role == message.Assistant }

// Keyless reports whether the call names no session, by key or by id.
func (c *Prepared) Keyless() bool { return c.SessionKey == "" && c.SessionID == "" }

// Prepare takes the digests of a call's input.
func Prepare(d *txn.Draft, c *Call) *Prepared {
	if !bytes.Equal(c.Resent.key, d.Digests().Secret) { // the cluster was restored since the request was read
		c = Parsed(d, c)
	}
	return withDigests(d.Digests(), c)
}

func withDigests(d *keyed.Digester, c *Call) *Prepared {
	input := inputMessages(d, c)
	prepared := &Prepared{
		Call: c, SessionKeys: d.SessionKeys(c.SessionKey),
		Messages: make([]*Message, len(input)), Turns: make([]*Message, 0, len(input)),
	}
	digests := make([][]byte, len(input))
	for i := range input {
		prepared.Messages[i] = &input[i]
		digests[i] = input[i].Digest
		if !input[i].Role.IsInstruction() {
			prepared.Turns = append(prepared.Turns, &input[i])
		}
	}
	addPromptDetails(prepared.Turns, c.Chat.GetPrompts())
	if len(input) > 0 {
		prepared.InputDigest = d.Input(digests)
	}
	if prepared.Keyless() {
		setHistories(d, prepared.Turns)
	}
	return prepared
}

// inputMessages returns the messages of a call's input, with those that were recognized.
func inputMessages(d *keyed.Digester, c *Call) []Message {
	input := make([]Message, 0, c.InputLength())
	add := func(messages []message.Message) {
		for _, m := range messages {
			input = append(input, Message{Message: m, Digest: d.Message(m), Reasoning: m.Has(message.Reasoning), Named: isNamedReply(m)})
		}
	}
	leading := leadingInstructions(c.Input)
	add(c.Input[:leading])
	for _, piece := range c.Resent.Pieces {
		for i := range piece.messages {
			m := &piece.messages[i]
			input = append(input, Message{
				Message: message.Message{Role: m.role}, Digest: m.digest[:], Resent: true, Reasoning: m.reasoning, Named: m.named,
			})
		}
	}
	add(c.Input[leading:])
	return input
}

func setHistories(d *keyed.Digester, turns []*Message) {
	all := make([]byte, 0, len(turns)*graph.LookupKeyBytes)
	var history []byte
	for _, in := range turns {
		all = d.AppendSum(all, "history", history, in.Digest)
		history = all[len(all)-graph.LookupKeyBytes:]
		in.history = history
	}
}

// The kinds of history key. A call joins the session of a recorded reply in its input, or of an implied reply that is
// its output. Two implied replies never join: unrelated conversations share few-shot examples.
const (
	RecordedReply = "recorded"
	ImpliedReply  = "implied"
)

// HistoryKey returns the lookup key of the reply at an index of the turns. The index len(c.Turns) stands for the call's
// output.
func HistoryKey(d *txn.Draft, c *Prepared, kind string, i int) []byte {
	if i == len(c.Turns) {
		return d.Digests().Sum(kind, c.Service, string(d.Digests().Sum("history", string(c.Turns[i-1].history), string(c.OutputDigest))))
	}
	return d.Digests().Sum(kind, c.Service, string(c.Turns[i].history))
}

// ChoiceKey returns the lookup key of the call's response under a span of its trace.
func (c *Prepared) ChoiceKey(spanID string) []byte {
	return recorded.ChoiceKey(c.TraceID, spanID, c.Choice)
}

// WithWholeInput returns a call in whose input every message is parsed.
func WithWholeInput(d *txn.Draft, c *Prepared) *Prepared {
	if len(c.Resent.Pieces) == 0 || c.Shortened != nil { // see CheckContinued
		return c
	}
	whole := Prepare(d, Parsed(d, c.Call))
	whole.Reply = c.Reply
	whole.OutputDigest = c.OutputDigest
	whole.Choice = c.Choice
	return whole
}

// LastReply returns the index of the last assistant message, or -1.
func LastReply(turns []*Message) int {
	for i, t := range slices.Backward(turns) {
		if t.IsReply() {
			return i
		}
	}
	return -1
}

// InTrace returns a call that names only a trace.
func InTrace(traceID string) *Prepared { return &Prepared{Call: &Call{TraceID: traceID}} }

// NamesUser reports whether the call's session metadata has a user.
func (c *Prepared) NamesUser() bool { return subject.HasUserKey(c.SessionMetadata) }

// WithoutUserOfMetadata returns the call without the user that only its own metadata names.
func (c *Prepared) WithoutUserOfMetadata() *Prepared {
	prepared, call := *c, *c.Call
	call.removeUserOfMetadata()
	prepared.Call = &call
	return &prepared
}

// SelectReply makes one of the call's alternative outputs its reply.
func (c *Prepared) SelectReply(d *keyed.Digester, replies []message.Message, choice int) {
	c.Choice = choice
	c.Reply = &replies[choice]
	c.OutputDigest = d.Message(replies[choice])
}

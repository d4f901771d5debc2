package records

import (
	"cmp"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Chat is the messages of a session as a tree, which its records do not show: they lack the order of tool results, and the
// answer that a prompt follows.
type Chat struct {
	// ID is the application's id of the conversation, or "".
	ID      string
	Session *pb.Session
	// Settings has the members beside the messages, such as tool definitions and parameters.
	Settings jsonvalue.Fields
	// Turns has each message after its parent.
	Turns []*Turn
	// AsCalls is set if each answer is sent as a call.
	AsCalls bool
	// Offsets are those of its file.
	Offsets Offsets
	// opening is the last of the system messages that begin the chat. The later ones wait for the next message.
	opening    *Turn
	waiting    []*Turn
	lastSystem string
}

// A Turn is one message of a chat.
type Turn struct {
	message.Message
	Parent *Turn
	// Prompt is set for a user message, and for an answer to it.
	Prompt *pb.PromptNode
	// The other fields are set for an answer.
	Response *pb.ResponseNode
	Spec     *ResponseSpec
	Calls    []*CallRef
}

// OffsetOf returns the entry of Offsets for an answer, whose time may derive from that of its prompt.
func (c *Chat) OffsetOf(t *Turn) time.Duration {
	return cmp.Or(c.Offsets.At(t.Response.Timestamp.AsTime()), c.Offsets.At(t.Prompt.Timestamp.AsTime()))
}

func newTurn(role message.Role, text string, parsed message.Message) *Turn {
	if parsed.Role != role {
		parsed = message.NewText(role, text)
	}
	return &Turn{Message: parsed}
}

func (c *Chat) addSystem(m message.Message) {
	if m.Text() == c.lastSystem { // each row of a table may repeat it
		return
	}
	c.lastSystem = m.Text()
	if len(c.Turns) == 0 || c.Turns[len(c.Turns)-1] == c.opening {
		c.opening = c.add(&Turn{Message: m}, nil)
	} else {
		c.waiting = append(c.waiting, &Turn{Message: m})
	}
}

// add puts the waiting system messages and a turn after a parent, or after the opening if that is nil. It returns the turn.
func (c *Chat) add(t, parent *Turn) *Turn {
	if parent == nil {
		parent = c.opening
	}
	for _, next := range append(c.waiting, t) {
		next.Parent = parent
		c.Turns = append(c.Turns, next)
		parent = next
	}
	c.waiting = nil
	return t
}

func (c *Chat) addPrompt(p *PromptRef, spec PromptSpec, follows []*PromptRef) {
	if len(follows) > 0 {
		p.Tip = follows[0].Tip
	}
	if spec.Text != "" { // otherwise it is the placeholder before a first answer
		p.Tip = c.add(newTurn(message.User, p.Node.Content, spec.Message), p.Tip)
		p.Tip.Prompt = p.Node
	}
}

func (c *Chat) addAnswer(to *PromptRef, r *pb.ResponseNode, spec ResponseSpec) *Turn {
	t := newTurn(message.Assistant, r.Content, spec.Message)
	t.Prompt = to.Node
	t.Response = r
	t.Spec = &spec
	parent := to.Tip
	if c.areAlternatives(parent, t) {
		parent = parent.Parent
	}
	to.Tip = c.add(t, parent)
	return t
}

// areAlternatives reports whether an answer replaces the turn before it, which may be nil, and does not continue it.
func (c *Chat) areAlternatives(before, answer *Turn) bool {
	if before == nil || before.Response == nil || len(before.Calls) > 0 {
		return false
	}
	a, b := before.Spec.Model, answer.Spec.Model
	modelsDiffer := a != "" && b != "" && a != b
	areSideBySide := before.Response.Metadata.Custom["source"] != answer.Response.Metadata.Custom["source"]
	listsAlternatives := slices.Contains([]string{"oasst", "oasst-messages", "prompt-response"}, c.Session.Metadata[FormatKey])
	return modelsDiffer || areSideBySide || listsAlternatives
}

func (c *Chat) addResult(of *CallRef, spec ResultSpec) {
	t := newTurn(message.Tool, spec.Text, spec.Message)
	if spec.Message.Role != message.Tool {
		t.ToolCallID = of.CallID
		t.Name = of.Node.ToolName
	}
	of.prompt.Tip = c.add(t, of.prompt.Tip)
}

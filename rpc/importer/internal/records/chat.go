package records

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Chat is the messages of a conversation, as a tree.
type Chat struct {
	// ID is the application's id of the conversation, or "".
	ID      string
	Session *pb.Session
	// Settings has the members beside the messages, such as tool definitions and parameters.
	Settings jsonvalue.Fields
	// Turns has each message after its parent.
	Turns []*Turn
	// HasOwnID is set if the format has a key that belongs to no other conversation, such as an ID that is a UUID.
	HasOwnID bool
	// HasOneTime is set if all messages of several turns have the time of the chat, which may be when it was last saved.
	HasOneTime bool
	// Users begins with the user of the session.
	Users []string
	// GrownTo is the digest of the file, if the session has the identity of a shorter version of it.
	GrownTo string
	// Offsets has what --timezone subtracted from the times of its file.
	Offsets Offsets
	// opening is the last of the system messages that begin the chat. The later ones are Waiting for the next message.
	opening    *Turn
	Waiting    []*Turn
	lastSystem string
}

// A Turn is one message of a chat.
type Turn struct {
	message.Message
	Parent *Turn
	// Prompt is set for a user message, and for an answer to it.
	Prompt *pb.PromptNode
	// Removed is set if the message was erased or deleted, and so must be in no input.
	Removed bool
	// The other fields are set for an answer.
	Response *pb.ResponseNode
	Spec     *ResponseSpec
	Calls    []*CallRef
	Sampling Sampling
	// Agent gave the answer, and it hands over to Transfers.
	Agent     string
	Transfers []string
}

// Sampling is what a file says about the request of an answer, apart from the settings of its chat.
type Sampling struct {
	Temperature *float64
	MaxTokens   int64
	// Tools are names.
	Tools []string
}

// FirstQuestion returns the first user message, or nil.
func (c *Chat) FirstQuestion() *Turn {
	return c.first(func(t *Turn) bool { return t.Role == message.User })
}

// FirstAnswer returns the first answer to a question or, without one, the first answer. It is nil if there is no answer. A
// greeting before the first question is the same in many chats.
func (c *Chat) FirstAnswer() *Turn {
	isAnswer := func(t *Turn) bool { return t.Response != nil }
	return cmp.Or(c.first(func(t *Turn) bool { return isAnswer(t) && !t.IsGreeting() }), c.first(isAnswer))
}

func (c *Chat) first(matches func(*Turn) bool) *Turn {
	if i := slices.IndexFunc(c.Turns, matches); i >= 0 {
		return c.Turns[i]
	}
	return nil
}

// Time returns the time of a user message or an answer, or nil.
func (t *Turn) Time() *timestamppb.Timestamp {
	if t.Response != nil {
		return t.Response.Timestamp
	}
	return t.Prompt.GetTimestamp()
}

// IsGreeting reports whether an answer comes before any question.
func (t *Turn) IsGreeting() bool { return t.Prompt.Content == StartText }

// OffsetOf returns the entry of Offsets for an answer, whose time may derive from that of its prompt.
func (c *Chat) OffsetOf(t *Turn) time.Duration {
	return cmp.Or(c.Offsets.At(t.Response.Timestamp.AsTime()), c.Offsets.At(t.Prompt.Timestamp.AsTime()))
}

// newTurn returns the parsed message, with all its parts. If there is none of that role, or text is only a part of whole, it
// returns a message with only the text.
func newTurn(role message.Role, text, whole string, parsed message.Message) *Turn {
	if parsed.Role != role || len(text) < len(whole) {
		parsed = message.NewText(role, text)
	}
	return &Turn{Message: parsed}
}

func (c *Chat) addSystem(t *Turn) {
	if t.Text() == c.lastSystem { // each row of a table may repeat it
		return
	}
	c.lastSystem = t.Text()
	if len(c.Turns) == 0 || c.Turns[len(c.Turns)-1] == c.opening {
		c.opening = c.add(t, nil)
	} else {
		c.Waiting = append(c.Waiting, t)
	}
}

// close puts the system messages that no other message follows at the end.
func (c *Chat) close() {
	if last := len(c.Waiting) - 1; last >= 0 {
		t := c.Waiting[last]
		c.Waiting = c.Waiting[:last]
		c.add(t, c.Turns[len(c.Turns)-1])
	}
}

// add puts the waiting system messages and a turn after a parent, or after the opening if that is nil. It returns the turn.
func (c *Chat) add(t, parent *Turn) *Turn {
	if parent == nil {
		parent = c.opening
	}
	for _, next := range append(c.Waiting, t) {
		next.Parent = parent
		c.Turns = append(c.Turns, next)
		parent = next
	}
	c.Waiting = nil
	return t
}

func (c *Chat) addAnswer(to *PromptRef, r *pb.ResponseNode, spec ResponseSpec) *Turn {
	t := newTurn(message.Assistant, r.Content, spec.Text, spec.Message)
	t.Prompt = to.Node
	t.Response = r
	t.Spec = &spec
	t.Sampling = to.settings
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

// addResult adds the result of a call. It names the call unless it is the file's own message.
func (c *Chat) addResult(of *CallRef, t *Turn, isOwn bool) {
	if !isOwn {
		t.ToolCallID = of.CallID
		t.Name = of.Node.ToolName
	}
	of.prompt.Tip = c.add(t, of.prompt.Tip)
}

package record

import (
	"reflect"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// The defaults of the original calls.
const (
	unknownModel       = stored.UnknownModel
	defaultTemperature = 0.7
	defaultFinish      = "stop"
)

// storeInput plans the messages of a call's input that are new, sets the context of modelCall, and returns the id of the
// last prompt.
func (w *callWriter) storeInput(c *request.Prepared, modelCall *pb.ModelCall) (promptID string) {
	if c.Aside {
		w.storeAside(c, modelCall)
		return ""
	}
	t, inherited := w.continuation(c, modelCall)
	modelCall.Partial = modelCall.Partial || c.Incomplete
	// Another report of the call is compared by the count before any split.
	modelCall.InputCount = uint32(len(c.Turns))
	modelCall.NamedReplies = namedReplies(c.Turns)
	modelCall.Sent = c.Sent
	first := w.tree.Resume(c, t)
	if first == 0 {
		c = w.tree.SplitReplies(request.WithWholeInput(w.draft, c))
	}
	if w.draft.Err != nil {
		return ""
	}
	w.storeMessages(c, t, first)
	modelCall.ParentEntryId = t.EntryID
	modelCall.InputDigest = c.InputDigest
	matching.SetContext(modelCall, c.Messages, inherited)
	return t.PromptID
}

func namedReplies(turns []*request.Message) (n uint32) {
	for _, in := range turns {
		if in.Named {
			n++
		}
	}
	return n
}

// storeMessages assigns entries to the system messages of an input, and to its turns starting at index first. It plans
// the new messages, and advances t past them. If first is not 0, the turn at that index already has its entry.
func (w *callWriter) storeMessages(c *request.Prepared, t *matching.Cursor, first int) {
	for _, in := range c.Messages {
		if in.Role.IsInstruction() {
			in.Entry = w.sideEntry(in.Message, in.Digest, request.Place("input", in.Message))
		}
	}
	m := w.tree.NewMatcher(c.Turns)
	beginsChat := c.Chat.GetCall() != nil && c.PreviousCallID == "" && len(c.Turns) == 1
	var run []*pb.Node
	if first > 0 {
		run = m.Run(first, c.Turns[first].Entry)
	}
	for i := first; i < len(c.Turns); i++ {
		in := c.Turns[i]
		if len(run) == 0 {
			run = m.LongestRun(i, t.EntryID)
		}
		if len(run) == 0 && beginsChat {
			run = m.Run(i, w.tree.WaitingQuestion(in))
		}
		if len(run) == 0 && i <= m.LastReply && w.session.LacksText {
			w.notes.Warn(recorded.ImportedReason, "masked or deleted messages of an imported session cannot be matched, so its history may be stored again")
		}
		answered := -1
		if in.Role == message.Tool {
			answered = t.Answer(in.Message)
		}
		if len(run) > 0 {
			in.Entry = run[0]
			run = run[1:]
			w.revisit(c, i)
		} else {
			in.Entry = w.putEntry(in.Message, in.Digest, t.EntryID, w.storeTurn(c, i, t, answered))
			stored.Entry(in.Entry).Provisional = c.Assembled
		}
		t.EntryID = in.Entry.Id
		m.Used[in.Entry.Id] = true
		switch {
		case in.Role.IsPrompt():
			t.PromptID = stored.Entry(in.Entry).NodeId
		case in.IsReply():
			t.ReplyID = stored.Entry(in.Entry).NodeId
			t.Calls = slices.Clone(in.ToolCalls)
		}
	}
}

// putEntry plans the entry of a message. nodeID is empty if a plugin refused the message.
func (w *callWriter) putEntry(m message.Message, digest []byte, parentID, nodeID string) *pb.Node {
	w.noteNew(m, nodeID)
	n := txn.NewNode(w.session.ID, stored.EntryType)
	n.Recording.Entry = &pb.ContextEntry{
		Digest: digest, ParentId: parentID, NodeId: nodeID, Role: string(m.Role),
		ToolCallId: m.ToolCallID, IsError: m.IsError, Named: m.Role == message.Tool && m.Name != "", Omitted: m.Omitted,
	}
	w.draft.Put(n, "")
	return n
}

// sideEntry returns the entry of a message outside the tree, and plans it if it is new. A session stores each such
// message once.
func (w *callWriter) sideEntry(m message.Message, digest []byte, field string) *pb.Node {
	if e := w.tree.Child("", digest); e != nil {
		return e
	}
	return w.putEntry(m, digest, "", w.storeMessage(m, field))
}

// storeSettings adds the tool definitions, the parameters and the omitted names of a report, unless an earlier one had them.
func (w *callWriter) storeSettings(modelCall *pb.ModelCall, c *request.Call) {
	if modelCall.ToolsEntryId == "" && len(c.Tools) > 0 {
		e := w.toolsEntry(c)
		modelCall.ToolsEntryId = e.Id
		modelCall.ToolsOrder = w.ownOrder(e, c.ToolsOrder)
	}
	if modelCall.ParametersEntryId == "" && len(c.Parameters) > 0 {
		e := w.settingEntry(keyed.ParametersRole, c.Parameters, c.ParametersOrder)
		modelCall.ParametersEntryId = e.Id
		modelCall.ParametersOrder = w.ownOrder(e, c.ParametersOrder)
	}
	if modelCall.Omitted == nil {
		modelCall.Omitted = c.Omitted
	}
}

// ownOrder returns the order that a call must store itself. It returns nil if the setting's entry already has that
// order.
func (w *callWriter) ownOrder(entry *pb.Node, order message.Order) []byte {
	shared := message.Order(stored.Entry(entry).Order)
	isSame := slices.Equal(shared, order) || shared.IsDefault() && order.IsDefault()
	if isSame {
		return nil
	}
	return order
}

// settingEntry is sideEntry for tool definitions or parameters. A new entry gets their order, and the digest of their
// text before its credentials are masked.
func (w *callWriter) settingEntry(role message.Role, value any, order message.Order) *pb.Node {
	last := w.settings[role]
	if !reflect.DeepEqual(value, last.value) {
		m := message.NewText(role, message.JSONText(value))
		last = setting{value, m, w.draft.Digests().Message(m)}
		w.settings[role] = last
	}
	if e := w.tree.Child("", last.digest); e != nil {
		return e
	}
	masked := message.NewText(role, message.MaskCredentials(last.message.Text(), recorded.PlaceOf(role)))
	e := w.putEntry(masked, last.digest, "", w.storeMessage(masked, string(role)))
	stored.Entry(e).Order = w.ownOrder(e, order)
	return e
}

// toolsEntry returns the entry of a call's tool definitions, and plans it if it is new.
func (w *callWriter) toolsEntry(c *request.Call) *pb.Node {
	if c.Resent.ToolsDigest != nil {
		if e := w.tree.Child("", c.Resent.ToolsDigest); e != nil {
			return e
		}
	}
	if c.Resent.RawTools {
		c = request.Parsed(w.draft, c)
	}
	return w.settingEntry(keyed.ToolsRole, c.Tools, c.ToolsOrder)
}

// A setting is tool definitions or parameters as a message. The calls of a batch mostly have the same ones.
type setting struct {
	value   any
	message message.Message
	digest  []byte
}

// storeMessage plans a hidden message node and returns its id, or "" if a plugin refuses it.
func (w *callWriter) storeMessage(m message.Message, field string) string {
	n := txn.NewNode(w.session.ID, stored.MessageType)
	l := recorded.LayoutOf(m)
	n.Recording.Role = string(m.Role)
	n.Recording.Name = m.Name
	n.Recording.Text = m.Words()
	if !w.plugins.Node(n, l, field) {
		return ""
	}
	w.draft.Put(n, l.Encode())
	return n.Id
}

// noteNew keeps a newly stored message for linkRecalled. It skips replies and settings, which hold no recalled
// memories.
func (w *callWriter) noteNew(m message.Message, nodeID string) {
	mayHoldMemories := m.Role != message.Assistant && m.Role != keyed.ToolsRole && m.Role != keyed.ParametersRole
	if w.draft.StepOf(nodeID) != nil && mayHoldMemories {
		w.newMessages = append(w.newMessages, newMessage{m, nodeID})
	}
}

// storeAside plans the input of an aside as hidden messages outside the tree of the conversation.
func (w *callWriter) storeAside(c *request.Prepared, modelCall *pb.ModelCall) {
	for _, in := range c.Messages {
		in.Entry = w.sideEntry(in.Message, in.Digest, request.Place("input", in.Message))
	}
	modelCall.Partial = c.Incomplete
	modelCall.InputCount = uint32(len(c.Turns))
	modelCall.InputDigest = c.InputDigest
	matching.SetContext(modelCall, c.Messages, nil)
}

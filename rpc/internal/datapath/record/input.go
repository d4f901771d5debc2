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

// The defaults of the original calls, and the names of the fields that can hold one.
const (
	unknownModel       = stored.UnknownModel
	defaultTemperature = 0.7
	defaultFinish      = "stop"
)

// storeInput plans the messages of a call's input that are new, sets the context of recorded, and returns the id of the
// last prompt.
func (w *callWriter) storeInput(c *request.Prepared, recorded *pb.ModelCall) (promptID string) {
	if c.Aside {
		w.storeAside(c, recorded)
		return ""
	}
	t, inherited := w.continuation(c, recorded)
	recorded.Partial = recorded.Partial || c.Incomplete
	// Another report of the call is compared by the count before any split.
	recorded.InputCount = uint32(len(c.Turns))
	if w.draft.KeepsTraces() {
		recorded.NamedReplies, recorded.Sent = namedReplies(c.Turns), c.Sent
	}
	first := w.tree.Resume(c, t)
	if first == 0 {
		c = w.tree.SplitReplies(request.WithWholeInput(w.draft, c))
	}
	if w.draft.Err != nil {
		return ""
	}
	w.storeMessages(c, t, first)
	recorded.ParentEntryId, recorded.InputDigest = t.EntryID, c.InputDigest
	matching.SetContext(recorded, c.Messages, inherited)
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

// storeMessages gives the system messages of an input and its turns from the index first on their entries, plans those
// that are new, and advances t past them. Unless first is 0, that turn has its entry already.
func (w *callWriter) storeMessages(c *request.Prepared, t *matching.Cursor, first int) {
	for _, in := range c.Messages {
		if in.Role.IsInstruction() {
			in.Entry = w.sideEntry(in.Message, in.Digest, request.Place("input", in.Message))
		}
	}
	m := w.tree.NewMatcher(c.Turns)
	var run []*pb.Node
	if first > 0 {
		run = m.Run(first, c.Turns[first].Entry)
	}
	for i := first; i < len(c.Turns); i++ {
		in := c.Turns[i]
		if len(run) == 0 {
			run = m.LongestRun(i, t.EntryID)
		}
		if len(run) == 0 && i <= m.LastReply && w.session.LacksText {
			w.notes.Warn(recorded.ImportedReason, "masked or deleted messages of an imported session cannot be matched, so its history may be stored again")
		}
		answered := -1
		if in.Role == message.Tool {
			answered = t.Answer(in.Message)
		}
		if len(run) > 0 {
			in.Entry, run = run[0], run[1:]
			w.revisit(c, i)
		} else {
			in.Entry = w.putEntry(in.Message, in.Digest, t.EntryID, w.storeTurn(c, i, t, answered))
			stored.Entry(in.Entry).Provisional = c.Assembled
		}
		t.EntryID, m.Used[in.Entry.Id] = in.Entry.Id, true
		switch {
		case in.Role.IsPrompt():
			t.PromptID = stored.Entry(in.Entry).NodeId
		case in.IsReply():
			t.ReplyID, t.Calls = stored.Entry(in.Entry).NodeId, slices.Clone(in.ToolCalls)
		}
	}
}

// putEntry plans the entry of a message. nodeID is empty if a plugin refused the message.
func (w *callWriter) putEntry(m message.Message, digest []byte, parentID, nodeID string) *pb.Node {
	w.noteNew(m, nodeID)
	n := txn.NewNode(w.session.ID, stored.EntryType)
	n.Recording.Entry = &pb.ContextEntry{
		Digest: digest, ParentId: parentID, NodeId: nodeID, Role: string(m.Role),
		ToolCallId: m.ToolCallID, IsError: m.IsError, Named: m.Role == message.Tool && m.Name != "",
	}
	w.draft.Put(n, "")
	return n
}

// sideEntry returns the entry of a message outside the tree, which a session has once, and plans it if it is new.
func (w *callWriter) sideEntry(m message.Message, digest []byte, field string) *pb.Node {
	if e := w.tree.Child("", digest); e != nil {
		return e
	}
	return w.putEntry(m, digest, "", w.storeMessage(m, field))
}

// settingEntry is sideEntry for tool definitions or parameters, and returns the entry's id.
func (w *callWriter) settingEntry(role message.Role, value any) string {
	last := w.settings[role]
	if !reflect.DeepEqual(value, last.value) {
		m := message.NewText(role, message.JSONText(value))
		last = setting{value, m, w.draft.Digests().Message(m)}
		w.settings[role] = last
	}
	return w.sideEntry(last.message, last.digest, string(role)).Id
}

// toolsEntry returns the id of the entry of a call's tool definitions, and plans it if it is new.
func (w *callWriter) toolsEntry(c *request.Call) string {
	if c.Resent.ToolsDigest != nil {
		if e := w.tree.Child("", c.Resent.ToolsDigest); e != nil {
			return e.Id
		}
	}
	if c.Resent.RawTools {
		c = request.Parsed(w.draft, c)
	}
	return w.settingEntry(keyed.ToolsRole, c.Tools)
}

// A setting is tool definitions or parameters as a message. The calls of a batch mostly have the same ones.
type setting struct {
	value   any
	message message.Message
	digest  []byte
}

// storeMessage plans a hidden message node and returns its id, or "" if a plugin refuses it.
func (w *callWriter) storeMessage(m message.Message, field string) string {
	n, l := txn.NewNode(w.session.ID, stored.MessageType), recorded.LayoutOf(m)
	n.Recording.Role, n.Recording.Name, n.Recording.Text = string(m.Role), m.Name, m.Text()
	if !w.plugins.Node(n, l, field) {
		return ""
	}
	w.draft.Put(n, l.Encode())
	return n.Id
}

// noteNew keeps a message for linkRecalled. A model cannot recall its own reply.
func (w *callWriter) noteNew(m message.Message, nodeID string) {
	if w.draft.StepOf(nodeID) != nil && m.Role != message.Assistant && m.Role != keyed.ToolsRole && m.Role != keyed.ParametersRole {
		w.newMessages = append(w.newMessages, newMessage{m, nodeID})
	}
}

// storeAside plans the input of an aside as hidden messages outside the tree of the conversation.
func (w *callWriter) storeAside(c *request.Prepared, recorded *pb.ModelCall) {
	for _, in := range c.Messages {
		in.Entry = w.sideEntry(in.Message, in.Digest, request.Place("input", in.Message))
	}
	recorded.Partial, recorded.InputCount, recorded.InputDigest = c.Incomplete, uint32(len(c.Turns)), c.InputDigest
	matching.SetContext(recorded, c.Messages, nil)
}

package matching

import (
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Tree is the entries of one session, as a draft leaves them.
type Tree struct {
	draft   *txn.Draft
	session *txn.Session
}

// TreeOf returns the tree of a session.
func TreeOf(d *txn.Draft, session *txn.Session) Tree { return Tree{d, session} }

// Entries returns up to most entries of the session whose key begins with a prefix, newest first.
func (t Tree) Entries(prefix []byte, most int) (found []*pb.Node) {
	s := t.session
	for n := range t.draft.Planned(s.ID, prefix) {
		found = append(found, n)
		if len(found) == most {
			return found
		}
	}
	if s.Position == 0 {
		return found
	}
	for _, at := range t.draft.Positions(s.Position, prefix, maxRepeats) {
		if n := t.draft.NodeAt(at); n != nil {
			found = append(found, n)
			if len(found) == most {
				break
			}
		}
	}
	return found
}

// Child returns the entry with a digest that follows the entry parentID, or nil.
func (t Tree) Child(parentID string, digest []byte) *pb.Node {
	for _, e := range t.Entries(graph.EntryKey(digest, parentID), 1) {
		return e
	}
	return nil
}

// WaitingQuestion returns the entry of an equal prompt that no call has ended with, or nil. A chat may begin with it although
// it is stored after other messages, if its file was imported before it showed that they are two conversations.
func (t Tree) WaitingQuestion(question *request.Message) *pb.Node {
	for _, e := range t.Entries(question.Digest[:graph.LookupKeyBytes/2], txn.MaxCandidates) {
		n := t.draft.Node(stored.Entry(e).NodeId)
		if n.GetPrompt() != nil && n.Recording.GetInferred() {
			return e
		}
	}
	return nil
}

// UsedEntries returns the entries of a call's context and of its output.
func (t Tree) UsedEntries(c *pb.ModelCall) []*pb.Node {
	entries := recorded.ContextEntries(t.draft, c)
	if len(entries) > 0 && c.OutputDigest != nil {
		if e := t.Child(c.ParentEntryId, c.OutputDigest); e != nil {
			entries = append(entries, e)
		}
	}
	return entries
}

// PartialReply returns the response that a later history implied for an output, but without its tool calls or with only
// the id of its audio. It returns nil if there is none.
func (t Tree) PartialReply(output *message.Message, parentID string) *pb.Node {
	var partial message.Message
	switch {
	case output == nil:
		return nil
	case len(output.ToolCalls) > 0:
		partial = message.Message{Role: message.Assistant, Parts: output.Parts}
	case output.AudioID() != "":
		partial = message.AudioReference(output.AudioID())
	default:
		return nil
	}
	entry := t.Child(parentID, t.draft.Digests().Message(partial))
	n := t.draft.Node(stored.Entry(entry).GetNodeId())
	if !n.GetRecording().GetInferred() || len(n.Recording.ToolInvocationIds) > 0 {
		return nil
	}
	return n
}

// Reindex makes the entries of an imported session match again. Their digests are under another cluster's key, so it
// takes new ones from the stored text, for this plan only. Messages that were masked or deleted stay unmatched.
func (t Tree) Reindex() {
	s := t.session
	if !s.Foreign || s.Reindexed {
		return
	}
	s.Reindexed = true
	for e, err := range t.draft.View.Walk(graph.Walk{Session: s.Position, Type: stored.EntryType, OldestFirst: true}) {
		if !t.draft.OK(err) {
			return
		}
		n := proto.CloneOf(t.draft.NodeAt(e.Position))
		if n == nil {
			continue
		}
		item := recorded.ItemOf(t.draft.Cache, stored.Entry(n))
		isMasked := mask.In(item.Words()) || item.HasMaskedCredential()
		s.LacksText = s.LacksText || item.NodeID == "" || isMasked
		if item.NodeID != "" {
			stored.Entry(n).Digest = t.draft.Digests().Message(item.Message)
			t.draft.Remember(n)
		}
	}
}

package matching

// This file skips the matching of a history that the previous call has matched. It reads only the store, so it works on
// any node.

import (
	"bytes"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Resume looks for the call that produced the last reply of an input. If that call had the same turns, its context stands
// for them: Resume then advances the cursor to the reply and returns its index. Otherwise it returns 0.
//
// The reply gets its entry, and so does the last turn of each run before it. The other turns get no entry.
func (t Tree) Resume(c *request.Prepared, at *Cursor) (reply int) {
	reply = request.LastReply(c.Turns)
	needsMatching := c.PreviousCallID != "" || c.Assembled || c.MatchAll
	if reply < 1 || needsMatching {
		return 0
	}
	if c.Turns[reply].Resent || len(t.splitReply(c.Turns[reply])) > 1 {
		return 0
	}
	entry := t.onlyEntry(c.Turns[reply-1], c.Turns[reply])
	e := stored.Entry(entry)
	response := t.draft.Node(e.GetNodeId())
	before := response.GetRecording().GetCall()
	if before == nil || e.Provisional {
		return 0
	}
	if before.ParentEntryId != e.ParentId || int(before.InputCount) != reply {
		return 0
	}
	if !t.inheritTurns(c.Turns[:reply], before) || !t.instructionsFit(c.Messages, c.Turns[reply]) {
		return 0
	}
	c.Turns[reply].Entry = entry
	at.EntryID = e.ParentId
	at.PromptID = response.GetResponse().GetPromptId()
	return reply
}

// onlyEntry returns the entry of a reply that follows a turn. It returns nil unless the session has that pair exactly once,
// because the matcher might prefer another place.
func (t Tree) onlyEntry(turn, reply *request.Message) (found *pb.Node) {
	candidates := t.Entries(reply.Digest[:graph.LookupKeyBytes/2], txn.MaxCandidates)
	for _, n := range candidates {
		e := stored.Entry(n)
		if !bytes.Equal(e.GetDigest(), reply.Digest) || !bytes.Equal(stored.Entry(t.draft.Node(e.ParentId)).GetDigest(), turn.Digest) {
			continue
		}
		if found != nil {
			return nil
		}
		found = n
	}
	return found
}

// inheritTurns reports whether an earlier call had these turns, under any system messages, and sets their entries. It also
// requires that they have no reasoning and no speaker which that call lacked, because those would have to be stored.
func (t Tree) inheritTurns(turns []*request.Message, before *pb.ModelCall) bool {
	digests := make([][]byte, 0, len(turns)+len(before.Context))
	named := uint32(0)
	parentID := ""
	mayContinue := true
	for _, run := range before.Context {
		last := t.draft.Node(run.LastEntryId)
		if e := stored.Entry(last); message.Role(e.GetRole()).IsInstruction() {
			digests = append(digests, e.Digest)
			mayContinue = true
			continue
		}
		if last == nil || run.Count == 0 || int(run.Count) > len(turns) {
			return false
		}
		// Where the context jumps, the matcher might now prefer another entry of the same message.
		continues := mayContinue && t.Child(parentID, turns[0].Digest) != nil
		if !continues && len(t.Entries(turns[0].Digest[:graph.LookupKeyBytes/2], 2)) > 1 {
			return false
		}
		for _, in := range turns[:run.Count] {
			if in.Reasoning && !recorded.SawReasoning(before, len(digests)) {
				return false
			}
			if in.Named {
				named++
			}
			in.Entry = nil
			digests = append(digests, in.Digest)
		}
		turns[run.Count-1].Entry = last
		turns = turns[run.Count:]
		parentID = last.Id
		mayContinue = false
	}
	return len(turns) == 0 && named <= before.NamedReplies && bytes.Equal(t.draft.Digests().Input(digests), before.InputDigest)
}

// instructionsFit reports whether each system message before a reply stands between two inherited runs, and is parsed or
// stored.
func (t Tree) instructionsFit(input []*request.Message, reply *request.Message) bool {
	withinRun := false
	for _, in := range input[:slices.Index(input, reply)] {
		if !in.Role.IsInstruction() {
			withinRun = in.Entry == nil
		} else if withinRun || in.Resent && t.Child("", in.Digest) == nil {
			return false
		}
	}
	return true
}

// CursorAfter returns the position in the conversation after a response of the session, and the context up to there. The
// cursor is nil if the response is not part of a conversation.
func (t Tree) CursorAfter(previous *pb.Node) (*Cursor, []*pb.ContextRun) {
	before := previous.Recording.Call
	entry := t.Child(before.ParentEntryId, before.OutputDigest)
	if entry == nil {
		return nil, nil
	}
	at := &Cursor{EntryID: entry.Id, PromptID: previous.GetResponse().GetPromptId(), ReplyID: previous.Id}
	for _, id := range previous.Recording.ToolInvocationIds {
		tool := t.draft.Node(id)
		at.Calls = append(at.Calls, message.ToolCall{ID: tool.GetRecording().GetToolCallId(), Name: tool.GetToolInvocation().GetToolName()})
	}
	return at, AppendRun(slices.Clone(before.Context), entry)
}

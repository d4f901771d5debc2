package record

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxInheritedRuns keeps the context of a long chain of continued calls within the size of a recording.
const maxInheritedRuns = 5000

// continuation returns where the conversation stands before a call's input, and the context up to there. Both are empty
// unless the provider keeps the conversation.
func (w *callWriter) continuation(c *request.Prepared, modelCall *pb.ModelCall) (*matching.Cursor, []*pb.ContextRun) {
	if c.PreviousCallID == "" {
		return &matching.Cursor{}, nil
	}
	modelCall.Partial = true
	for previous := range w.draft.Lookup(recorded.CallKey(c.PreviousCallID, 0), txn.MaxCandidates) {
		before := previous.Recording.Call
		if before.GetOutputDigest() == nil || len(before.Context) > maxInheritedRuns ||
			recorded.ContextLength(before)+len(c.Messages) >= graph.MaxContextMessages {
			continue
		}
		var t *matching.Cursor
		var runs []*pb.ContextRun
		if previous.SessionId == w.session.ID {
			t, runs = w.tree.CursorAfter(previous)
		} else if routing.Continues(w.draft, w.session, previous.SessionId) {
			t, runs = w.copyConversation(c, previous)
		}
		if t == nil {
			continue
		}
		modelCall.Partial = before.Partial
		if c.IsFromChat() { // its instructions stay where the chat has them
			modelCall.Context = runs
			return t, nil
		}
		// New instructions replace those of the previous call.
		for c.Messages[0].Role.IsInstruction() && len(runs) > 0 && message.Role(stored.Entry(w.draft.Node(runs[0].LastEntryId)).GetRole()).IsInstruction() {
			runs = runs[1:]
		}
		return t, runs
	}
	return &matching.Cursor{}, nil
}

// notePrevious marks a context as partial if one report names the previous call, and log records without it bring the input.
func (w *callWriter) notePrevious(c *request.Prepared, modelCall *pb.ModelCall) {
	if c.PreviousCallID == "" || len(c.Messages) > 0 {
		return
	}
	if len(modelCall.Context) == 0 || stored.Entry(w.draft.Node(modelCall.ParentEntryId)).GetProvisional() {
		modelCall.Partial = true
	}
}

// copyConversation is CursorAfter for a response of a closed session. It stores that conversation in the session
// as if the call had resent it, because a context must survive the archival or deletion of any other session.
func (w *callWriter) copyConversation(c *request.Prepared, previous *pb.Node) (*matching.Cursor, []*pb.ContextRun) {
	before := previous.Recording.Call
	entries := recorded.ContextEntries(w.draft, before)
	if len(entries) == 0 {
		return nil, nil
	}
	output := &pb.ContextEntry{Role: string(message.Assistant), NodeId: previous.Id, Digest: before.OutputDigest}
	entries = append(entries, &pb.Node{Recording: &pb.Recording{Entry: output}})
	resent := *c.Call
	bytes := 0
	resent.Input = nil
	resent.Resent.Pieces = nil
	for _, e := range entries {
		it := recorded.ItemOf(w.draft.Cache, stored.Entry(e))
		isLost := it.Deleted || it.Refused
		if isLost || it.Changed || it.HasMaskedCredential() {
			it.Screened = &message.Screened{Digest: stored.Entry(e).Digest, Refused: isLost}
		}
		resent.Input = append(resent.Input, it.Message)
		bytes = bytes + it.Size()
		if bytes > graph.MaxCallBytes {
			return nil, nil
		}
	}
	history := request.Prepare(w.draft, &resent)
	t := &matching.Cursor{}
	copied := &pb.ModelCall{}
	w.storeMessages(history, t, 0)
	routing.AddSubjectsOf(w.draft, w.session, w.draft.Session(previous.SessionId))
	for i, in := range history.Messages {
		e := stored.Entry(in.Entry)
		id := stored.Entry(entries[i]).NodeId
		if w.draft.StepOf(in.Entry.Id) != nil && e.NodeId == "" && w.draft.Node(id) == nil {
			e.NodeId = id // so that it reads as deleted, not as refused
		}
	}
	matching.SetContext(copied, history.Messages, nil)
	return t, copied.Context
}

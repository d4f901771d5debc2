package record

// The first report of a call gives its answer, but some instrumentations leave out tool calls. For example, the span of
// a client library has the text "Let me look.", and the framework's span around it also has the call of a search tool.
// This file adds the tool calls that only a later report has. The text stays.

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// addMissingToolCalls plans the invocations that a report has beyond those of its response. The response keeps its
// digest, by which the first report is recognized, and gets a second entry for the histories that have the tool calls.
func (w *callWriter) addMissingToolCalls(response *pb.Node, c *request.Prepared) {
	modelCall := stored.Call(response)
	hasOtherOutput := dedup.Differ(modelCall.GetOutputDigest(), c.OutputDigest)
	if !hasOtherOutput || c.IsFromChat() || response.Recording.Refused {
		return
	}
	missing := w.missingToolCalls(response, c.Reply.ToolCalls)
	if len(missing) == 0 {
		return
	}
	hasInput := len(modelCall.Context) > 0
	var entry *pb.Node
	if hasInput {
		entry = w.tree.Child(modelCall.ParentEntryId, c.OutputDigest)
	}
	isStoredFromHistory := w.draft.Node(stored.Entry(entry).GetNodeId()).GetRecording().GetInferred()
	n := w.draft.Edit(response)
	if isStoredFromHistory || n == nil {
		return
	}
	w.tools.StoreToolCalls(n, message.Message{ToolCalls: missing}, request.Place("output", *c.Reply))
	w.draft.Put(n, "")
	if hasInput && entry == nil {
		w.putEntry(message.Message{Role: message.Assistant}, c.OutputDigest, modelCall.ParentEntryId, n.Id)
	}
}

// missingToolCalls returns the tool calls that follow those of a response, or nil unless it has just the first ones.
func (w *callWriter) missingToolCalls(response *pb.Node, reported []message.ToolCall) []message.ToolCall {
	ids := response.Recording.ToolInvocationIds
	if len(ids) >= len(reported) {
		return nil
	}
	for i, id := range ids {
		isOtherTool := id != "" && w.draft.Node(id).GetToolInvocation().GetToolName() != reported[i].Name
		if isOtherTool {
			return nil
		}
	}
	missing := slices.Clone(reported[len(ids):])
	for i := range missing {
		missing[i].Handoff = "" // a hand-off is part of the stored answer, which stays, so it becomes an invocation
	}
	return missing
}

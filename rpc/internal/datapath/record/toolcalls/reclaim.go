package toolcalls

// This file corrects a run that arrived before its model call, and joined an earlier tool call with the same id.

import (
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxReclaimed bounds the spans after a response, and the messages before it, that Reclaim compares.
const maxReclaimed = 128

// Reclaim gives a response the runs that began after it, but joined a tool call whose result is in its input.
func (w Writer) Reclaim(response *pb.Node) {
	call := stored.Call(response)
	if call.GetTraceId() == "" || len(response.Recording.ToolInvocationIds) == 0 {
		return
	}
	later := w.toolSpans(call.TraceId, w.draft.TimeOf(response))
	id := call.ParentEntryId
	for i := 0; i < maxReclaimed && len(later) > 0 && id != ""; i++ {
		entry := stored.Entry(w.draft.Node(id))
		id = entry.GetParentId()
		tool := w.draft.Node(entry.GetNodeId())
		isMisplaced := func(s *pb.StoredSpan) bool {
			return ranIn(tool, s) && w.ownerOf(runOf(tool, s), tool, response) != tool
		}
		if slices.ContainsFunc(later, isMisplaced) {
			w.divide(tool, response, entry.IsError)
		}
	}
}

// toolSpans returns the tool spans among the first spans of a trace that start at a time or later.
func (w Writer) toolSpans(traceID string, from time.Time) (spans []*pb.StoredSpan) {
	read := 0
	for n, err := range recorded.SpansByStart(w.draft.Snap.Graph, traceID, &graph.Place{Time: from.UnixNano() - 1}) {
		if !w.draft.OK(err) || read == maxReclaimed {
			break
		}
		read++
		if s := stored.Span(n.Node); s.Kind == "tool" {
			spans = append(spans, s)
		}
	}
	return spans
}

func ranIn(tool *pb.Node, s *pb.StoredSpan) bool {
	return hasExecution(tool, recorded.ExecutionKey(s.TraceId, s.SpanId))
}

// runOf rebuilds an execution of an invocation from its kept span.
func runOf(tool *pb.Node, s *pb.StoredSpan) *request.Execution {
	e := &request.Execution{
		TraceID: s.TraceId, SpanID: s.SpanId, Start: stored.TimeOrZero(s.StartTime), End: stored.TimeOrZero(s.EndTime),
		ToolCallID: tool.Recording.ToolCallId, Name: tool.GetToolInvocation().GetToolName(), Arguments: s.Input,
		Result: &s.Output, Failed: s.Failed, SpanOutcome: s.Outcome,
	}
	if s.Failed {
		e.Error = s.Error
		e.SpanOutcome = stored.Failed
	}
	return e
}

// ownerOf returns the invocation of a response that a run of an earlier one belongs to, or else that earlier one.
func (w Writer) ownerOf(e *request.Execution, tool, response *pb.Node) *pb.Node {
	best := bestCandidate(w.draft, e, slices.Values([]*pb.Node{response}))
	isSameCall := best.fit >= fitsIDAndName && !contradicts(w.draft, best.tool, e)
	if !isSameCall || e.Start.Before(best.called) {
		return tool
	}
	return best.tool
}

// divide resets an invocation to the result in the history, and then completes the owner of each of its runs. It
// leaves the invocation alone unless the kept spans of the trace have all its runs and its failure.
func (w Writer) divide(tool, response *pb.Node, isError bool) {
	spans := w.spansOf(tool, stored.Call(response).TraceId)
	hasAllRuns := tool.Recording.SpanId != "" && len(spans) == len(tool.Recording.Keys)
	hasFailure := isError || slices.ContainsFunc(spans, (*pb.StoredSpan).GetFailed)
	losesFailure := tool.GetToolInvocation().Status == statusFailed && !hasFailure
	if w.draft.Edit(tool) == nil || !hasAllRuns || losesFailure {
		return
	}
	n := w.withoutRuns(tool)
	setOutcome(n, nil, isError)
	w.draft.Put(n, "")
	for _, s := range spans {
		e := runOf(tool, s)
		w.completeStored(w.ownerOf(e, w.draft.Node(tool.Id), response), e)
	}
}

// spansOf returns the kept spans of a trace that are runs of an invocation.
func (w Writer) spansOf(tool *pb.Node, traceID string) []*pb.StoredSpan {
	caller := w.draft.Node(tool.GetToolInvocation().ResponseId)
	spans := w.toolSpans(traceID, startOf(w.draft, caller))
	return slices.DeleteFunc(spans, func(s *pb.StoredSpan) bool { return !ranIn(tool, s) })
}

// withoutRuns returns a pending copy of an invocation, which is under no legal hold. The copy keeps the result.
func (w Writer) withoutRuns(tool *pb.Node) *pb.Node {
	n := w.draft.Edit(tool)
	t := n.GetToolInvocation()
	t.Status = statusPending
	t.Timestamp = w.draft.Node(t.ResponseId).GetResponse().GetTimestamp()
	t.DurationMs = 0
	t.RetryCount = 0
	delete(t.Metadata, stored.ExecutionErrorMetadata)
	n.Recording.Keys = nil
	n.Recording.ExecutionDigest = nil
	n.Recording.TraceId = ""
	n.Recording.SpanId = ""
	n.Recording.Outcome = ""
	return n
}

package toolcalls

// This file stores a run that no call has named when its trace ends, and moves it if its call arrives later.

import (
	"iter"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// placeProvisional plans a provisional execution. It returns an invocation only if the execution has just found its call.
func (w Writer) placeProvisional(e *request.Execution, ofTrace iter.Seq[*pb.Node], sessionKeys [][]byte) *pb.Node {
	// There are two if the span was sent again together with its call.
	holders := slices.Collect(w.draft.Lookup(executionDigest(w.draft, e), txn.MaxCandidates))
	var holder *pb.Node
	for _, holder = range holders {
		if w.draft.Edit(holder) == nil { // a legal hold keeps the run where it is
			return holder
		}
	}
	hasFoundItsID := len(holders) == 1 && holder.Recording.ToolCallId == e.ToolCallID && w.isRequested(holder)
	if hasFoundItsID {
		return nil
	}
	found := w.claimByID(e, holder, ofTrace)
	if found == nil {
		found = w.match(e, ofTrace, sessionKeys)
	}
	tool := found
	if tool == nil {
		tool = w.guess(e, holder, ofTrace, sessionKeys)
	}
	for _, n := range holders {
		if n.Id == tool.GetId() {
			found = nil
		} else if tool != nil {
			w.release(n, e)
		}
	}
	return found
}

// claimByID completes the invocation with the id of an execution whose holder has another id, and returns it, or nil.
func (w Writer) claimByID(e *request.Execution, holder *pb.Node, ofTrace iter.Seq[*pb.Node]) *pb.Node {
	if holder == nil || holder.Recording.ToolCallId == e.ToolCallID {
		return nil
	}
	isOfHolder := func(n *pb.Node) bool { return n.Id == holder.GetToolInvocation().GetResponseId() }
	best := bestCandidate(w.draft, e, slices.Values(slices.DeleteFunc(slices.Collect(ofTrace), isOfHolder)))
	if best.fit < fitsID || best.fit == fitsRepeated {
		return nil
	}
	return w.completeStored(best.tool, e)
}

// guess stores an execution without a call, and returns its invocation, or nil. holder is that of an earlier guess, or nil.
func (w Writer) guess(e *request.Execution, holder *pb.Node, ofTrace iter.Seq[*pb.Node], sessionKeys [][]byte) *pb.Node {
	if !e.Create && w.isAmbiguousInHistory(e, sessionKeys) {
		return holder
	}
	if tool := w.executeInSession(e, sessionKeys, true); tool != nil {
		return tool
	}
	if holder == nil {
		return w.addInvocation(e, ofTrace)
	}
	caller := callerOf(w.draft, e, ofTrace)
	hasSameCaller := caller.GetId() == holder.GetToolInvocation().GetResponseId()
	hasBetterPlace := !hasSameCaller || openInvocation(w.draft, caller, e) != nil
	if e.Create || w.isRequested(holder) || !hasBetterPlace {
		return holder
	}
	return w.joinCaller(e, caller)
}

// isAmbiguousInHistory reports whether an execution may belong to several tool calls, of which one is known only from a history.
// That has no time to decide by, and already counts.
func (w Writer) isAmbiguousInHistory(e *request.Execution, sessionKeys [][]byte) bool {
	fitting := 0
	hasInferred := false
	for response := range RecentResponses(w.draft, routing.ByKey(w.draft, sessionKeys)) {
		for _, id := range response.GetRecording().GetToolInvocationIds() {
			tool := w.draft.Node(id)
			callID := tool.GetRecording().GetToolCallId()
			mayHaveID := callID == e.ToolCallID || callID == "" || e.ToolCallID == ""
			if mayHaveID && tool.GetToolInvocation().GetToolName() == e.Name {
				fitting++
				hasInferred = hasInferred || response.Recording.Inferred
			}
		}
	}
	return hasInferred && fitting > 1
}

// isRequested reports whether an invocation is a tool call of its response, and was not made for a run.
func (w Writer) isRequested(tool *pb.Node) bool {
	response := w.draft.Node(tool.GetToolInvocation().GetResponseId())
	return slices.Contains(response.GetRecording().GetToolInvocationIds(), tool.Id)
}

// releaseOthers takes an execution from every invocation but one, unless a legal hold keeps it there.
func (w Writer) releaseOthers(tool *pb.Node, e *request.Execution) {
	for _, holder := range slices.Collect(w.draft.Lookup(executionDigest(w.draft, e), txn.MaxCandidates)) {
		if holder.Id != tool.Id && w.draft.Edit(holder) != nil {
			w.release(holder, e)
		}
	}
}

// release takes an execution from the invocation that held it. That keeps its other runs, and its result in a history.
func (w Writer) release(holder *pb.Node, e *request.Execution) {
	if !w.isRequested(holder) {
		w.draft.Delete(holder.Id)
		return
	}
	spans := w.spansOf(holder, e.TraceID)
	if len(spans) != len(holder.Recording.Keys) && len(holder.Recording.Keys) > 1 {
		return
	}
	n := w.withoutRuns(holder)
	if n.Recording.ResultDigest == nil {
		setOutcome(n, new(""), false)
		n.GetToolInvocation().Status = statusPending
		n.GetToolInvocation().Result = nil
	} else {
		setOutcome(n, nil, holder.GetToolInvocation().Status == statusFailed && !e.HasFailed())
	}
	w.draft.Put(n, "")
	for _, s := range spans {
		if s.SpanId != e.SpanID {
			w.completeStored(w.draft.Node(n.Id), runOf(holder, s))
		}
	}
}

// markLoneSpan makes the span of a run count as long as its trace has no response, and no invocation has the run.
// tool may be nil.
func (w Writer) markLoneSpan(e *request.Execution, tool *pb.Node) {
	d := w.draft
	span := d.Newest(recorded.SpanKey(e.TraceID, e.SpanID))
	if span == nil || !e.Provisional && stored.Span(span).ParentSpanId != "" { // its trace has no root yet
		return
	}
	isUnplaced := tool == nil && d.Newest(executionDigest(d, e)) == nil
	name := ""
	if isUnplaced && w.showsNoCaller(e, span) && d.Newest(recorded.TraceKey(e.TraceID)) == nil {
		name = e.Name
	}
	if stored.LoneTool(span) == name {
		return
	}
	if d.Session(span.SessionId) != nil && d.Edit(span) != nil {
		n := d.Edit(span)
		n.Recording.Name = name
		d.Put(n, "")
	}
}

// showsNoCaller reports whether the model call that asked for a run would have been found, had there been one. A call
// that cannot be found, as that of a tool server's client, already counts the run.
func (w Writer) showsNoCaller(e *request.Execution, span *pb.Node) bool {
	if e.ToolCallID != "" { // a model did ask, and its call may arrive in the session for as long as the run waits
		return e.SessionKey != "" && e.Create
	}
	parent := w.draft.Newest(recorded.SpanKey(e.TraceID, stored.Span(span).ParentSpanId))
	isInWorkflow := stored.Span(parent).GetKind() != ""
	return e.SessionKey != "" || isInWorkflow
}

package toolcalls

// This file makes one invocation of a tool run that a span and a log record both report, and that no call names.

import (
	"cmp"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// runKey returns the lookup key that the reports of a run share, or nil.
func (w Writer) runKey(e *request.Execution) []byte {
	if !e.ReportedTwice || e.ToolCallID == "" {
		return nil
	}
	return w.draft.Digests().Sum("tool run", e.SessionKey, e.ToolCallID)
}

// otherReportOf returns the invocation that another report of a run has made, or nil. It compares their times, because
// some model servers reuse the ids of tool calls.
func (w Writer) otherReportOf(e *request.Execution) *pb.Node {
	key := w.runKey(e)
	if key == nil {
		return nil
	}
	for n := range w.draft.Lookup(key, txn.MaxCandidates) {
		start := time.Unix(0, graph.Time(n))
		end := start.Add(time.Duration(n.GetToolInvocation().GetDurationMs()) * time.Millisecond)
		if !recorded.StartsAfter(start, e.End) && !recorded.StartsAfter(e.Start, end) {
			return n
		}
	}
	return w.reportWithoutKey(e)
}

// reportWithoutKey is otherReportOf for the invocations of releases up to 0.8.0. It reads those that began during the run.
func (w Writer) reportWithoutKey(e *request.Execution) *pb.Node {
	d := w.draft
	s := routing.ByKey(d, d.Digests().SessionKeys(e.SessionKey))
	if s == nil || s.Position == 0 || e.Start.IsZero() {
		return nil
	}
	during := graph.Walk{
		Session: s.Position, Type: stored.ToolType, After: new(e.Start.UnixNano()), Before: new(e.End.Add(time.Second).UnixNano()), OldestFirst: true,
	}
	seen := 0
	for entry, err := range d.View.Walk(during) {
		if !d.OK(err) || seen == maxRecentResponses {
			break
		}
		seen++
		if n := d.NodeAt(entry.Position); n.GetRecording().GetToolCallId() == e.ToolCallID {
			return n
		}
	}
	return nil
}

// addReport completes an invocation with the second report of its run. Only one of the two may have its name or arguments.
func (w Writer) addReport(tool *pb.Node, e *request.Execution) *pb.Node {
	if w.draft.Session(tool.SessionId) == nil {
		return tool
	}
	n := w.draft.Edit(tool)
	if n == nil {
		w.notes.WarnHeld()
		return tool
	}
	t := n.GetToolInvocation()
	t.Parameters = cmp.Or(t.Parameters, e.Arguments)
	if t.ToolName == request.UnnamedMCPTool {
		t.ToolName = e.Name
	}
	return cmp.Or(w.complete(n, e), tool)
}

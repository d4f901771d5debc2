package record

// This file fails the steps that a timeout cancelled. They report only their cancellation; the timeout is on a span above
// them, which may arrive earlier or later.

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// timeoutError is the error of such a step.
	timeoutError = "cancelled by the timeout of an enclosing span"
	// maxTimeoutDepth bounds the spans above a step that are read, and maxTimeoutSpans the spans below a timeout.
	maxTimeoutDepth = 64
	maxTimeoutSpans = 1000
	// maxTimeoutBytes bounds the nodes that one command replaces.
	maxTimeoutBytes = 4 << 20
)

// FailTimedOut fails the abandoned steps below each timed-out span among spanIDs and their ancestors. It must follow the
// commit of those spans, so that of two concurrent requests one sees both the step and the timeout.
func FailTimedOut(t *txn.Txn, traceID string, spanIDs []string) error {
	for more := true; more; {
		err := txn.RunDraft(t, func(d *txn.Draft) {
			more = false
			for _, n := range cancelledByTimeouts(d, traceID, spanIDs) {
				if d.Bytes > maxTimeoutBytes {
					more = true
					return
				}
				failCancelled(d, n)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// cancelledByTimeouts returns the abandoned spans, tool invocations and responses that FailTimedOut fails.
func cancelledByTimeouts(d *txn.Draft, traceID string, spanIDs []string) (steps []*pb.Node) {
	trace := recorded.Trace{View: d.Snap.Graph, ID: traceID}
	queue := timeoutsAbove(d, traceID, spanIDs)
	if len(queue) == 0 {
		return nil
	}
	below := map[string]bool{}
	for ; len(queue) > 0 && len(below) < maxTimeoutSpans; queue = queue[1:] {
		s := stored.Span(queue[0])
		if below[s.SpanId] {
			continue
		}
		below[s.SpanId] = true
		steps = append(steps, queue[0])
		switch s.Kind {
		case "tool":
			steps = append(steps, d.Newest(recorded.ExecutionKey(traceID, s.SpanId)))
		case "llm":
			steps = append(steps, d.Newest(recorded.ChoiceKey(traceID, s.SpanId, 0)))
		}
		for child, err := range trace.Below(s.SpanId) {
			if !d.OK(err) || len(queue) > maxTimeoutSpans {
				break
			}
			if stored.Span(child.Node) != nil {
				queue = append(queue, d.Keep(child.Node))
			}
		}
	}
	for n := range d.Lookup(recorded.TraceKey(traceID), recorded.MaxTraceResponses) { // RecordCall names the span around a call
		if below[stored.Call(n).GetSpanId()] {
			steps = append(steps, n)
		}
	}
	return slices.DeleteFunc(steps, func(n *pb.Node) bool { return stored.Interruption(n) != stored.Abandoned })
}

// timeoutsAbove returns the timed-out spans among some spans and their ancestors.
func timeoutsAbove(d *txn.Draft, traceID string, spanIDs []string) (spans []*pb.Node) {
	visited := map[string]bool{"": true}
	for _, id := range spanIDs {
		for depth := 0; depth < maxTimeoutDepth && !visited[id]; depth++ {
			visited[id] = true
			n := d.Newest(recorded.SpanKey(traceID, id))
			if stored.Span(n).GetTimedOut() {
				spans = append(spans, n)
			}
			id = stored.Span(n).GetParentSpanId()
		}
	}
	return spans
}

// failCancelled plans the failure of an abandoned step, unless its session is closed or under a legal hold.
func failCancelled(d *txn.Draft, step *pb.Node) {
	n := d.Edit(d.Node(step.Id))
	session := d.Session(step.SessionId)
	if stored.Interruption(n) != stored.Abandoned || session == nil || !session.Active {
		return
	}
	switch span, tool := stored.Span(n), n.GetToolInvocation(); {
	case span != nil:
		span.Failed = true
		span.Outcome = ""
		span.Error = timeoutError + ": " + cmp.Or(span.Error, "no message")
		if span.SentStatus == stored.SentError {
			span.SentStatus = ""
		}
	case tool != nil:
		n.Recording.Outcome = ""
		tool.Status = "failed"
		tool.Error = cmp.Or(tool.Result, new(timeoutError))
		tool.Result = nil
	default:
		setCallOutcome(n, stored.Failed, "")
		recorded.AddCustom(n, map[string]string{stored.ErrorMetadata: timeoutError})
	}
	d.Put(n, "")
}

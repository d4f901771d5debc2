package toolcalls

// This file completes a tool invocation with its executions. One tool call may have several: nested spans that report
// one run, and retries. Their order of arrival does not matter.

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// An attempt is the relation of an execution to the execution that decided the outcome of an invocation.
type attempt int

const (
	sameAttempt attempt = iota
	// earlierAttempt ended before the deciding one began, and laterAttempt began after the deciding one had failed.
	earlierAttempt
	laterAttempt
)

// attemptOf compares an execution with an invocation's. Without times, a success is taken to follow a failure.
func attemptOf(tool *pb.Node, e *request.Execution) attempt {
	t := tool.GetToolInvocation()
	r := tool.GetRecording()
	if r.GetExecutionDigest() == nil || e.Echo {
		return sameAttempt
	}
	hasFailed := t.Status == statusFailed && t.Metadata[stored.ExecutionErrorMetadata] != ""
	start := stored.FirstTime(e.Start, e.End)
	began := time.Unix(0, graph.Time(tool))
	ended := began.Add(time.Duration(t.DurationMs) * time.Millisecond)
	beginsAfter := start.After(began) && !start.Before(ended)
	failedBeforeSuccess := e.HasFailed() && t.Status == statusSuccess && r.SpanId == e.SpanID
	bothTimed := !start.IsZero() && (r.SpanId != "" || t.DurationMs > 0)
	endsBefore := start.Before(began) && !stored.FirstTime(e.End, start).After(began)
	switch {
	case hasFailed && (start.IsZero() || beginsAfter):
		return laterAttempt
	case start.IsZero() && failedBeforeSuccess:
		return earlierAttempt
	case bothTimed && endsBefore:
		return earlierAttempt
	}
	return sameAttempt
}

// isRetry reports whether e and the invocation's execution are a failure and the attempt after it.
func isRetry(tool *pb.Node, e *request.Execution) bool {
	a := attemptOf(tool, e)
	return a == laterAttempt || a == earlierAttempt && e.HasFailed()
}

// isResumed reports whether e is a pause that the invocation's execution has resumed.
func isResumed(tool *pb.Node, e *request.Execution) bool {
	return e.Outcome() == stored.Paused && attemptOf(tool, e) == earlierAttempt
}

// complete updates an invocation from an execution, and plans it. It returns the invocation, or nil if a plugin refuses.
func (w Writer) complete(n *pb.Node, e *request.Execution) *pb.Node {
	switch outcome := e.Outcome(); {
	case stored.IsInterruption(outcome):
		return w.interrupt(n, e, outcome)
	case outcome == stored.Succeeded && e.HasFailed(): // an exception that only passes control on
		e = new(*e)
		e.Failed = false
		e.Error = ""
	}
	t := n.GetToolInvocation()
	r := n.Recording
	if !e.Echo {
		r.Outcome = ""
	}
	a := attemptOf(n, e)
	addsFailure := !e.Echo && e.HasFailed() && t.Status != statusFailed
	isNewAttempt := r.ExecutionDigest == nil || a == laterAttempt
	decides := isNewAttempt || a == sameAttempt && addsFailure
	// An execution is counted only if a key will show it to be a repeat when it is sent again.
	if isRetry(n, e) && len(r.Keys) < graph.MaxLookupKeys {
		t.RetryCount++
	}
	text := e.Result
	if e.Error != "" {
		text = &e.Error
	}
	if e.HasFailed() && !e.Echo {
		if t.Metadata == nil {
			t.Metadata = map[string]string{}
		}
		cause := truncate.Bytes(cmp.Or(e.Error, stored.UnstatedError), recorded.MaxErrorBytes)
		recorded.AddMissing(t.Metadata, map[string]string{stored.ExecutionErrorMetadata: cause})
	}
	if a == laterAttempt {
		t.Status = statusPending
		text = cmp.Or(text, new(""))
	}
	if a != earlierAttempt {
		if text != nil && r.ResultDigest == nil {
			setOutcome(n, new(*text), e.HasFailed())
		} else {
			setOutcome(n, nil, e.HasFailed())
		}
	}
	if decides {
		stored.AddKey(n, r.ExecutionDigest)
		r.ExecutionDigest = executionDigest(w.draft, e)
		r.TraceId = e.TraceID
		r.SpanId = e.SpanID
		t.Timestamp = cmp.Or(stored.Timestamp(e.Start, e.End), t.Timestamp)
		t.DurationMs, _ = stored.Milliseconds(e.Start, e.End)
	}
	if e.SpanID != "" || !decides && !e.Echo {
		stored.AddKey(n, executionDigest(w.draft, e))
	}
	if !w.plugins.Node(n, nil, "tool_executions") {
		return nil
	}
	w.draft.Put(n, "")
	return n
}

// interrupt is complete for a run that paused or was abandoned. The invocation stays open for the run that resumes it.
func (w Writer) interrupt(n *pb.Node, e *request.Execution, outcome string) *pb.Node {
	t := n.GetToolInvocation()
	r := n.Recording
	// A history has a result for a cancelled run too, because providers require one.
	isCancelledWithResult := t.Status == statusSuccess && outcome == stored.Abandoned
	isOpen := t.Status == statusPending || isCancelledWithResult
	if isOpen && r.ExecutionDigest == nil {
		r.Outcome = outcome
		t.Timestamp = cmp.Or(stored.Timestamp(e.Start, e.End), t.Timestamp)
		t.DurationMs, _ = stored.Milliseconds(e.Start, e.End)
	}
	if e.Error != "" {
		if t.Metadata == nil {
			t.Metadata = map[string]string{}
		}
		recorded.AddMissing(t.Metadata, map[string]string{stored.SentErrorMetadata: truncate.Bytes(e.Error, recorded.MaxErrorBytes)})
	}
	stored.AddKey(n, executionDigest(w.draft, e))
	if !w.plugins.Node(n, nil, "tool_executions") {
		return nil
	}
	w.draft.Put(n, "")
	return n
}

// hasExecution reports whether the execution with a digest has completed an invocation.
func hasExecution(tool *pb.Node, digest []byte) bool {
	return slices.Equal(tool.GetRecording().GetExecutionDigest(), digest) || stored.HasKey(tool, digest)
}

// CopyExecution gives an invocation the execution of its duplicate, and reports whether there was one to give.
func CopyExecution(d *txn.Draft, n, duplicate *pb.Node) bool {
	to := n.GetToolInvocation()
	from := duplicate.GetToolInvocation()
	r := duplicate.GetRecording()
	if to == nil || from == nil {
		return false
	}
	hasRun := r.GetExecutionDigest() != nil || r.GetOutcome() != ""
	if !hasRun || n.Recording.ExecutionDigest != nil {
		return false
	}
	n.Recording.Outcome = r.Outcome
	n.Recording.ExecutionDigest = r.ExecutionDigest
	n.Recording.TraceId = r.TraceId
	n.Recording.SpanId = r.SpanId
	for _, key := range r.Keys {
		stored.AddKey(n, key)
	}
	to.Timestamp = from.Timestamp
	to.DurationMs = from.DurationMs
	to.Metadata = from.Metadata
	to.RetryCount = from.RetryCount
	if r.ExecutionDigest == nil { // it was only interrupted
		return true
	}
	var text *string
	if n.Recording.ResultDigest == nil && graph.TextField(duplicate, stored.ResultField) != nil {
		text = new(d.Text(duplicate, stored.ResultField))
	}
	setOutcome(n, text, from.Status == statusFailed)
	return true
}

// CarryExecutions keeps the executions of a response that is about to be deleted in favor of another with its output.
func CarryExecutions(d *txn.Draft, to, from *pb.Node) {
	ids := to.Recording.ToolInvocationIds
	for i, id := range from.Recording.ToolInvocationIds {
		if i < len(ids) {
			if n := d.Edit(d.Node(ids[i])); CopyExecution(d, n, d.Node(id)) {
				d.Put(n, "")
			}
		}
	}
}

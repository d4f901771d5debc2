package record

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
)

// A Batch is calls and tool executions in any order, of any sessions. The executions are matched after the calls.
type Batch struct {
	Calls      []*request.Call
	Executions []*request.Execution
	// Spans are planned last, in their order.
	Spans []*request.Span
	// NeedsMore, if set, reports whether the caller has more to commit for an item, whose trace is incomplete until then.
	// index counts through the calls, the executions and the spans.
	NeedsMore func(traceID string, index int, r Result) bool
	// Sequence, if not nil, sets the order of all items instead.
	Sequence *Sequence
}

// Len returns the number of items.
func (b Batch) Len() int { return len(b.Calls) + len(b.Executions) + len(b.Spans) }

// split divides the results of all items by their kind.
func (b Batch) split(all []Result, marks []*pending.Entry) Results {
	spans := len(b.Calls) + len(b.Executions)
	return Results{Calls: all[:len(b.Calls)], Executions: all[len(b.Calls):spans], Spans: all[spans:], Marks: marks, all: all}
}

// Results has one entry for each call, execution and span of a batch.
type Results struct {
	Calls, Executions, Spans []Result
	// Marks flag as incomplete the traces for which NeedsMore was true. The caller removes them with [pending.Update].
	Marks []*pending.Entry
	// all is the array that the three lists share.
	all []Result
}

// Result is the outcome of one call, execution or span.
type Result struct {
	// Err refuses this item alone, and would do so again. Nothing of it was stored.
	Err       error
	SessionID string
	// NodeID is the response, the tool invocation or the span. It is empty for an execution that matches nothing yet.
	NodeID            string
	PromptID          string
	ToolInvocationIDs []string
	// ContinuationToken lets a later call leave out the input of this one. It may be empty.
	ContinuationToken string
	request.Notes
	// Merged is true if the report joined a call that another reporter had reported. It is false when it is sent again.
	Merged bool
	// LikelyDuplicateOf is a response that is probably the same call, but could not be merged with this one.
	LikelyDuplicateOf string
	// Merge, if not nil, says that two existing sessions are one conversation. [MergeSessions] merges them.
	Merge *routing.Merge
	// HasOtherReports is true if the response has reports of several reporters.
	HasOtherReports bool
	// Unstored names the stated values that were left out, because the call was stored with other values.
	Unstored []string
	// checked is the call as the plan compared it with the erased subjects, if it has session metadata.
	checked *request.Prepared
	// unguarded is the report, if some of its evidence was no condition of the plan.
	unguarded *dedup.Report
	// erasedSessionID is set beside Err if the call's key or subject was erased, and an earlier report of the call, which
	// lacked it, is in this session.
	erasedSessionID string
	// erasedResponseID is set instead of erasedSessionID if the session is another user's.
	erasedResponseID string
}

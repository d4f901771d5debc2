package ingest

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
)

// A Batch is the translation of one request. It has either Items, or the parts of traces that its methods add.
type Batch struct {
	// Items state their own sessions and never wait. Each gets a result. Their Sequence, if any, sets their order.
	Items record.Batch
	// KeepsSessions is RecordCall's merge rule: an item merges two sessions only if it completes another reporter's call,
	// because earlier replies have named the sessions.
	KeepsSessions bool

	// Scores and Runs are stored after the spans that they refer to.
	Scores []Score
	Runs   []*pb.PutDatasetRunRequest
	// Reporter receives the problems of the parts and the scores. If it is nil, [Pipeline.Warn] does.
	Reporter Reporter
	// ReadAnswer is [Link.Answer] for a kept span. It must be set if the batch has spans.
	ReadAnswer AnswerReader

	traces map[string]*trace
	// order has the traces as they first appear.
	order []*trace
	// grown has the ids of traces that have gained a call or a file, and whose waiting parts are not loaded yet.
	grown []string
}

// A Score is a score, and where it was reported.
type Score struct {
	Score  *pb.Score
	SpanID string
	// Items is 1 for a log record, which is rejected with its score, and 0 for a part of a span.
	Items int
}

// Results is the outcome of a batch, apart from what its Reporter receives.
type Results struct {
	// Calls and Spans have one result for each call and each span in [Batch.Items].
	Calls, Spans []record.Result
	// RunRefusal says why a run was not stored.
	RunRefusal error
}

// AddSpan adds a span: its position in the trace, and what is kept of it.
func (b *Batch) AddSpan(l *Link, kept *request.Span) {
	t := b.trace(kept.TraceId)
	t.spans = append(t.spans, kept)
	t.arrived.Links = append(t.arrived.Links, l)
	t.own[l.Span] = true
}

// AddCall adds a call that inherits from its span and the spans above that.
func (b *Batch) AddCall(c *request.Call) {
	t := b.trace(c.TraceID)
	t.calls = append(t.calls, c)
}

// AddExecutions adds tool runs, which wait if their calls are not recorded yet.
func (b *Batch) AddExecutions(traceID string, executions ...*request.Execution) {
	t := b.trace(traceID)
	t.executions = append(t.executions, executions...)
}

// AddFragment adds one message of a call.
func (b *Batch) AddFragment(traceID string, f *Fragment) {
	t := b.trace(traceID)
	t.arrived.Fragments = append(t.arrived.Fragments, f)
}

func (b *Batch) trace(id string) *trace {
	if b.traces == nil {
		b.traces = map[string]*trace{}
	}
	if b.traces[id] == nil {
		b.traces[id] = newTrace(id)
		b.order = append(b.order, b.traces[id])
	}
	return b.traces[id]
}

func (b *Batch) hasItems() bool { return b.Items.Len() > 0 }

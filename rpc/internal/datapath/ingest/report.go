package ingest

// This file reports what was refused, or not stored as it was sent.

import (
	"fmt"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// RefusedReason is the reason of a warning about a part that is invalid or erased, or that a plugin or a limit refused.
const RefusedReason = "refused"

// A Reporter collects problems for the reply to a request. A span id may be empty.
type Reporter interface {
	// Reject counts spans or log records that were not stored and must not be sent again. With 0 items it only warns.
	Reject(items int, spanID string, err error)
	// Warn reports a warning to the operator and, if inReply is true, to the sender.
	Warn(spanID string, w *pb.Warning, inReply bool)
	// HasRejected reports whether the reply counts any rejected item.
	HasRejected() bool
}

// A Problem is a warning or a refusal.
type Problem struct {
	// SpanID is empty unless the problem concerns one span.
	SpanID          string
	Reason, Message string
	// Err is the cause of a refusal.
	Err error
}

// Refusal returns the problem of a part that was not stored.
func Refusal(spanID string, err error) Problem {
	const maxMessageBytes = 300
	return Problem{SpanID: spanID, Reason: RefusedReason, Message: truncate.Bytes(err.Error(), maxMessageBytes), Err: err}
}

// String returns the message with its span, if it has one.
func (p Problem) String() string {
	if p.SpanID == "" {
		return p.Message
	}
	return "span " + p.SpanID + ": " + p.Message
}

// operator is the Reporter for parts whose request has ended. warn may be nil.
type operator struct{ warn func(Problem) }

func (o operator) Reject(_ int, spanID string, err error) {
	if o.warn != nil {
		o.warn(Refusal(spanID, err))
	}
}

func (o operator) Warn(spanID string, w *pb.Warning, _ bool) {
	if o.warn != nil {
		o.warn(Problem{SpanID: spanID, Reason: w.Reason, Message: w.Message})
	}
}

func (operator) HasRejected() bool { return false }

func (p Pipeline) warnOfLoss(spanID string, err error) { operator{p.Warn}.Reject(0, spanID, err) }

func (b *Batch) warn(spanID, reason, text string) {
	b.Reporter.Warn(spanID, &pb.Warning{Reason: reason, Message: text}, true)
}

// report passes on the outcome of the commit.
func (r *round) report() error {
	if r.storesItems() {
		r.results.Calls = r.committed.Calls
		r.results.Spans = r.committed.Spans
		return nil
	}
	for i, result := range r.committed.Calls {
		r.reportCall(r.planned.Calls[i], result, i < len(r.own))
	}
	for i, result := range r.committed.Spans {
		r.reportSpan(r.planned.Spans[i], result)
	}
	for i, result := range r.committed.Executions {
		r.reportExecution(r.executions[i], result)
	}
	return nil
}

// reportCall reports the outcome of a call. If the call was refused, it also drops its log records, so they do not wait.
func (r *round) reportCall(c *request.Call, result record.Result, isOwn bool) {
	r.reportParts(c.SpanID, result)
	switch t := r.batch.traces[c.TraceID]; {
	case result.Err == nil:
	case isOwn:
		r.batch.Reporter.Reject(1, c.SpanID, result.Err)
	default:
		before := len(t.arrived.Fragments)
		t.arrived.Fragments = slices.DeleteFunc(t.arrived.Fragments, func(f *Fragment) bool { return f.Span == c.SpanID })
		r.batch.Reporter.Reject(before-len(t.arrived.Fragments), c.SpanID, result.Err)
	}
}

func (r *round) reportSpan(s *request.Span, result record.Result) {
	r.reportParts(s.SpanId, result)
	switch {
	case result.Err == nil:
	case s.Update != nil && !r.batch.Reporter.HasRejected():
		r.batch.Reporter.Reject(1, s.SpanId, result.Err)
	case s.OfCall: // the call is counted
	case !r.batch.traces[s.TraceId].own[s.SpanId]:
		r.pipeline.warnOfLoss(s.SpanId, fmt.Errorf("it waited for its trace, and was not stored: %w", result.Err))
	case s.Kind != "" && s.Kind != "tool":
		r.batch.Reporter.Reject(1, s.SpanId, result.Err)
	}
}

func (r *round) reportExecution(e waitingExecution, result record.Result) {
	r.reportParts(e.SpanID, result)
	switch {
	case result.Err == nil:
	case e.pending != nil:
		r.pipeline.warnOfLoss(e.SpanID, fmt.Errorf("a tool run waited for its call, and was not stored: %w", result.Err))
	default:
		r.batch.Reporter.Reject(min(len(e.SpanID), 1), e.SpanID, result.Err) // one without a span is a part of a call
	}
}

// reportParts reports the refused parts and the warnings of an item.
func (r *round) reportParts(spanID string, result record.Result) {
	for _, refusal := range result.Refused {
		r.batch.Reporter.Reject(0, spanID, fmt.Errorf("a plugin refused %s: %s", refusal.Field, refusal.Reason))
	}
	if result.Err != nil {
		return
	}
	for _, w := range result.Warnings {
		isWhole := w.Reason == recorded.SecondUserReason || w.Reason == recorded.ArchivedReason || w.Reason == recorded.ImportedReason
		r.batch.Reporter.Warn(spanID, w, !isWhole)
	}
}

// warnOfArchivedCalls warns about each trace whose session key or user arrives after its calls were archived.
func (b *Batch) warnOfArchivedCalls(snap *txn.Snapshot) error {
	archived := recorded.WithRemnants(snap.Graph)
	for _, t := range b.order {
		hasKey := slices.ContainsFunc(t.arrived.Links, func(l *Link) bool { return l.Session != "" })
		hasUser := slices.ContainsFunc(t.arrived.Links, func(l *Link) bool { return l.NamedUser() != "" })
		id, err := recorded.UnscopedArchivedSession(snap, archived, t.id, hasKey, hasUser)
		if err != nil {
			return err
		}
		if id != "" {
			text := "a session key or user arrived after a call of its trace, which stays in the archived session " + id
			b.warn(t.arrived.Links[0].Span, recorded.OtherSessionReason, text)
		}
	}
	return nil
}

// warnOfDepth warns about the request's calls that have too many ancestors, or else about one other such span. When a
// late ancestor has a scope to pass down, loadDescendants has added the first spans beyond its reach.
func (b *Batch) warnOfDepth(t *trace, now tree) {
	warn := func(spanID string) {
		text := fmt.Sprintf("the session, user and labels come from only the nearest %d ancestors", maxAncestors)
		b.warn(spanID, recorded.CutReason, text)
		t.warnedOfDepth = true
	}
	for _, c := range t.calls {
		if now.isTooDeep(c.SpanID) {
			warn(c.SpanID)
		}
	}
	if t.warnedOfDepth || len(t.links) < maxAncestors {
		return
	}
	for id, l := range t.links {
		if (t.keeps || l.Call) && now.isTooDeep(id) {
			warn(id)
			return
		}
	}
}

// HasReason reports whether any of some warnings has a reason.
func HasReason(warnings []*pb.Warning, reason string) bool {
	return slices.ContainsFunc(warnings, func(w *pb.Warning) bool { return w.Reason == reason })
}

package ingest

// This file has the stages that commit a round's records, and those that then rearrange sessions.

import (
	"errors"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// retractInputs removes the stored inputs that the round replaces.
func (r *round) retractInputs() error {
	updates := slices.DeleteFunc(slices.Clone(r.own), func(c *request.Call) bool { return c.Update == nil || c.Input == nil })
	return record.RetractInputs(r.txn, append(updates, r.assembled...))
}

// commit plans and commits the calls, the executions and the spans.
func (r *round) commit() (err error) {
	if r.planned.Len() == 0 {
		return nil
	}
	if r.planned.Sequence != nil {
		r.planned.Sequence.AfterPlan = r.finishItem
	}
	r.committed, err = record.Run(r.txn, r.planned)
	if err != nil {
		return err
	}
	r.txn.EndKeyed()
	for i, c := range r.planned.Calls {
		if err := r.retryUpdate(c, &r.committed.Calls[i]); err != nil {
			return err
		}
	}
	return nil
}

// finishItem erases and merges for one item of a sequence, because the next item must see the effect.
func (r *round) finishItem(result *record.Result) error {
	if err := result.EraseEarlierReport(r.txn); err != nil {
		return err
	}
	return r.mergeForItem(result)
}

// retryUpdate records a call again if a concurrent request has stored the input that it replaces.
func (r *round) retryUpdate(c *request.Call, result *record.Result) error {
	for i := 0; i < maxRounds && errors.Is(result.Err, record.ErrInputKept); i++ {
		calls := []*request.Call{c}
		if err := record.RetractInputs(r.txn, calls); err != nil {
			return err
		}
		again, err := record.Run(r.txn, record.Batch{Calls: calls})
		if err != nil {
			return err
		}
		*result = again.Calls[0]
	}
	return nil
}

// eraseLateArrivals erases what the commit has shown to belong to an erased subject.
func (r *round) eraseLateArrivals() error { return record.EraseLate(r.txn, r.committed) }

// mergeSessions merges the sessions that turned out to be one.
func (r *round) mergeSessions() error {
	if r.storesItems() {
		for i := range r.committed.Calls {
			if err := r.mergeForItem(&r.committed.Calls[i]); err != nil {
				return err
			}
		}
		return nil
	}
	merges := append(mergesOf(r.committed.Calls), mergesOf(r.committed.Spans)...)
	if len(merges) == 0 {
		return nil
	}
	r.hasMerged = true
	if err := record.MergeSessions(r.txn, merges...); err != nil {
		return err
	}
	for i := range r.results.Spans { // an adopted span can merge a session that has no call
		if err := r.relocate(&r.results.Spans[i]); err != nil {
			return err
		}
	}
	return nil
}

// mergeForItem commits the merge that an item asks for, if the batch's rule allows it.
func (r *round) mergeForItem(result *record.Result) error {
	if result.Merge == nil || r.batch.KeepsSessions && !result.HasOtherReports {
		return nil
	}
	if err := record.MergeSessions(r.txn, mergesOf([]record.Result{*result})...); err != nil {
		return err
	}
	result.Merge = nil
	return r.relocate(result)
}

// relocate updates the ids in a result after a merge.
func (r *round) relocate(result *record.Result) error {
	return r.txn.View(func(snap *txn.Snapshot) error {
		n, err := stored.Decode(snap.Graph.NodeByID(result.NodeID))
		result.SessionID = n.GetSessionId()
		result.PromptID = n.GetResponse().GetPromptId()
		result.ToolInvocationIDs = n.GetRecording().GetToolInvocationIds()
		return err
	})
}

func mergesOf(results []record.Result) (merges []routing.Merge) {
	for _, result := range results {
		if result.Merge == nil {
			continue
		}
		m := *result.Merge
		if result.SessionID == m.Into {
			m.Anchor = result.NodeID
		}
		merges = append(merges, m)
	}
	return merges
}

// movesAtOnce bounds the spans that one plan reads in order to move them.
const movesAtOnce = 256

// moveSpans moves the kept spans that have gained a session key, and merges the sessions that only held them.
func (r *round) moveSpans() error {
	for some := range slices.Chunk(r.moves, movesAtOnce) {
		results, err := record.Run(r.txn, record.Batch{Spans: some})
		if err != nil {
			return err
		}
		if err := record.MergeSessions(r.txn, mergesOf(results.Spans)...); err != nil {
			return err
		}
	}
	return nil
}

// failTimedOut is [record.FailTimedOut] for the traces in which the round has stored a timeout or an abandoned step.
func (r *round) failTimedOut() error {
	spanIDs := map[string][]string{} // by trace
	for _, s := range r.planned.Spans {
		if s.TimedOut || s.Outcome == stored.Abandoned {
			spanIDs[s.TraceId] = append(spanIDs[s.TraceId], s.SpanId)
		}
	}
	for _, c := range r.planned.Calls {
		if c.SpanID != "" && c.Outcome() == stored.Abandoned {
			spanIDs[c.TraceID] = append(spanIDs[c.TraceID], c.SpanID)
		}
	}
	for _, e := range r.planned.Executions {
		if e.SpanOutcome == stored.Abandoned {
			spanIDs[e.TraceID] = append(spanIDs[e.TraceID], e.SpanID)
		}
	}
	for _, traceID := range slices.Sorted(maps.Keys(spanIDs)) {
		if err := record.FailTimedOut(r.txn, traceID, spanIDs[traceID]); err != nil {
			return err
		}
	}
	return nil
}

// separateUsers is [record.SeparateUsers], and warns about the calls that it could not attribute.
func (r *round) separateUsers() error {
	unattributed, err := record.SeparateUsers(r.txn, r.amendments, r.shared)
	for _, m := range unattributed {
		text := "the trace has several users and the call names none; it stays with the user of session " + m.SessionID
		r.batch.warn(m.SpanID, recorded.OtherSessionReason, text)
	}
	return err
}

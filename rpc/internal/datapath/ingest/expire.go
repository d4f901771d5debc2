package ingest

// This file handles expired waiting parts: it stores as much of them as possible, and deletes them.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// UnendedCallWarning is about the tool runs of a call that a coding client sent, and never reported.
const UnendedCallWarning = "Codex did not report the end of a call: its tokens are missing, and its tools join a neighboring call"

// Expire deletes the parts of a tenant's traces that have waited for [pending.TTL]. It calls warn if that loses data.
func (p Pipeline) Expire(ctx context.Context, e *txn.Engine, warn func(message string)) error {
	snap, err := e.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	count, err := snap.Graph.CountNodes(0, stored.PendingType)
	snap.Close()
	if err != nil || count == 0 {
		return err
	}
	t, err := e.Begin(ctx, nil)
	if err != nil {
		return err
	}
	for {
		expired, err := pending.Expired(t)
		if err != nil || len(expired) == 0 {
			return err
		}
		err = p.storeExpired(ctx, t, expired, warn)
		if errors.Is(err, graph.Exhausted) { // a full quota must not keep them
			p.warnOfLoss("", fmt.Errorf("parts of traces waited for an hour, and were not stored: %w", err))
		} else if err != nil {
			return err
		}
		if err := pending.Update(t, nil, expired); err != nil {
			return err
		}
	}
}

func tracesWithLinks(all []*pending.Entry) (traceIDs []string) {
	for _, entry := range all {
		if len(partsOf(entry).Links) > 0 {
			traceIDs = append(traceIDs, entry.TraceID)
		}
	}
	return traceIDs
}

// storeExpired stores what it can of expired parts. A tool run that no call has named goes to the response before it in
// its trace, and an input without a choice goes to the call of its span. It then adopts the spans whose traces have a
// session.
func (p Pipeline) storeExpired(ctx context.Context, t *txn.Txn, expired []*pending.Entry, warn func(string)) error {
	var batch record.Batch
	spansByTrace := map[string][]string{}
	hasUnendedCall := false
	for _, entry := range expired {
		waited := partsOf(entry)
		for _, f := range waited.Fragments {
			spansByTrace[entry.TraceID] = append(spansByTrace[entry.TraceID], f.Span)
		}
		if e := waited.Execution; e != nil {
			hasUnendedCall = hasUnendedCall || !e.Requested.IsZero()
			e.Provisional = mayBeProvisional(e)
			e.Create = e.Name != ""
			e.Requested = time.Time{}
			batch.Executions = append(batch.Executions, e)
		}
	}
	// Runs that only their order tells apart take the calls of a reply in the order of their starts, not of their arrival.
	slices.SortStableFunc(batch.Executions, func(a, b *request.Execution) int { return a.Start.Compare(b.Start) })
	err := t.View(func(snap *txn.Snapshot) error {
		for _, id := range slices.Sorted(maps.Keys(spansByTrace)) {
			inputs, err := unansweredInputs(snap, id, spansByTrace[id])
			if err != nil {
				return err
			}
			batch.Calls = append(batch.Calls, inputs...)
		}
		return nil
	})
	if err != nil {
		return err
	}
	results, err := p.Store(ctx, t, &Batch{Items: batch})
	if err != nil {
		return err
	}
	if hasUnendedCall {
		warn(UnendedCallWarning)
	}
	if err := p.storeAbandoned(ctx, t, batch.Calls, results.Calls, warn); err != nil {
		return err
	}
	return p.Adopt(ctx, t, tracesWithLinks(expired)...)
}

// storeAbandoned stores the inputs that found no call to amend as calls of their own. Their sender has probably stopped.
func (p Pipeline) storeAbandoned(ctx context.Context, t *txn.Txn, inputs []*request.Call, amended []record.Result, warn func(string)) error {
	var batch record.Batch
	for i, input := range inputs {
		if isUnplaced(amended[i]) && len(input.Input) > 0 {
			c := *input
			c.Amendment = false
			c.SpanOutcome = stored.Abandoned
			batch.Calls = append(batch.Calls, &c)
		} else if amended[i].NodeID == "" {
			warn("input messages in log records were dropped: after an hour they were incomplete or refused, and had no call")
		}
	}
	if len(batch.Calls) == 0 {
		return nil
	}
	_, err := p.Store(ctx, t, &Batch{Items: batch})
	return err
}

// unansweredInputs returns an amendment with the waiting input for each given span whose log records have no choice.
func unansweredInputs(snap *txn.Snapshot, traceID string, spanIDs []string) (amendments []*request.Call, _ error) {
	all, err := waitingIn(snap, traceID)
	t := newTrace(traceID)
	for _, p := range all {
		t.add(p)
	}
	for _, id := range spanIDs {
		fragments := t.fragments[id]
		delete(t.fragments, id)
		if len(fragments) == 0 || slices.ContainsFunc(fragments, func(f *Fragment) bool { return f.Output && f.Choice == 0 }) {
			continue
		}
		c := assemble(fragments, true)
		c.TraceID = traceID
		c.Amendment = true
		amendments = append(amendments, c)
	}
	return amendments, err
}

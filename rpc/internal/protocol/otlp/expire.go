package otlp

// This file stores what it can of the parts that have waited in vain, and deletes them.

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// expire deletes what has waited for [pending.TTL].
func expire(store *txn.Txn, warn func(string)) error {
	for {
		expired, err := pending.Expired(store)
		if err != nil || len(expired) == 0 {
			return err
		}
		err = recordExpired(store, expired, warn)
		if err == nil {
			err = KeepWaitingSpans(store, tracesWithLinks(expired)...)
		}
		if err != nil && !errors.Is(err, graph.Exhausted) { // a full quota must not keep them
			return err
		}
		if err := pending.Update(store, nil, expired); err != nil {
			return err
		}
	}
}

func tracesWithLinks(all []*pending.Entry) (traceIDs []string) {
	for _, entry := range all {
		var p parts
		if json.Unmarshal(entry.Data, &p) == nil && len(p.Links) > 0 {
			traceIDs = append(traceIDs, entry.TraceID)
		}
	}
	return traceIDs
}

// recordExpired gives a tool run that no call has named to the response before it in its trace, and an input without a
// choice to the call of its span.
func recordExpired(store *txn.Txn, expired []*pending.Entry, warn func(string)) error {
	var batch record.Batch
	spansByTrace := map[string][]string{}
	hasUnendedCall := false
	for _, entry := range expired {
		var p parts
		if json.Unmarshal(entry.Data, &p) != nil {
			continue
		}
		for _, f := range p.Fragments {
			spansByTrace[entry.TraceID] = append(spansByTrace[entry.TraceID], f.Span)
		}
		if e := p.Execution; e != nil {
			hasUnendedCall = hasUnendedCall || !e.Requested.IsZero()
			e.Create = e.Name != ""
			e.Requested = time.Time{}
			batch.Executions = append(batch.Executions, e)
		}
	}
	err := store.View(func(snap *txn.Snapshot) error {
		for _, id := range slices.Sorted(maps.Keys(spansByTrace)) {
			inputs, err := unansweredInputs(snap, id, spansByTrace[id])
			if err != nil {
				return err
			}
			batch.Calls = append(batch.Calls, inputs...)
		}
		return nil
	})
	if err != nil || len(batch.Calls)+len(batch.Executions) == 0 {
		return err
	}
	results, err := record.Run(store, batch)
	if err != nil {
		return err
	}
	if hasUnendedCall {
		warn(unendedCallWarning)
	}
	if slices.ContainsFunc(results.Calls, func(r record.Result) bool { return r.NodeID == "" }) {
		warn("input messages in log records were dropped: after an hour they had neither a gen_ai.choice nor a model span")
	}
	_, err = mergeSessions(store, results.Calls)
	return err
}

// unansweredInputs returns an amendment with the waiting input of each of some spans that has no choice.
func unansweredInputs(snap *txn.Snapshot, traceID string, spanIDs []string) (amendments []*request.Call, _ error) {
	all, err := pending.Load(snap, []string{traceID})
	t := newTrace(traceID)
	for _, entry := range all {
		var p parts
		if json.Unmarshal(entry.Data, &p) == nil {
			t.add(p)
		}
	}
	for _, id := range spanIDs {
		fragments := t.fragments[id]
		delete(t.fragments, id)
		if len(fragments) == 0 || slices.ContainsFunc(fragments, func(f *fragment) bool { return f.Output && f.Choice == 0 }) {
			continue
		}
		c := assemble(fragments, true)
		c.TraceID = traceID
		c.Amendment = true
		amendments = append(amendments, c)
	}
	return amendments, err
}

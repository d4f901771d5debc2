package otlp

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/txn"
)

// maxRounds bounds how often a request takes in parts that other requests stored meanwhile. Two suffice unless log
// records of one call are being recorded on several nodes at once.
const maxRounds = 8

// Ingest stores a request. When it returns nil, all of it is committed, as nodes or as parts that wait, except what
// r.Rejected counts. After an error a part may be stored, and sending the request again is safe.
//
// It stores its own parts before it reads those of others again, so of two concurrent requests at least one sees both.
func (r *Request) Ingest(store *txn.Txn) error {
	var messages []*message.Message
	for _, t := range r.order {
		for _, f := range t.arrived.Fragments {
			for i := range f.Messages {
				messages = append(messages, &f.Messages[i])
			}
		}
	}
	if err := record.ScreenPending(store, messages, nil); err != nil {
		return err
	}
	for i := 0; i < maxRounds && len(r.order) > 0; i++ {
		if err := r.load(store); err != nil {
			return err
		}
		next := &round{Request: r, store: store}
		for _, t := range r.order {
			if i == 0 {
				t.begin()
			}
			if t.retry || len(t.changed) > 0 {
				next.add(t)
			}
		}
		if len(next.traces) == 0 {
			break
		}
		if err := next.run(); err != nil {
			return err
		}
	}
	return nil
}

func (r *Request) load(store *txn.Txn) error {
	var ids []string
	for _, t := range r.order {
		t.waiting = nil
		if t.id != "" {
			ids = append(ids, t.id)
		}
	}
	all, err := record.LoadPending(store, ids)
	for _, pending := range all {
		var p parts
		if t := r.traces[pending.TraceID]; t != nil && json.Unmarshal(pending.Data, &p) == nil {
			t.addStored(p, pending)
		}
	}
	return err
}

// A round records what is new in some traces, and then updates what waits.
type round struct {
	*Request
	store  *txn.Txn
	traces []*trace
	// The calls are the request's own, those assembled from log records, and amendments. The executions are the request's
	// own, and those that wait.
	own, assembled, amendments []*record.Call
	executions                 []waitingExecution
}

func (r *round) add(t *trace) {
	now := newTree(t.links)
	r.traces = append(r.traces, t)
	for _, c := range t.calls {
		r.own = append(r.own, now.place(c))
	}
	assembled, amendments := t.derivedCalls(now)
	r.assembled, r.amendments = append(r.assembled, assembled...), append(r.amendments, amendments...)
	for _, e := range t.executions {
		r.executions = append(r.executions, waitingExecution{t.prepare(e, now), nil})
	}
	for _, w := range t.waiting {
		r.executions = append(r.executions, waitingExecution{t.prepare(w.Execution, now), w.pending})
	}
}

func (r *round) run() error {
	batch := record.Batch{Calls: slices.Concat(r.own, r.assembled, r.amendments)}
	for _, w := range r.executions {
		batch.Executions = append(batch.Executions, w.Execution)
	}
	var results record.Results
	err := record.RetractInputs(r.store, r.assembled)
	if err == nil && len(batch.Calls)+len(batch.Executions) > 0 {
		results, err = record.Run(r.store, batch)
	}
	if err != nil {
		return err
	}
	for i, result := range results.Calls {
		r.report(batch.Calls[i], result, i < len(r.own))
	}
	merged, err := r.merge(results.Calls)
	if err == nil {
		err = r.updatePending(results.Executions)
	}
	for _, t := range r.traces {
		t.before, t.retry = maps.Clone(t.links), merged && len(t.waiting) > 0
		clear(t.changed)
		// A request that could not see these fragments yet may have recorded a shorter input meanwhile.
		for _, f := range t.arrived.Fragments {
			t.changed[f.Span] = true
		}
		t.calls, t.executions, t.arrived = nil, nil, parts{}
	}
	return err
}

// report adds the outcome of a call to that of the request. The log records of a refused call do not wait.
func (r *round) report(c *record.Call, result record.Result, own bool) {
	for _, refusal := range result.Refused {
		r.reject(0, c.SpanID, fmt.Errorf("a plugin refused %s: %s", refusal.Field, refusal.Reason))
	}
	switch t := r.Request.traces[c.TraceID]; {
	case result.Err == nil:
	case own:
		r.reject(1, c.SpanID, result.Err)
	default:
		before := len(t.arrived.Fragments)
		t.arrived.Fragments = slices.DeleteFunc(t.arrived.Fragments, func(f *fragment) bool { return f.Span == c.SpanID })
		r.reject(before-len(t.arrived.Fragments), c.SpanID, result.Err)
	}
}

// merge merges the sessions that turned out to be one, and reports whether there were any.
func (r *round) merge(results []record.Result) (bool, error) {
	movedTo := map[string]string{}
	current := func(id string) string {
		for movedTo[id] != "" {
			id = movedTo[id]
		}
		return id
	}
	for _, result := range results {
		if result.Merge == nil {
			continue
		}
		if m := (record.Merge{From: current(result.Merge.From), Into: current(result.Merge.Into)}); m.From != m.Into {
			if err := record.MergeSessions(r.store, m); err != nil {
				return false, err
			}
			movedTo[m.From] = m.Into
		}
	}
	return len(movedTo) > 0, nil
}

// updatePending stores what must wait, and deletes the executions that have found their invocations.
func (r *round) updatePending(results []record.Result) error {
	var add, remove []*record.Pending
	var unmatched []*record.Execution
	for i, result := range results {
		switch e := r.executions[i]; {
		case e.pending != nil && (result.Err != nil || result.NodeID != ""):
			remove = append(remove, e.pending)
		case result.Err != nil:
			r.reject(min(len(e.SpanID), 1), e.SpanID, result.Err) // one without a span is a part of a call
		case e.pending == nil && result.NodeID == "" && !r.Request.traces[e.TraceID].known[executionID(e.Execution)]:
			unmatched = append(unmatched, e.Execution)
		}
	}
	if err := record.ScreenPending(r.store, nil, unmatched); err != nil {
		return err
	}
	items := map[*record.Pending]int{}
	wait := func(traceID string, p parts, keys []string, count int) {
		data, _ := json.Marshal(p) // it holds only strings, numbers and times in range
		add = append(add, &record.Pending{TraceID: traceID, SessionKeys: keys, Data: data, Date: p.date()})
		items[add[len(add)-1]] = count
	}
	for _, e := range unmatched {
		wait(e.TraceID, parts{Execution: e}, []string{e.SessionKey}, 1)
	}
	for _, t := range r.traces {
		// A model span is stored even if its link is not.
		if p, keys := t.unstored(); len(p.Links)+len(p.Fragments) > 0 {
			wait(t.id, p, keys, len(p.Fragments))
		}
	}
	if err := record.UpdatePending(r.store, add, remove); err != nil {
		return err
	}
	for _, pending := range add {
		if pending.Err != nil {
			r.reject(items[pending], "", fmt.Errorf("a part of trace %s cannot wait for the rest: %w", pending.TraceID, pending.Err))
		}
	}
	return nil
}

// expire deletes what has waited for [record.PendingTTL]. A tool run that no model call has named by then becomes an
// invocation of the response before it in its trace, if there is one.
func expire(store *txn.Txn) error {
	for {
		expired, err := record.ExpiredPending(store)
		if err != nil || len(expired) == 0 {
			return err
		}
		var batch record.Batch
		for _, pending := range expired {
			var p parts
			if json.Unmarshal(pending.Data, &p) == nil && p.Execution != nil {
				p.Execution.Create = p.Execution.Name != ""
				batch.Executions = append(batch.Executions, p.Execution)
			}
		}
		if len(batch.Executions) > 0 {
			if _, err = record.Run(store, batch); errors.Is(err, graph.Exhausted) { // a full quota must not keep them
				err = nil
			}
		}
		if err == nil {
			err = record.UpdatePending(store, nil, expired)
		}
		if err != nil {
			return err
		}
	}
}

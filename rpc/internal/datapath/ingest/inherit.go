package ingest

// This file decides what a round commits, and gives it the sessions, users and labels of the spans above it.

import (
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// inherit sets what the round commits.
func (r *round) inherit() error {
	if r.storesItems() {
		r.planned = r.batch.Items
		return inheritUsers(r.txn, r.planned.Calls)
	}
	for _, t := range r.batch.order {
		if t.retry || len(t.changed)+len(t.adopted) > 0 {
			r.addTrace(t)
		}
	}
	r.planned.Calls = slices.Concat(r.own, r.assembled, r.amendments)
	for _, w := range r.executions {
		r.planned.Executions = append(r.planned.Executions, w.Execution)
	}
	r.planned.NeedsMore = r.needsMore()
	return nil
}

func (r *round) addTrace(t *trace) {
	now := t.treeOf(t.links)
	r.traces = append(r.traces, t)
	for _, c := range t.calls {
		r.own = append(r.own, now.place(c))
	}
	r.batch.warnOfDepth(t, now)
	if t.ignoresKey {
		r.batch.warn(rootID(t.id), recorded.OtherSessionReason, "the trace keeps its first session")
	}
	assembled, amendments := t.derivedCalls(now)
	r.assembled = append(r.assembled, assembled...)
	r.amendments = append(r.amendments, amendments...)
	if t.keeps {
		r.planned.Spans = append(r.planned.Spans, t.placeSpans(now)...)
		r.moves = append(r.moves, t.moves(now)...)
	}
	if t.keeps && now.users > 1 && t.mayShareSpans(now) {
		r.shared = append(r.shared, t.id)
	}
	for _, e := range t.executions {
		r.executions = append(r.executions, waitingExecution{t.prepare(e, now), nil})
	}
	for _, w := range t.waiting {
		w.MayBeProvisional = mayBeProvisional(w.Execution)
		w.Provisional = w.MayBeProvisional && now.isBelowRoot(w.SpanID)
		r.executions = append(r.executions, waitingExecution{t.prepare(w.Execution, now), w.pending})
	}
}

// needsMore returns the [record.Batch.NeedsMore] of the round: a merge, a move or a tool run that must wait is
// committed by a later stage.
func (r *round) needsMore() func(string, int, record.Result) bool {
	hasMoves := map[string]bool{}
	for _, s := range r.moves {
		hasMoves[s.TraceId] = true
	}
	return func(traceID string, index int, result record.Result) bool {
		if i := index - len(r.planned.Calls); i >= 0 && i < len(r.executions) {
			return r.startsWaiting(r.executions[i], result)
		}
		return result.Merge != nil || hasMoves[traceID]
	}
}

// inheritUsers gives each item that names no user the user of its span. An item inherits nothing else, because it has
// chosen its own session.
func inheritUsers(t *txn.Txn, calls []*request.Call) error {
	heirs := map[string][]*request.Call{} // by trace
	keysWithUser := map[string]bool{}
	for _, c := range calls {
		isPlaced := c.Amendment || c.SessionID != "" || keysWithUser[c.SessionKey]
		if slices.ContainsFunc(subject.UserKeys(), func(key string) bool { return c.SessionMetadata[key] != "" }) {
			keysWithUser[c.SessionKey] = c.SessionKey != ""
		} else if c.TraceID != "" && !isPlaced {
			heirs[c.TraceID] = append(heirs[c.TraceID], c)
		}
	}
	if len(heirs) == 0 {
		return nil
	}
	return t.Peek(func(snap *txn.Snapshot) error {
		for traceID, calls := range heirs {
			if err := inheritUsersIn(snap, traceID, calls); err != nil {
				return err
			}
		}
		return nil
	})
}

func inheritUsersIn(snap *txn.Snapshot, traceID string, calls []*request.Call) error {
	waiting, err := waitingIn(snap, traceID)
	if err != nil || len(waiting) == 0 {
		return err
	}
	t := newTrace(traceID)
	for _, p := range waiting {
		t.add(p)
	}
	visited := map[string]bool{"": true}
	for _, c := range calls {
		if err := t.loadAncestors(recorded.Trace{View: snap.Graph, ID: traceID}, c.SpanID, visited); err != nil {
			return err
		}
	}
	now := t.treeOf(t.links)
	for _, c := range calls {
		if err := inheritUser(snap, c, now.scopeAround(c.SpanID)); err != nil {
			return err
		}
	}
	return nil
}

// inheritUser gives a call the user of a scope, unless the call's session key differs from the scope's, or has a user
// already.
func inheritUser(snap *txn.Snapshot, c *request.Call, from Scope) error {
	isOtherConversation := c.SessionKey != "" && from.Session != "" && c.SessionKey != from.Session
	if from.NamedUser() == "" || isOtherConversation {
		return nil
	}
	isNamed, err := routing.KeyHasNamedUser(snap, c.SessionKey)
	if err != nil || isNamed {
		return err
	}
	metadata := map[string]string{}
	maps.Copy(metadata, c.SessionMetadata)
	metadata[recorded.UserMetadata] = from.User
	if graph.CheckMetadata("", metadata) == nil {
		c.SessionMetadata = metadata
	}
	return nil
}

package otlp

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// maxRounds bounds how often a request takes in parts that other requests stored meanwhile. Two suffice unless log
// records of one call are being recorded on several nodes at once.
const maxRounds = 8

// Ingest stores a request. When it returns nil, all of it is committed, as nodes or as parts that wait, except what
// r.Rejected counts. After an error a part may be stored, and sending the request again is safe.
//
// It stores its own parts before it reads those of others again, so of two concurrent requests at least one sees both.
func (r *Request) Ingest(store *txn.Txn) error {
	if r.hasUpdates {
		if err := store.RequireLevel(txn.TraceLevel, "Langfuse's ingestion API"); err != nil {
			return err
		}
	}
	var messages []*message.Message
	for _, t := range r.order {
		for _, f := range t.arrived.Fragments {
			for i := range f.Messages {
				messages = append(messages, &f.Messages[i])
			}
		}
	}
	if err := pending.Screen(store, messages, nil); err != nil {
		return err
	}
	for i := 0; i < maxRounds && len(r.order) > 0; i++ {
		if err := store.View(func(snap *txn.Snapshot) error { return r.load(snap, i == 0) }); err != nil {
			return err
		}
		next := &round{Request: r, store: store}
		for _, t := range r.order {
			if t.retry || len(t.changed)+len(t.adopted) > 0 {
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

// KeepWaitingSpans stores the waiting spans of those traces that have gained a file or a call outside OTLP. The spans may
// be all that names its user.
func KeepWaitingSpans(store *txn.Txn, traceIDs ...string) error {
	r := &Request{traces: map[string]*trace{}}
	err := store.View(func(snap *txn.Snapshot) error {
		if snap.System().FeatureLevel < txn.TraceLevel {
			return nil
		}
		for _, id := range traceIDs {
			exists, err := recorded.Trace{View: snap.Graph, ID: id}.Exists()
			if err != nil {
				return err
			}
			if exists {
				r.trace(id)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.Ingest(store)
}

// load takes in what other requests stored of the traces. first is true before the first round.
func (r *Request) load(snap *txn.Snapshot, first bool) error {
	if first {
		r.keepsSpans = snap.System().FeatureLevel >= txn.TraceLevel
		if err := r.warnOfArchivedCalls(snap); err != nil {
			return err
		}
	}
	var ids []string
	for _, t := range r.order {
		t.waiting, t.scopes, t.adopted = nil, nil, nil
		needed, err := r.decideKeeping(snap, t)
		if err != nil {
			return err
		}
		if needed {
			ids = append(ids, t.id)
		}
		if first {
			t.add(parts{Links: t.arrived.Links})
		}
	}
	all, err := pending.Load(snap, ids)
	if err != nil {
		return err
	}
	for _, entry := range all {
		var p parts
		if t := r.traces[entry.TraceID]; t != nil && json.Unmarshal(entry.Data, &p) == nil {
			t.addStored(p, entry)
		}
	}
	for _, t := range r.order {
		if t.keeps {
			if err := t.loadLinks(recorded.Trace{View: snap.Graph, ID: t.id}); err != nil {
				return err
			}
		}
		if first {
			t.begin()
		}
	}
	return nil
}

// warnOfArchivedCalls warns about each trace whose session key or user arrives after its calls were archived.
func (r *Request) warnOfArchivedCalls(snap *txn.Snapshot) error {
	archived := recorded.WithFacts(snap.Graph)
	for _, t := range r.order {
		hasKey := slices.ContainsFunc(t.arrived.Links, func(l *link) bool { return l.Session != "" })
		hasUser := slices.ContainsFunc(t.arrived.Links, func(l *link) bool { return l.User != "" })
		id, err := recorded.UnscopedArchivedSession(snap, archived, t.id, hasKey, hasUser)
		if err != nil {
			return err
		}
		if id != "" {
			text := "a session key or user arrived after a call of its trace, which stays in the archived session " + id
			r.warn(t.arrived.Links[0].Span, &pb.Warning{Reason: recorded.OtherSessionReason, Message: text}, true)
		}
	}
	return nil
}

// separateUsers is [record.SeparateUsers], and warns about the calls that it could not attribute.
func (r *round) separateUsers() error {
	unattributed, err := record.SeparateUsers(r.store, r.amendments, r.shared)
	for _, m := range unattributed {
		text := "the trace has several users and the call names none; it stays with the user of session " + m.SessionID
		r.warn(m.SpanID, &pb.Warning{Reason: recorded.OtherSessionReason, Message: text}, true)
	}
	return err
}

// decideKeeping sets whether the spans of a trace are kept, and reports whether the request needs the parts that wait in it.
// Spans that only wait themselves do not.
func (r *Request) decideKeeping(snap *txn.Snapshot, t *trace) (needed bool, err error) {
	if t.id == "" || !r.keepsSpans {
		return t.id != "", nil
	}
	t.keeps = t.keeps || slices.ContainsFunc(t.spans, func(s *request.Span) bool { return s.Kind != "" })
	if !t.keeps {
		t.keeps, err = recorded.Trace{View: snap.Graph, ID: t.id}.Exists()
	}
	return t.keeps || len(t.own) == 0, err
}

// A round records what is new in some traces, and then updates what waits.
type round struct {
	*Request
	store  *txn.Txn
	traces []*trace
	// The calls are the request's own, those assembled from log records, and amendments. The executions are the request's
	// own, and those that wait.
	own, assembled, amendments []*request.Call
	executions                 []waitingExecution
	// spans are to be kept, and moves are kept spans that have gained a session key.
	spans, moves []*request.Span
	// shared has the traces whose spans may be above several users.
	shared []string
}

func (r *round) add(t *trace) {
	now := newTree(t.links)
	r.traces = append(r.traces, t)
	for _, c := range t.calls {
		r.own = append(r.own, now.place(c))
	}
	r.warnOfDepth(t, now)
	if t.ignoresKey {
		r.warn(legacy.RootID(t.id), &pb.Warning{Reason: recorded.OtherSessionReason, Message: "the trace keeps its first session"}, true)
	}
	assembled, amendments := t.derivedCalls(now)
	r.assembled, r.amendments = append(r.assembled, assembled...), append(r.amendments, amendments...)
	if t.keeps {
		r.spans, r.moves = append(r.spans, t.placeSpans(now)...), append(r.moves, t.moves(now)...)
	}
	if t.keeps && now.users > 1 && t.mayShareSpans(now) {
		r.shared = append(r.shared, t.id)
	}
	for _, e := range t.executions {
		r.executions = append(r.executions, waitingExecution{t.prepare(e, now), nil})
	}
	for _, w := range t.waiting {
		r.executions = append(r.executions, waitingExecution{t.prepare(w.Execution, now), w.pending})
	}
}

// warnOfDepth warns about the request's calls that have too many ancestors, or else about one other such span. When a
// late ancestor has a scope to pass down, loadHeirs has added the first spans beyond its reach.
func (r *round) warnOfDepth(t *trace, now tree) {
	warn := func(spanID string) {
		text := fmt.Sprintf("the session, user and labels come from only the nearest %d ancestors", maxAncestors)
		r.warn(spanID, &pb.Warning{Reason: cutByServer, Message: text}, true)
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

func (r *round) run() error {
	batch := record.Batch{Calls: slices.Concat(r.own, r.assembled, r.amendments), Spans: r.spans}
	for _, w := range r.executions {
		batch.Executions = append(batch.Executions, w.Execution)
	}
	batch.NeedsMore = r.needsMore(len(batch.Calls))
	var results record.Results
	err := r.storeScopes()
	if err == nil {
		updates := slices.DeleteFunc(slices.Clone(r.own), func(c *request.Call) bool { return c.Update == nil || c.Input == nil })
		err = record.RetractInputs(r.store, append(updates, r.assembled...))
	}
	if err == nil && len(batch.Calls)+len(batch.Executions)+len(batch.Spans) > 0 {
		results, err = record.Run(r.store, batch)
	}
	for i := 0; i < len(results.Calls) && err == nil; i++ {
		err = r.retryUpdate(batch.Calls[i], &results.Calls[i])
	}
	if err != nil {
		return err
	}
	for i, result := range results.Calls {
		r.report(batch.Calls[i], result, i < len(r.own))
	}
	unplaced := r.reportSpans(results.Spans)
	merged, err := mergeSessions(r.store, slices.Concat(results.Calls, results.Spans))
	if err == nil {
		err = r.move()
	}
	if err == nil {
		err = r.separateUsers()
	}
	if err == nil {
		err = r.updatePending(results, unplaced)
	}
	for _, t := range r.traces {
		t.before, t.retry = maps.Clone(t.links), merged && len(t.waiting) > 0
		clear(t.changed)
		// A request that could not see these fragments yet may have recorded a shorter input meanwhile.
		for _, f := range t.arrived.Fragments {
			t.changed[f.Span] = true
		}
		t.calls, t.executions, t.spans, t.arrived = nil, nil, nil, parts{}
	}
	return err
}

// needsMore returns the [record.Batch.NeedsMore] of the round: a merge, a move or a tool run that must wait is
// committed after the batch.
func (r *round) needsMore(calls int) func(string, int, record.Result) bool {
	hasMoves := map[string]bool{}
	for _, s := range r.moves {
		hasMoves[s.TraceId] = true
	}
	return func(traceID string, index int, result record.Result) bool {
		if i := index - calls; i >= 0 && i < len(r.executions) {
			return r.startsWaiting(r.executions[i], result)
		}
		return result.Merge != nil || hasMoves[traceID]
	}
}

// startsWaiting reports whether an execution has matched no invocation and does not wait yet.
func (r *round) startsWaiting(e waitingExecution, result record.Result) bool {
	return e.pending == nil && result.Err == nil && result.NodeID == "" && !r.Request.traces[e.TraceID].known[executionID(e.Execution)]
}

// movesAtOnce bounds the spans that one plan reads in order to move them.
const movesAtOnce = 256

// move moves the kept spans that have gained a session key, and merges the sessions that only held them.
func (r *round) move() error {
	for some := range slices.Chunk(r.moves, movesAtOnce) {
		results, err := record.Run(r.store, record.Batch{Spans: some})
		if err != nil {
			return err
		}
		if _, err := mergeSessions(r.store, results.Spans); err != nil {
			return err
		}
	}
	return nil
}

// storeScopes lets the new session keys and users of kept spans wait. They are stored before the spans, which refer to them.
func (r *round) storeScopes() error {
	var add []*pending.Entry
	for _, t := range r.traces {
		var p parts
		for _, l := range t.newScopes() {
			p.Scopes = append(p.Scopes, &link{Span: l.Span, Parent: l.Parent, scope: l.scope, Call: l.Call, Model: l.Model, NoContent: l.NoContent, Failed: l.Failed, End: l.End})
		}
		if t.keeps && p.Scopes != nil {
			add = append(add, p.entry(t.id))
		}
	}
	return r.storePending(add, nil, nil)
}

// reportSpans adds the outcomes of the spans to that of the request, and returns the traces with a span that found no session.
func (r *round) reportSpans(results []record.Result) (unplaced map[string]bool) {
	unplaced = map[string]bool{}
	for i, result := range results {
		s := r.spans[i]
		r.reportParts(s.SpanId, result)
		switch {
		case result.Err != nil && s.Update != nil && r.Rejected == 0:
			r.reject(1, s.SpanId, result.Err)
		case s.OfCall: // the call is counted
		case result.Err != nil && s.Kind != "" && s.Kind != "tool" && r.Request.traces[s.TraceId].own[s.SpanId]:
			r.reject(1, s.SpanId, result.Err)
		case result.Err == nil && result.NodeID == "":
			unplaced[s.TraceId] = true
		}
	}
	return unplaced
}

// report adds the outcome of a call to that of the request. The log records of a refused call do not wait.
func (r *round) report(c *request.Call, result record.Result, own bool) {
	r.reportParts(c.SpanID, result)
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

// reportParts adds the refused parts and the warnings of an item to the outcome of the request.
func (r *round) reportParts(spanID string, result record.Result) {
	for _, refusal := range result.Refused {
		r.reject(0, spanID, fmt.Errorf("a plugin refused %s: %s", refusal.Field, refusal.Reason))
	}
	if result.Err != nil {
		return
	}
	for _, w := range result.Warnings {
		isWhole := w.Reason == recorded.SecondUserReason || w.Reason == recorded.ArchivedReason || w.Reason == recorded.ImportedReason
		r.warn(spanID, w, !isWhole)
	}
}

// mergeSessions merges the sessions that turned out to be one, and reports whether there were any.
func mergeSessions(store *txn.Txn, results []record.Result) (bool, error) {
	var merges []routing.Merge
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
	return len(merges) > 0, record.MergeSessions(store, merges...)
}

// updatePending stores what must wait. It deletes the executions that have found their invocations, the links that are kept
// now, and the marks of incomplete traces. The spans of the unplaced traces are not kept.
func (r *round) updatePending(results record.Results, unplaced map[string]bool) error {
	var add []*pending.Entry
	remove := results.Marks
	var unmatched []*request.Execution
	for i, result := range results.Executions {
		r.reportParts(r.executions[i].SpanID, result)
		switch e := r.executions[i]; {
		case e.pending != nil && (result.Err != nil || result.NodeID != ""):
			remove = append(remove, e.pending)
		case result.Err != nil:
			r.reject(min(len(e.SpanID), 1), e.SpanID, result.Err) // one without a span is a part of a call
		case r.startsWaiting(e, result):
			unmatched = append(unmatched, e.Execution)
		}
	}
	if err := pending.Screen(r.store, nil, unmatched); err != nil {
		return err
	}
	// items counts what is lost if a record cannot wait. A kept span is not, and neither is a call whose link cannot.
	items := map[*pending.Entry]int{}
	for _, e := range unmatched {
		add = append(add, parts{Execution: e}.entry(e.TraceID))
		if !r.keepsSpans {
			items[add[len(add)-1]] = 1
		}
	}
	for _, t := range r.traces {
		p := t.unstored(func(l *link) bool { return r.mustWait(t, l, unplaced[t.id]) })
		var texts []*string
		for _, l := range p.Links {
			texts = append(texts, &l.Name, &l.Error)
		}
		if err := pending.ScreenTexts(r.store, texts); err != nil {
			return err
		}
		if len(p.Links)+len(p.Fragments) > 0 {
			add = append(add, p.entry(t.id))
			items[add[len(add)-1]] = len(p.Fragments)
		}
		if unplaced[t.id] {
			t.keeps = false // every AI span was refused
		} else {
			remove = append(remove, t.adopted...)
		}
	}
	return r.storePending(add, remove, items)
}

// mustWait reports whether the link of one of the request's spans must wait.
func (r *round) mustWait(t *trace, l *link, unplaced bool) bool {
	if !r.keepsSpans {
		return !l.transient
	}
	return l.Kind == "" && (!t.keeps || unplaced)
}

// storePending is [pending.Update]. For a record that cannot wait, it rejects as many items as that has.
func (r *round) storePending(add, remove []*pending.Entry, items map[*pending.Entry]int) error {
	if err := pending.Update(r.store, add, remove); err != nil {
		return err
	}
	for _, entry := range add {
		if entry.Err != nil {
			r.reject(items[entry], "", fmt.Errorf("a part of trace %s cannot wait for the rest: %w", entry.TraceID, entry.Err))
		}
	}
	return nil
}

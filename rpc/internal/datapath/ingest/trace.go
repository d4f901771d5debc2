package ingest

// This file holds what a request knows of one trace. The package uses these terms:
//
//   - A link is a span without its content: its id, its parent, its outcome and the scope that it states.
//   - A fragment is the log record of one message of a call. The call is assembled from the fragments of its span.
//   - A scope is the session key, user, agent and labels that a span passes on to the spans and calls below it.
//   - A span is kept once it is a node in a session. No span of a trace is kept until the trace has an AI span or a call.
//   - A waiting part is a link, scope, fragment or execution (a tool run) in a hidden node, stored for later requests.
//   - To balance a model span is to compare its tokens with those of the calls below it, so that each counts once.

import (
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
)

// A trace is one request's view of a trace: the request's own parts, and the waiting ones.
type trace struct {
	id string

	// The request's own parts. endRound clears all of them except own.
	calls      []*request.Call
	executions []*request.Execution
	arrived    parts           // its links and fragments
	own        map[string]bool // the ids of its spans

	// Links and fragments, by span id.
	links     map[string]*Link // of the request's spans, the waiting spans, and the kept spans that are loaded
	fragments map[string][]*Fragment
	before    map[string]*Link // the links whose effect on the graph is already committed
	changed   map[string]bool  // the spans with a link or a fragment whose effect is not committed yet

	// Scopes.
	scopes        []*Link // the waiting links that hold the session keys and users of kept spans
	ignoresKey    bool    // the request gives a Langfuse trace a second session key
	warnedOfDepth bool    // the reply already reports a span with too many ancestors

	// Kept spans.
	keeps   bool             // the trace's spans are kept
	spans   []*request.Span  // the spans to keep: those of the request, and those made from waiting links
	adopted []*pending.Entry // the entries of those waiting links, which are deleted once the spans are kept
	answers []*request.Call  // the amendments that give calls the output of their parent spans

	// Waiting parts.
	stored  map[string]bool    // the ids of the waiting links and fragments
	known   map[string]bool    // the ids of all fragments and of the waiting executions, to detect repeats
	waiting []waitingExecution // the executions that wait for their tool calls
	retry   bool               // a waiting execution is new, or may match now

	// Balance.
	outerCalls []string // the ids of the model spans to balance, innermost first
}

type waitingExecution struct {
	*request.Execution
	pending *pending.Entry
}

// executionID identifies an execution in its trace. One that is taken from a call's input has no span.
func executionID(e *request.Execution) string { return cmp.Or(e.SpanID, "call "+e.ToolCallID) }

func newTrace(id string) *trace {
	return &trace{
		id: id, links: map[string]*Link{}, fragments: map[string][]*Fragment{},
		own: map[string]bool{}, known: map[string]bool{}, stored: map[string]bool{}, changed: map[string]bool{},
	}
}

func (t *trace) addLink(l *Link) {
	if t.links[l.Span] == nil {
		t.links[l.Span] = l
		t.changed[l.Span] = true
	} else if l.Span == rootID(t.id) {
		t.mergeRoot(l)
	}
}

// add adds links and fragments, and marks the spans of those that are new.
func (t *trace) add(p parts) {
	for _, l := range slices.Concat(p.Links, p.Scopes) {
		t.addLink(l)
	}
	for _, f := range p.Fragments {
		if !t.known[f.ID] {
			t.known[f.ID] = true
			t.changed[f.Span] = true
			t.fragments[f.Span] = append(t.fragments[f.Span], f)
		}
	}
}

// addStored adds the waiting parts.
func (t *trace) addStored(p parts, from *pending.Entry) {
	t.add(p)
	t.scopes = append(t.scopes, p.Scopes...)
	for _, l := range p.Links {
		t.stored[l.Span] = true
		if l.Call { // release 0.2.0 stored no kind
			l.Kind = "llm"
		}
		if t.keeps {
			t.spans = append(t.spans, l.Bare(t.id))
		}
	}
	if t.keeps && len(p.Links) > 0 {
		t.adopted = append(t.adopted, from)
	}
	for _, f := range p.Fragments {
		t.stored[f.ID] = true
	}
	if e := p.Execution; e != nil {
		t.retry = t.retry || !t.known[executionID(e)]
		t.known[executionID(e)] = true
		t.waiting = append(t.waiting, waitingExecution{e, from})
	}
}

// begin adds the request's own parts, after the waiting parts, whose effect other requests record. The request's own
// parts count as new even if they are stored, because an earlier attempt may have failed halfway.
func (t *trace) begin() {
	t.before = maps.Clone(t.links)
	t.retry = true
	clear(t.changed)
	t.add(t.arrived)
	for _, l := range t.arrived.Links {
		delete(t.before, l.Span)
		t.changed[l.Span] = true
	}
	for _, f := range t.arrived.Fragments {
		t.changed[f.Span] = true
	}
}

// derivedCalls returns the calls that new fragments make, and amendments to earlier calls whose scope has changed.
func (t *trace) derivedCalls(now tree) (assembled, amendments []*request.Call) {
	reported := map[string]bool{}
	for _, c := range t.calls {
		reported[c.SpanID] = true
	}
	for _, id := range slices.Sorted(maps.Keys(t.fragments)) {
		if l := cmp.Or(t.links[id], &Link{}); t.changed[id] {
			if c := assemble(t.fragments[id], l.endedEarly()); c != nil {
				c.TraceID = t.id
				c.Model = l.Model
				assembled = append(assembled, now.place(c))
			}
		}
	}
	before := newTree(t.before) // without a guess, which may not have been applied
	for _, id := range slices.Sorted(maps.Keys(t.links)) {
		l := t.links[id]
		if !l.Call || reported[id] || now.scopeOf(id).Equal(before.scopeOf(id)) {
			continue
		}
		c := now.place(&request.Call{Amendment: true, TraceID: t.id, SpanID: id, End: l.End})
		if before.scopeOf(id).Session == "" && c.SessionKey != "" && now.sessions > 1 {
			c.ProvisionalKey = t.firstKey()
		}
		amendments = append(amendments, c)
	}
	for _, c := range t.answers {
		amendments = append(amendments, now.place(c))
	}
	return assembled, amendments
}

// prepare completes an execution from its trace. If content is not captured, no call will ever name the tool, so the
// execution does not wait for one.
func (t *trace) prepare(e *request.Execution, now tree) *request.Execution {
	e.SessionKey = cmp.Or(e.SessionKey, now.scopeOf(e.SpanID).Session)
	if now.users > 1 {
		e.User = now.scopeOf(e.SpanID).NamedUser()
	}
	if e.Arguments == "" && e.Result == nil && len(t.fragments) == 0 {
		for _, l := range t.links {
			e.Create = e.Create || l.NoContent && !l.End.After(e.Start)
		}
	}
	return e
}

// mayBeProvisional reports whether a waiting execution can be stored before its call arrives.
func mayBeProvisional(e *request.Execution) bool {
	return e.SpanID != "" && e.Name != "" && e.Requested.IsZero()
}

// unstored returns the request's parts that must wait and are not stored yet: its fragments, and the links that mustWait
// accepts.
func (t *trace) unstored(mustWait func(*Link) bool) (p parts) {
	for _, l := range t.arrived.Links {
		if mustWait(l) && !t.stored[l.Span] {
			p.Links = append(p.Links, l)
		}
	}
	for _, f := range t.arrived.Fragments {
		if !t.stored[f.ID] {
			p.Fragments = append(p.Fragments, f)
		}
	}
	return p
}

// mergeRoot completes the link of a Langfuse trace with what another update said. The first session key that was
// stored stays, because two keyed sessions never merge.
func (t *trace) mergeRoot(other *Link) {
	known := t.links[other.Span]
	merged := *known
	merged.Scope = known.Or(other.Scope)
	merged.Session = cmp.Or(other.Session, known.Session)
	if t.own[other.Span] && known.Session != "" && known.Session != merged.Session {
		t.ignoresKey = true
	}
	if !merged.Equal(known.Scope) {
		t.links[other.Span] = &merged
		t.changed[other.Span] = true
	}
}

// endRound forgets the parts whose effect is recorded. hasMerged is true if the round merged any sessions.
func (t *trace) endRound(hasMerged bool) {
	t.before = maps.Clone(t.links)
	t.retry = hasMerged && len(t.waiting) > 0
	clear(t.changed)
	// A request that could not see these fragments yet may have recorded a shorter input meanwhile.
	for _, f := range t.arrived.Fragments {
		t.changed[f.Span] = true
	}
	t.calls = nil
	t.executions = nil
	t.spans = nil
	t.arrived = parts{}
}

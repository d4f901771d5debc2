package otlp

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/txn"
)

// maxAncestors bounds the walk from a span to its root, which may be a cycle.
const maxAncestors = 256

// A scope is what a call inherits from the nearest span above it that has it.
type scope struct {
	Session string `json:"session,omitempty"`
	User    string `json:"user,omitempty"`
	Agent   string `json:"agent,omitempty"`
}

func (s scope) or(other scope) scope {
	return scope{cmp.Or(s.Session, other.Session), cmp.Or(s.User, other.User), cmp.Or(s.Agent, other.Agent)}
}

// apply gives a call what it lacks.
func (s scope) apply(c *record.Call) {
	c.SessionKey, c.Agent = cmp.Or(c.SessionKey, s.Session), cmp.Or(c.Agent, s.Agent)
	if s.User != "" && c.SessionMetadata == nil {
		c.SessionMetadata = map[string]string{record.UserMetadata: s.User}
	}
}

// A link is what is kept of a span. Its JSON is stored while it waits.
type link struct {
	Span   string `json:"span"`
	Parent string `json:"parent,omitempty"`
	scope
	// The rest is set for a model span.
	Call      bool      `json:"call,omitempty"`
	Model     string    `json:"model,omitempty"`
	Failed    bool      `json:"failed,omitempty"`
	NoContent bool      `json:"no_content,omitempty"`
	End       time.Time `json:"end,omitzero"`
	// transient: no other part needs the link, so it is not stored.
	transient bool
}

// parts is the stored form of what waits: the links and fragments of one request, or one execution.
type parts struct {
	Links     []*link           `json:"links,omitempty"`
	Fragments []*fragment       `json:"fragments,omitempty"`
	Execution *record.Execution `json:"execution,omitempty"`
}

// date returns the time of the oldest fragment, or the zero time.
func (p parts) date() (oldest time.Time) {
	for _, f := range p.Fragments {
		if oldest.IsZero() || f.Time.Before(oldest) {
			oldest = f.Time
		}
	}
	return oldest
}

// TracesOfSubject returns the traces with a waiting span that would give its session a metadata entry.
func TracesOfSubject(st *txn.Snapshot, key, value string) (traceIDs []string, err error) {
	if value == "" || key != record.UserMetadata && key != record.SessionKeyMetadata {
		return nil, nil
	}
	names := func(l *link) bool {
		return key == record.UserMetadata && l.User == value || key == record.SessionKeyMetadata && l.Session == value
	}
	err = record.EachPending(st, func(pending *record.Pending) {
		var p parts
		if json.Unmarshal(pending.Data, &p) == nil && slices.ContainsFunc(p.Links, names) {
			traceIDs = append(traceIDs, pending.TraceID)
		}
	})
	return traceIDs, err
}

// A tree is the known spans of a trace.
type tree struct {
	links map[string]*link
	// sessions counts the distinct session keys, and only is the key if there is just one.
	sessions int
	only     string
}

func newTree(links map[string]*link) tree {
	keys := map[string]bool{}
	t := tree{links: links}
	for _, l := range links {
		if l.Session != "" {
			keys[l.Session], t.only = true, l.Session
		}
	}
	t.sessions = len(keys)
	if t.sessions > 1 {
		t.only = ""
	}
	return t
}

// scopeOf returns the scope of a span. A span that has no session up to its root takes that of the trace, if it has one.
func (t tree) scopeOf(spanID string) (s scope) {
	for range maxAncestors {
		l := t.links[spanID]
		if l == nil {
			break
		}
		s, spanID = s.or(l.scope), l.Parent
		if spanID == "" {
			return s.or(scope{Session: t.only})
		}
	}
	return s
}

// place gives a call its scope. A trace may hold several conversations, so once it has a key, sharing the trace is no
// longer evidence that a call without one belongs to that session.
func (t tree) place(c *record.Call) *record.Call {
	t.scopeOf(c.SpanID).apply(c)
	c.IgnoreTrace = t.sessions > 1 || t.sessions == 1 && c.SessionKey == ""
	return c
}

// A trace is what one request knows of a trace: its own parts, and those that wait.
type trace struct {
	id string
	// calls, executions and arrived are those of the request, until the first round has handled them.
	calls      []*record.Call
	executions []*record.Execution
	arrived    parts

	links     map[string]*link
	fragments map[string][]*fragment
	// known has the ids of the fragments, and of the executions that waited. stored has the ids of the links
	// and fragments that wait.
	known, stored map[string]bool
	// before has the links whose effect is recorded. changed has the spans with a link or a fragment whose effect is not.
	before  map[string]*link
	changed map[string]bool
	waiting []waitingExecution
	// retry: a waiting execution is new, or may match now.
	retry bool
}

type waitingExecution struct {
	*record.Execution
	pending *record.Pending
}

// executionID identifies an execution in its trace. One that is taken from a call's input has no span.
func executionID(e *record.Execution) string { return cmp.Or(e.SpanID, "call "+e.ToolCallID) }

func newTrace(id string) *trace {
	return &trace{
		id: id, links: map[string]*link{}, fragments: map[string][]*fragment{},
		known: map[string]bool{}, stored: map[string]bool{}, changed: map[string]bool{},
	}
}

// add takes in links and fragments, and marks the spans of those that are new.
func (t *trace) add(p parts) {
	for _, l := range p.Links {
		if t.links[l.Span] == nil {
			t.links[l.Span], t.changed[l.Span] = l, true
		}
	}
	for _, f := range p.Fragments {
		if !t.known[f.ID] {
			t.known[f.ID], t.changed[f.Span] = true, true
			t.fragments[f.Span] = append(t.fragments[f.Span], f)
		}
	}
}

// addStored takes in what waits.
func (t *trace) addStored(p parts, from *record.Pending) {
	t.add(p)
	for _, l := range p.Links {
		t.stored[l.Span] = true
	}
	for _, f := range p.Fragments {
		t.stored[f.ID] = true
	}
	if e := p.Execution; e != nil {
		t.retry, t.known[executionID(e)] = t.retry || !t.known[executionID(e)], true
		t.waiting = append(t.waiting, waitingExecution{e, from})
	}
}

// begin takes in the request's own parts, after those that waited. Other requests answer for the effect of those. Its
// own count as new even if they are stored, because an earlier attempt may have failed halfway.
func (t *trace) begin() {
	t.before, t.retry = maps.Clone(t.links), true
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
func (t *trace) derivedCalls(now tree) (assembled, amendments []*record.Call) {
	reported := map[string]bool{}
	for _, c := range t.calls {
		reported[c.SpanID] = true
	}
	for _, id := range slices.Sorted(maps.Keys(t.fragments)) {
		if l := cmp.Or(t.links[id], &link{}); t.changed[id] {
			if c := assemble(t.fragments[id], l.Failed); c != nil {
				c.TraceID, c.Model = t.id, l.Model
				assembled = append(assembled, now.place(c))
			}
		}
	}
	before := newTree(t.before)
	for _, id := range slices.Sorted(maps.Keys(t.links)) {
		if l := t.links[id]; l.Call && !reported[id] && now.scopeOf(id) != before.scopeOf(id) {
			amendments = append(amendments, now.place(&record.Call{Amendment: true, TraceID: t.id, SpanID: id, End: l.End}))
		}
	}
	return assembled, amendments
}

// prepare completes an execution with what the trace says. If content is not captured, no call will ever name the tool,
// so the execution does not wait for one.
func (t *trace) prepare(e *record.Execution, now tree) *record.Execution {
	e.SessionKey = cmp.Or(e.SessionKey, now.scopeOf(e.SpanID).Session)
	if e.Arguments == "" && e.Result == nil && len(t.fragments) == 0 {
		for _, l := range t.links {
			e.Create = e.Create || l.NoContent && !l.End.After(e.Start)
		}
	}
	return e
}

// unstored returns the request's links and fragments that must wait and do not yet, and the session keys among them.
func (t *trace) unstored() (p parts, keys []string) {
	for _, l := range t.arrived.Links {
		if !l.transient && !t.stored[l.Span] {
			p.Links = append(p.Links, l)
			if l.Session != "" && len(keys) < graph.MaxLookupKeys && !slices.Contains(keys, l.Session) {
				keys = append(keys, l.Session)
			}
		}
	}
	for _, f := range t.arrived.Fragments {
		if !t.stored[f.ID] {
			p.Fragments = append(p.Fragments, f)
		}
	}
	return p, keys
}

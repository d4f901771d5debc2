package otlp

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// maxAncestors bounds the walk from a span to its root, which may be a cycle.
const maxAncestors = 256

// A scope is what a call inherits from the nearest span above it that has it, or from one that outranks that.
type scope struct {
	Session string `json:"session,omitempty"`
	User    string `json:"user,omitempty"`
	Agent   string `json:"agent,omitempty"`
	// The tags are those of all the spans above.
	Labels      recorded.Labels `json:"labels,omitzero"`
	SessionRank rank            `json:"session_rank,omitempty"`
	UserRank    rank            `json:"user_rank,omitempty"`
}

func (s scope) or(other scope) scope {
	if other.Session != "" && (s.Session == "" || other.SessionRank < s.SessionRank) {
		s.Session, s.SessionRank = other.Session, other.SessionRank
	}
	if other.User != "" && (s.User == "" || other.UserRank < s.UserRank) {
		s.User, s.UserRank = other.User, other.UserRank
	}
	s.Agent = cmp.Or(s.Agent, other.Agent)
	s.Labels = s.Labels.Or(other.Labels)
	return s
}

func (s scope) equal(other scope) bool {
	return s.Session == other.Session && s.User == other.User && s.Agent == other.Agent && s.Labels.Equal(other.Labels)
}

// without returns the part of a scope that passes a span with its own.
func (s scope) without(own scope) scope {
	unless := func(value, own string) string {
		if own != "" {
			return ""
		}
		return value
	}
	tags := slices.DeleteFunc(slices.Clone(s.Labels.Tags), func(tag string) bool { return slices.Contains(own.Labels.Tags, tag) })
	if own.SessionRank <= s.SessionRank {
		s.Session = unless(s.Session, own.Session)
	}
	if own.UserRank <= s.UserRank {
		s.User = unless(s.User, own.User)
	}
	s.Agent = unless(s.Agent, own.Agent)
	s.Labels = recorded.Labels{
		Environment: unless(s.Labels.Environment, own.Labels.Environment), Release: unless(s.Labels.Release, own.Labels.Release), Tags: tags,
	}
	return s
}

// apply gives a call what it lacks.
func (s scope) apply(c *request.Call) {
	c.SessionKey, c.Agent = cmp.Or(c.SessionKey, s.Session), cmp.Or(c.Agent, s.Agent)
	c.Labels = c.Labels.Or(s.Labels)
	if s.User != "" && c.SessionMetadata == nil {
		c.SessionMetadata = map[string]string{recorded.UserMetadata: s.User}
	}
}

// A link is a span without its content. Its JSON is stored while it waits.
type link struct {
	Span   string `json:"span"`
	Parent string `json:"parent,omitempty"`
	scope
	Name   string    `json:"name,omitempty"`
	Kind   string    `json:"kind,omitempty"`
	Start  time.Time `json:"start,omitzero"`
	End    time.Time `json:"end,omitzero"`
	Failed bool      `json:"failed,omitempty"`
	Error  string    `json:"error,omitempty"`
	// The rest is set for a model span.
	Call      bool   `json:"call,omitempty"`
	Model     string `json:"model,omitempty"`
	NoContent bool   `json:"no_content,omitempty"`
	// transient: no other part needs the link to find its scope.
	transient bool
	// unanswered: the span has the input of a call that succeeded, but not its output.
	unanswered bool
	// mayHaveFailed: the call is unanswered, and nothing shows that the provider replied.
	mayHaveFailed bool
	// source is the span if it is of this request and may have the answer of a call below it.
	source *span
}

// parts is the stored form of what waits: the links, the scopes or the fragments of one request, or one execution.
type parts struct {
	// Links are spans that are not kept, because their trace has no AI span yet or the cluster is at feature level 2.
	Links []*link `json:"links,omitempty"`
	// Scopes are the links of the kept spans that first had a session key or a user.
	Scopes    []*link            `json:"scopes,omitempty"`
	Fragments []*fragment        `json:"fragments,omitempty"`
	Execution *request.Execution `json:"execution,omitempty"`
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
	if value == "" || key != recorded.UserMetadata && key != recorded.SessionKeyMetadata {
		return nil, nil
	}
	names := func(l *link) bool {
		return key == recorded.UserMetadata && l.User == value || key == recorded.SessionKeyMetadata && l.Session == value
	}
	err = pending.Each(st, func(entry *pending.Entry) {
		var p parts
		if json.Unmarshal(entry.Data, &p) == nil && slices.ContainsFunc(append(p.Links, p.Scopes...), names) {
			traceIDs = append(traceIDs, entry.TraceID)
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
	// users counts the distinct users if spans name several, and userOfOnly is the user of the spans with the only key.
	users      int
	userOfOnly string
	// root is the scope of a Langfuse trace, which also holds below a span that is missing.
	root scope
}

func newTree(links map[string]*link) tree {
	keys, users := map[string]bool{}, map[string]bool{}
	t := tree{links: links}
	for _, l := range links {
		if l.Parent == "" && strings.HasPrefix(l.Span, legacy.RootID("")) {
			t.root = l.scope
		}
		if l.Session != "" {
			keys[l.Session], t.only = true, l.Session
		}
		if l.User != "" {
			users[l.User] = true
		}
	}
	t.sessions = len(keys)
	if len(users) > 1 {
		t.countUsers()
	}
	if t.sessions > 1 {
		t.only = ""
	}
	return t
}

// countUsers sets users and userOfOnly. A user whom an ancestor outranks does not count.
func (t *tree) countUsers() {
	users := map[string]bool{}
	for id, l := range t.links {
		if l.User != "" {
			users[t.scopeOf(id).User] = true
		}
		if l.Session != "" && t.sessions == 1 {
			t.userOfOnly = max(t.userOfOnly, t.scopeOf(id).User)
		}
	}
	t.users = len(users)
}

// scopeOf returns the scope of a span. A span that has no session up to its root takes that of the trace, if it has one.
// It never takes the session of another user.
func (t tree) scopeOf(spanID string) (s scope) {
	for range maxAncestors {
		l := t.links[spanID]
		if l == nil {
			break
		}
		above := l.scope
		if s.User != "" && above.User != "" && s.User != above.User && above.UserRank >= s.UserRank {
			above.Session = ""
		}
		s = s.or(above)
		spanID = l.Parent
		if spanID == "" && t.users > 1 && s.User != t.userOfOnly {
			return s
		}
		if spanID == "" {
			s.Session = cmp.Or(s.Session, t.only)
			return s
		}
	}
	return s.or(t.root)
}

// isTooDeep reports whether scopeOf leaves out some ancestors of a span.
func (t tree) isTooDeep(spanID string) bool {
	for range maxAncestors {
		l := t.links[spanID]
		if l == nil {
			return false
		}
		spanID = l.Parent
	}
	return spanID != ""
}

// place gives a call its scope. A trace may hold several conversations, so once it has a key, sharing the trace is no
// longer evidence that a call without one belongs to that session.
func (t tree) place(c *request.Call) *request.Call {
	if own := t.links[c.SpanID]; own != nil { // an ancestor may outrank what the span says
		if c.SessionKey == own.Session {
			c.SessionKey = ""
		}
		if own.User != "" && c.SessionMetadata[recorded.UserMetadata] == own.User {
			c.SessionMetadata = nil
		}
	}
	t.scopeOf(c.SpanID).apply(c)
	c.IgnoreTrace = t.sessions > 1 || t.sessions == 1 && c.SessionKey == ""
	c.SeveralUsers = t.users > 1
	return c
}

// A trace is what one request knows of a trace: its own parts, and those that wait.
type trace struct {
	id string
	// calls, executions and arrived are those of the request, until the first round has handled them.
	calls      []*request.Call
	executions []*request.Execution
	arrived    parts
	// own has the ids of the request's spans. spans are those that are not kept yet, with the links that waited for an AI span.
	own   map[string]bool
	spans []*request.Span
	// keeps is true once the trace has an AI span or a call, from feature level 3 on. adopted held the links among spans.
	keeps   bool
	adopted []*pending.Entry
	// scopes has the scopes that wait.
	scopes []*link
	// answers are the amendments that give calls the output of their parents.
	answers []*request.Call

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
	// ignoresKey: the request gives a Langfuse trace a second session key.
	ignoresKey bool
	// warnedOfDepth: the reply already reports a span with too many ancestors.
	warnedOfDepth bool
}

type waitingExecution struct {
	*request.Execution
	pending *pending.Entry
}

// executionID identifies an execution in its trace. One that is taken from a call's input has no span.
func executionID(e *request.Execution) string { return cmp.Or(e.SpanID, "call "+e.ToolCallID) }

func newTrace(id string) *trace {
	return &trace{
		id: id, links: map[string]*link{}, fragments: map[string][]*fragment{},
		own: map[string]bool{}, known: map[string]bool{}, stored: map[string]bool{}, changed: map[string]bool{},
	}
}

func (t *trace) addLink(l *link) {
	if t.links[l.Span] == nil {
		t.links[l.Span], t.changed[l.Span] = l, true
	} else if l.Span == legacy.RootID(t.id) {
		t.mergeRoot(l)
	}
}

// add takes in links and fragments, and marks the spans of those that are new.
func (t *trace) add(p parts) {
	for _, l := range slices.Concat(p.Links, p.Scopes) {
		t.addLink(l)
	}
	for _, f := range p.Fragments {
		if !t.known[f.ID] {
			t.known[f.ID], t.changed[f.Span] = true, true
			t.fragments[f.Span] = append(t.fragments[f.Span], f)
		}
	}
}

// addStored takes in what waits.
func (t *trace) addStored(p parts, from *pending.Entry) {
	t.add(p)
	t.scopes = append(t.scopes, p.Scopes...)
	for _, l := range p.Links {
		t.stored[l.Span] = true
		if l.Call { // release 0.2.0 stored no kind
			l.Kind = "llm"
		}
		if t.keeps {
			t.spans = append(t.spans, l.bare(t.id))
		}
	}
	if t.keeps && len(p.Links) > 0 {
		t.adopted = append(t.adopted, from)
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
func (t *trace) derivedCalls(now tree) (assembled, amendments []*request.Call) {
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
		if l := t.links[id]; l.Call && !reported[id] && !now.scopeOf(id).equal(before.scopeOf(id)) {
			amendments = append(amendments, now.place(&request.Call{Amendment: true, TraceID: t.id, SpanID: id, End: l.End}))
		}
	}
	for _, c := range t.answers {
		amendments = append(amendments, now.place(c))
	}
	return assembled, amendments
}

// prepare completes an execution with what the trace says. If content is not captured, no call will ever name the tool,
// so the execution does not wait for one.
func (t *trace) prepare(e *request.Execution, now tree) *request.Execution {
	e.SessionKey = cmp.Or(e.SessionKey, now.scopeOf(e.SpanID).Session)
	if now.users > 1 {
		e.User = now.scopeOf(e.SpanID).User
	}
	if e.Arguments == "" && e.Result == nil && len(t.fragments) == 0 {
		for _, l := range t.links {
			e.Create = e.Create || l.NoContent && !l.End.After(e.Start)
		}
	}
	return e
}

// unstored returns the request's fragments that must wait and do not yet, and those of its links that mustWait accepts.
func (t *trace) unstored(mustWait func(*link) bool) (p parts) {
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

// entry returns the record in which parts of a trace wait.
func (p parts) entry(traceID string) *pending.Entry {
	data, _ := json.Marshal(p) // it holds only strings, numbers and times in range
	entry := &pending.Entry{TraceID: traceID, Data: data, Date: p.date()}
	if p.Execution != nil {
		entry.SessionKeys = []string{p.Execution.SessionKey}
	}
	for _, l := range slices.Concat(p.Links, p.Scopes) {
		entry.Scope = entry.Scope || l.Session+l.User != ""
		if l.Session != "" && len(entry.SessionKeys) < graph.MaxLookupKeys && !slices.Contains(entry.SessionKeys, l.Session) {
			entry.SessionKeys = append(entry.SessionKeys, l.Session)
		}
	}
	return entry
}

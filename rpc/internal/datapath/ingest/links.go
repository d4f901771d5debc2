package ingest

// This file reads the links of kept spans. A request reads only those that its own parts can affect, so the cost of a span
// does not depend on the length of its trace.

import (
	"iter"
	"maps"
	"math/bits"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxCallsWithoutContent bounds the model spans that are read to decide whether a tool run waits for its call.
const maxCallsWithoutContent = 16

// loadLinks adds the kept spans that the request's parts inherit from, and those that inherit from its spans.
func (t *trace) loadLinks(kept recorded.Trace, read AnswerReader) error {
	visited := map[string]bool{"": true}
	for _, id := range t.affectedSpans() {
		if err := t.loadAncestors(kept, id, visited); err != nil {
			return err
		}
	}
	now := t.treeOf(t.links)
	for id := range t.own {
		stated, _ := now.statedScope(id)
		if err := t.loadDescendants(kept, id, stated, maxAncestors); err != nil {
			return err
		}
	}
	// The first key of a trace reaches every span whose ancestors have none. This walk starts one level above the roots.
	if t.bringsScope() && now.guess.session == "" { // otherwise loadAcrossGaps adds them
		if err := t.loadDescendants(kept, "", Scope{Session: now.only}, maxAncestors+1); err != nil {
			return err
		}
	}
	// The session and the user of a Langfuse trace also reach the observations whose parent is missing.
	if slices.ContainsFunc(t.newScopes(), func(l *Link) bool { return l.Span == rootID(t.id) }) {
		if err := t.addKept(kept.Spans(""), -1, nil); err != nil {
			return err
		}
	}
	if err := t.loadAcrossGaps(kept, now); err != nil {
		return err
	}
	if err := t.findAnswers(kept, read); err != nil {
		return err
	}
	if len(t.waiting) > 0 { // the root ends their wait, even across a gap
		if err := t.addKept(kept.Below(""), 1, nil); err != nil {
			return err
		}
	}
	if !t.hasBareExecution() {
		return nil
	}
	return t.addKept(kept.CallsWithoutContent(), maxCallsWithoutContent, nil)
}

// affectedSpans returns the spans whose scope the next round may need.
func (t *trace) affectedSpans() []string {
	ids := slices.Collect(maps.Keys(t.own))
	for _, c := range t.calls {
		ids = append(ids, c.SpanID)
	}
	for _, f := range t.arrived.Fragments {
		ids = append(ids, f.Span)
	}
	for _, w := range t.waiting {
		ids = append(ids, w.SpanID)
	}
	for id := range t.fragments {
		if t.changed[id] {
			ids = append(ids, id)
		}
	}
	return ids
}

func (t *trace) hasBareExecution() bool {
	bare := func(e *request.Execution) bool { return e.Arguments == "" && e.Result == nil }
	return slices.ContainsFunc(t.executions, bare) || slices.ContainsFunc(t.waiting, func(w waitingExecution) bool { return bare(w.Execution) })
}

func (t *trace) loadAncestors(kept recorded.Trace, id string, visited map[string]bool) error {
	for depth := 0; depth < maxAncestors && !visited[id]; depth++ {
		visited[id] = true
		if t.links[id] == nil || id == rootID(t.id) {
			n, err := kept.Span(id)
			if err != nil || n == nil {
				return err
			}
			t.addLink(t.linkOf(stored.Span(n)))
		}
		id = t.links[id].Parent
	}
	return nil
}

// loadDescendants adds the kept spans below a span. It stops descending where no part of the inherited scope is left.
func (t *trace) loadDescendants(kept recorded.Trace, id string, inherited Scope, depth int) error {
	if inherited.Equal(Scope{}) || depth == 0 {
		return nil
	}
	var children []*Link
	if err := t.addKept(kept.Below(id), -1, func(l *Link) { children = append(children, l) }); err != nil {
		return err
	}
	for _, l := range children {
		if t.own[l.Span] && id != "" { // the walk starts there too
			continue
		}
		if err := t.loadDescendants(kept, l.Span, inherited.without(l.Scope), depth-1); err != nil {
			return err
		}
	}
	return nil
}

// addKept adds the links of up to most spans, or of all spans if most is negative. visit may be nil.
func (t *trace) addKept(spans iter.Seq2[stored.Node, error], most int, visit func(*Link)) error {
	for n, err := range spans {
		if err != nil || most == 0 {
			return err
		}
		most--
		if s := stored.Span(n.Node); s != nil {
			t.addLink(t.linkOf(s))
			if !t.own[s.SpanId] { // its link may be that of a waiting scope, which has no warnings
				t.links[s.SpanId].SetOutcome(s.Warnings)
			}
			if visit != nil {
				visit(t.links[s.SpanId])
			}
		}
	}
	return nil
}

// linkOf returns the link of a kept span. Its session key and its user are known for as long as they wait.
func (t *trace) linkOf(s *pb.StoredSpan) *Link {
	l := &Link{Span: s.SpanId, Parent: s.ParentSpanId, Call: s.Kind == "llm", Model: s.Model, Failed: s.Failed, NoContent: s.NoContent}
	l.Outcome = s.Outcome
	l.Agent = s.Agent
	l.Labels = recorded.LabelsOf(s.Labels)
	l.SetOutcome(s.Warnings)
	if s.EndTime != nil {
		l.End = s.EndTime.AsTime()
	}
	if first := t.links[s.ScopeSpanId]; first != nil {
		l.Session = first.Session
		l.User = first.User
		l.SessionRank = first.SessionRank
		l.UserRank = first.UserRank
		l.Private = first.Private
	}
	return l
}

// A scopeKey is the part of a scope that waits, because a kept span does not store it.
type scopeKey struct {
	session, user string
	private       bool
}

func (s Scope) key() scopeKey { return scopeKey{s.Session, s.User, s.Private} }

// scopeSpans maps each scope with a session key or a user to the first span that has it. Waiting spans come before the
// spans that are about to be kept.
func (t *trace) scopeSpans() map[scopeKey]*Link {
	first := map[scopeKey]*Link{}
	links := slices.Clone(t.scopes)
	for _, s := range t.spans {
		links = append(links, t.links[s.SpanId])
	}
	for _, l := range links {
		if l != nil && l.Session+l.User != "" && first[l.key()] == nil {
			first[l.key()] = l
		}
	}
	return first
}

// newScopes returns the links of the spans to be kept whose session key and user must wait, and are not waiting yet.
func (t *trace) newScopes() (links []*Link) {
	for _, l := range t.scopeSpans() {
		if !l.Transient && !slices.Contains(t.scopes, l) {
			links = append(links, l)
		}
	}
	slices.SortFunc(links, func(a, b *Link) int { return strings.Compare(a.Span, b.Span) })
	return links
}

// placeSpans returns the spans to be kept, each with its scope. AI spans come first, because they give the trace its session.
func (t *trace) placeSpans(now tree) []*request.Span {
	first := t.scopeSpans()
	for _, s := range t.spans {
		own := t.links[s.SpanId]
		inherited := now.scopeOf(s.SpanId)
		// A span that has only an account must be able to follow its call to the session of a named user.
		if l := first[own.key()]; l != nil && own.Session+own.NamedUser() != "" {
			s.ScopeSpanId = l.Span
		}
		s.SessionKey = inherited.Session
		s.User = inherited.NamedUser()
		s.Labels = own.Labels.Stored()
		s.Unattributed = now.sessions > 0 && s.SessionKey == ""
		s.SeveralUsers = now.users > 1
		s.Private = inherited.Private && !s.Unattributed
	}
	rank := func(s *request.Span) int {
		switch {
		case s.OfCall:
			return 0
		case s.Kind != "":
			return 1
		}
		return 2
	}
	placed := slices.Clone(t.spans) // their order decides which of them storeScopes stores, and must stay
	slices.SortStableFunc(placed, func(a, b *request.Span) int { return rank(a) - rank(b) })
	return placed
}

// moves returns the kept spans that have gained a session key, or a user in place of an account.
func (t *trace) moves(now tree) (spans []*request.Span) {
	before := newTree(t.before)
	placed := map[string]bool{}
	for _, s := range t.spans {
		placed[s.SpanId] = true
	}
	for _, id := range slices.Sorted(maps.Keys(t.links)) {
		if placed[id] || t.links[id].Call {
			continue
		}
		is := now.scopeOf(id)
		if is.Session == "" {
			continue
		}
		was := before.scopeOf(id)
		user := ""
		if was.hasAccount() { // its session may have no call that would name the user
			user = is.NamedUser()
		}
		if is.Session != was.Session || user != "" {
			spans = append(spans, &request.Span{StoredSpan: &pb.StoredSpan{TraceId: t.id, SpanId: id}, SessionKey: is.Session, User: user, Move: true})
		}
	}
	return spans
}

// mayShareSpans reports whether a request can have changed who owns the spans of a trace with several users. Deciding the
// owners reads the whole trace. So beyond a few users, it reports true only when a root arrives or the number of users
// has doubled.
func (t *trace) mayShareSpans(now tree) bool {
	const fewUsers = 32
	before := newTree(t.before).users
	if now.users > before && (now.users <= fewUsers || bits.Len(uint(now.users)) > bits.Len(uint(before))) {
		return true
	}
	return slices.ContainsFunc(t.spans, func(s *request.Span) bool {
		mayTakeAnotherUser := s.User == "" || s.ScopeSpanId != ""
		mayChangeOwners := now.users <= fewUsers && mayTakeAnotherUser
		return !s.OfCall && (s.ParentSpanId == "" || mayChangeOwners)
	})
}

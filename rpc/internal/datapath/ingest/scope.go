package ingest

// This file decides which session, user, agent and labels a span inherits.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxAncestors bounds the walk from a span to its root, which may be a cycle.
const maxAncestors = 256

// A Rank says how reliably an attribute names the end user or the conversation. A lower rank wins over a higher rank,
// even if it comes from a span further up.
type Rank int

// AccountRank is the rank of a sender's own account. It is never stored as a user, and only shows that the user of a
// conversation is still unknown.
const AccountRank Rank = 3

// A Scope holds the values that a call inherits. Each comes from the nearest ancestor span that has it, unless another
// span outranks that one.
type Scope struct {
	Session string `json:"session,omitempty"`
	User    string `json:"user,omitempty"`
	Agent   string `json:"agent,omitempty"`
	// The tags are those of all the spans above.
	Labels      recorded.Labels `json:"labels,omitzero"`
	SessionRank Rank            `json:"session_rank,omitempty"`
	UserRank    Rank            `json:"user_rank,omitempty"`
	// Private is true if the span or any above it has the mark of a private chat.
	Private bool `json:"private,omitempty"`
}

// Or completes a scope with that of a span above.
func (s Scope) Or(other Scope) Scope {
	if other.Session != "" && (s.Session == "" || other.SessionRank < s.SessionRank) {
		s.Session = other.Session
		s.SessionRank = other.SessionRank
	}
	if other.User != "" && (s.User == "" || other.UserRank < s.UserRank) {
		s.User = other.User
		s.UserRank = other.UserRank
	}
	s.Agent = cmp.Or(s.Agent, other.Agent)
	s.Labels = s.Labels.Or(other.Labels)
	s.Private = s.Private || other.Private
	return s
}

func (s Scope) hasAccount() bool { return s.User != "" && s.UserRank == AccountRank }

// NamedUser returns the user, or "" if that is only an account.
func (s Scope) NamedUser() string {
	if s.hasAccount() {
		return ""
	}
	return s.User
}

// Equal reports whether two scopes have the same values. Of the ranks, it compares only whether the user is an account.
func (s Scope) Equal(other Scope) bool {
	sameOwner := s.Session == other.Session && s.User == other.User && s.hasAccount() == other.hasAccount()
	return sameOwner && s.Agent == other.Agent && s.Private == other.Private && s.Labels.Equal(other.Labels)
}

// without returns the part of an inherited scope that a span's own scope does not override.
func (s Scope) without(own Scope) Scope {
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
	s.Private = s.Private && !own.Private
	s.Labels = recorded.Labels{
		Environment: unless(s.Labels.Environment, own.Labels.Environment), Release: unless(s.Labels.Release, own.Labels.Release), Tags: tags,
	}
	return s
}

// Apply gives a call the values of the scope that the call lacks.
func (s Scope) Apply(c *request.Call) {
	c.SessionKey = cmp.Or(c.SessionKey, s.Session)
	c.Agent = cmp.Or(c.Agent, s.Agent)
	c.Labels = c.Labels.Or(s.Labels)
	mark := stored.PrivateMarkOf(c.SessionMetadata)
	if s.NamedUser() != "" && len(c.SessionMetadata) == len(mark) {
		c.SessionMetadata = map[string]string{recorded.UserMetadata: s.User}
	}
	if s.Private || mark != nil {
		c.SessionMetadata = stored.WithPrivateMark(c.SessionMetadata)
	}
}

// A tree is the known spans of a trace.
type tree struct {
	links map[string]*Link
	// sessions counts the distinct session keys, and only is the key if there is just one.
	sessions int
	only     string
	// users counts the distinct users if spans name several, and userOfOnly is the user of the spans with the only key.
	users      int
	userOfOnly string
	// root is the scope of a Langfuse trace, which also holds below a span that is missing.
	root Scope
	// guess applies below a span that is missing.
	guess guess
	// hasRoot is true if a span without a parent has arrived.
	hasRoot bool
}

// isBelowRoot reports whether a span has a parent, and the root of its trace has arrived.
func (t tree) isBelowRoot(id string) bool {
	return t.hasRoot && t.links[id] != nil && t.links[id].Parent != ""
}

func newTree(links map[string]*Link) tree {
	keys := map[string]bool{}
	users := map[string]bool{}
	t := tree{links: links}
	for _, l := range links {
		t.hasRoot = t.hasRoot || l.Parent == ""
		if l.Parent == "" && strings.HasPrefix(l.Span, rootID("")) {
			t.root = l.Scope
		}
		if l.Session != "" {
			keys[l.Session] = true
			t.only = l.Session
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

// countUsers sets users and userOfOnly. A user whom an ancestor outranks does not count, and an account
// counts only if a missing ancestor may yet name the user of its session.
func (t *tree) countUsers() {
	rootHasUser := false
	for _, l := range t.links {
		rootHasUser = rootHasUser || l.Parent == "" && l.NamedUser() != ""
	}
	named := map[string]bool{}
	for id, l := range t.links {
		if l.User != "" {
			s, hasGap := t.statedScope(id)
			named[s.NamedUser()] = true
			if hasGap && s.Session != "" && !rootHasUser {
				named[s.User] = true
			}
		}
		if l.Session != "" && t.sessions == 1 {
			t.userOfOnly = max(t.userOfOnly, t.scopeOf(id).User)
		}
	}
	delete(named, "")
	t.users = len(named)
}

// scopeOf returns the scope of a span, which is provisional while one of its ancestors is missing.
func (t tree) scopeOf(spanID string) Scope {
	s, hasGap := t.statedScope(spanID)
	if l := t.links[spanID]; hasGap && l != nil {
		return t.guess.complete(s, l)
	}
	return s
}

// statedScope returns the scope that a span inherits from its known ancestors. If none up to the root has a session, the
// span takes the trace's session, if any. It never takes the session of another user.
func (t tree) statedScope(spanID string) (s Scope, hasGap bool) {
	for range maxAncestors {
		l := t.links[spanID]
		if l == nil {
			return s.Or(t.root), true
		}
		above := l.Scope
		isOtherUser := s.User != "" && above.User != "" && s.User != above.User
		if isOtherUser && above.UserRank >= s.UserRank && above.hasAccount() == s.hasAccount() {
			above.Session = ""
		}
		s = s.Or(above)
		spanID = l.Parent
		if spanID == "" && t.users > 1 && s.User != t.userOfOnly {
			return s, false
		}
		if spanID == "" {
			s.Session = cmp.Or(s.Session, t.only)
			return s, false
		}
	}
	return s.Or(t.root), false
}

// scopeAround is scopeOf for a span that may not have arrived. If it finds no named user, and the trace does not have
// several, it prefers the scope of a root that names one.
func (t tree) scopeAround(spanID string) Scope {
	s := t.scopeOf(spanID)
	if s.NamedUser() != "" || t.users > 1 {
		return s
	}
	for _, id := range slices.Sorted(maps.Keys(t.links)) {
		if l := t.links[id]; l.Parent == "" && l.NamedUser() != "" {
			return l.Scope
		}
	}
	return s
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

// place gives a call its scope. A trace may hold several conversations. So once the trace has a session key, a call
// without a key does not join that session merely because it shares the trace.
func (t tree) place(c *request.Call) *request.Call {
	if own := t.links[c.SpanID]; own != nil { // an ancestor may outrank what the span says
		if c.SessionKey == own.Session {
			c.SessionKey = ""
		}
		if own.User != "" && c.SessionMetadata[recorded.UserMetadata] == own.User {
			c.SessionMetadata = stored.PrivateMarkOf(c.SessionMetadata)
		}
	}
	t.scopeOf(c.SpanID).Apply(c)
	c.IgnoreTrace = t.sessions > 1 || t.sessions == 1 && c.SessionKey == ""
	c.SeveralUsers = t.users > 1
	return c
}

// rootID returns the id of the span that stands for a Langfuse trace itself.
func rootID(traceID string) string { return stored.LangfuseRootPrefix + traceID }

package ingest

// This file gives a span whose chain of parents has a gap the only user and session key of its trace.

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// A guess is the only named user and the only session key of a trace. Each is empty if the trace has none or several.
type guess struct {
	user, session string
	// hasRoot is true once the root has arrived, and rootHasUser if that names the user.
	hasRoot, rootHasUser bool
	// until is the end of the last span that names a user or a key.
	until time.Time
}

// treeOf returns the tree of some links. It adds a guess only if the spans are kept, because a wrong guess can be
// corrected only from kept spans.
func (t *trace) treeOf(links map[string]*Link) tree {
	all := newTree(links)
	if !t.keeps || all.users > 1 {
		return all
	}
	g := guess{session: all.only, hasRoot: all.hasRoot}
	for id, l := range links {
		if l.Parent == "" {
			g.rootHasUser = g.rootHasUser || l.NamedUser() != ""
		}
		if l.NamedUser() != "" && g.user == "" {
			g.user = all.scopeOf(id).User
		}
		if l.Session+l.NamedUser() != "" && l.End.After(g.until) {
			g.until = l.End
		}
	}
	all.guess = g
	return all
}

// complete adds the guess to the scope of a span below a gap.
func (g guess) complete(s Scope, l *Link) Scope {
	// Parents are sent after their children, so in a running trace this is most likely the next conversation.
	if !g.hasRoot && l.End.After(g.until) {
		return s
	}
	// A session keeps its first user, and a call cannot leave the session that it names.
	if s.Session == "" || g.rootHasUser {
		s = s.Or(Scope{User: g.user, UserRank: AccountRank - 1})
	}
	s.Session = cmp.Or(s.Session, g.session)
	return s
}

// loadAcrossGaps loads the kept spans that can gain a guess from the request's spans. Otherwise it loads the root, if a
// span of the request needs a guess.
func (t *trace) loadAcrossGaps(kept recorded.Trace, now tree) error {
	if now.guess.user+now.guess.session == "" {
		return nil
	}
	bringsRoot := false
	needsRoot := false
	for id := range t.own {
		s, hasGap := now.statedScope(id)
		lacksUser := s.NamedUser() == "" && now.guess.user != ""
		lacksKey := s.Session == "" && now.guess.session != ""
		needsGuess := hasGap && (lacksUser || lacksKey)
		needsRoot = needsRoot || needsGuess
		bringsRoot = bringsRoot || t.links[id].Parent == "" && id != rootID(t.id)
	}
	switch {
	case bringsRoot, now.sessions <= 1 && t.bringsScope():
		return t.loadAll(kept)
	case needsRoot:
		return t.addKept(kept.Below(""), 1, nil)
	}
	return nil
}

// loadAll adds all kept spans. It skips reading them if the index lists no more spans than are known already.
func (t *trace) loadAll(kept recorded.Trace) error {
	known := len(t.links) - len(t.spans)
	for _, err := range kept.View.Lookup(0, recorded.TraceSpansKey(t.id)) {
		if err != nil {
			return err
		}
		known--
		if known < 0 {
			return t.addKept(kept.Spans(""), -1, nil)
		}
	}
	return nil
}

// bringsScope reports whether a span of the request is the first with its session key and user.
func (t *trace) bringsScope() bool {
	return slices.ContainsFunc(t.scopes, func(l *Link) bool { return t.own[l.Span] }) || len(t.newScopes()) > 0
}

// firstKey returns the session key that has waited longest. Only that key can ever have been the trace's only key.
func (t *trace) firstKey() (key string) {
	for _, l := range t.scopes {
		key = cmp.Or(key, l.Session)
	}
	return key
}

package ownership

// A conversation may name its user late. Ada chats as a visitor, the session is archived, and she then signs in and goes on. The
// recorder cannot add her to a session that is archived or held. This file finds such sessions from those that name her.

import (
	"cmp"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// addUnnamedSessions adds the adjacent sessions of the subject's conversations. It stops at a session that has a user or
// the subject's metadata key. A request body's user that the subject replaced does not count as a user. If the source is
// a scan, successors has the sessions that continue each session.
func (s *Subject) addUnnamedSessions(key string, successors map[string][]string) error {
	f := newFinder(s.source.st, *s)
	keys := append(subject.UserKeys(), key)
	queue := slices.DeleteFunc(slices.Clone(s.Sessions), func(id string) bool { return len(f.session(id).users) == 0 })
	var found []string
	origins := map[string]*session{} // the subject's session from which each one was reached
	for _, id := range s.Sessions {
		origins[id] = f.session(id)
	}
	for ; len(queue) > 0; queue = queue[1:] {
		from := f.session(queue[0])
		origin := origins[from.id]
		for _, id := range f.adjacent(from, successors) {
			other := f.session(id)
			isNewSession := origins[id] == nil && other.GetSession() != nil
			if !isNewSession || f.hasAnyKey(other, keys, origin) || !isSplitByServer(from, other) {
				continue
			}
			origins[id] = origin
			found = append(found, id)
			queue = append(queue, id)
		}
	}
	s.Sessions = append(found, s.Sessions...)
	return f.err
}

// adjacent returns the predecessor and the successors of a session.
func (f *finder) adjacent(s *session, successors map[string][]string) (ids []string) {
	if previous := recorded.ContinuedSession(s.Node.Node); previous != "" {
		ids = append(ids, previous)
	}
	if !f.source.Indexed() {
		return append(ids, successors[s.id]...)
	}
	term := f.st.Digester().Digest(recorded.PreviousSessionMetadata, s.id)
	for n := range f.each(f.source.withTerms(stored.SessionType, term)) {
		if recorded.ContinuedSession(n.Node) == s.id {
			ids = append(ids, n.Id)
		}
	}
	return ids
}

// hasAnyKey reports whether a session has a value under any of the keys. It ignores the users that are marked as replaced
// in a session of the subject, and the owner of an API key if that session names its user.
func (f *finder) hasAnyKey(s *session, keys []string, ofSubject *session) bool {
	isOutranked := subject.HasKeyOwner(s.metadata) && !subject.HasKeyOwner(ofSubject.metadata)
	return slices.ContainsFunc(keys, func(key string) bool {
		if isOutranked && key == recorded.UserMetadata {
			return false
		}
		return !f.st.Digester().HasOnlyReplaced(s.metadata, s.digests, key, ofSubject.digests)
	})
}

// isSplitByServer reports whether rollover or archival separated two adjacent sessions. Otherwise the application closed the
// earlier one, and may have given its key to another person.
func isSplitByServer(a, b *session) bool {
	earlier, later := a, b
	if recorded.ContinuedSession(a.Node.Node) == b.id {
		earlier, later = b, a
	}
	return later.GetRecording().GetRollover() != nil || earlier.archive.GetArchiveId() != ""
}

// reviewClosedSessions lists the sessions without a user that stay although a session of the subject continues them.
func (f *finder) reviewClosedSessions() {
	for _, id := range f.Sessions {
		previousID := recorded.ContinuedSession(f.session(id).Node.Node)
		if previousID == "" || !f.isUser {
			continue
		}
		previous := f.session(previousID)
		if previous.GetSession() != nil && !f.hasAnyKey(previous, subject.UserKeys(), f.session(id)) {
			f.review(previous, "names no user, and was closed before the subject continued it")
		}
	}
}

// reviewBeforeGaps lists the sessions without a user that a deleted session separates from the subject's. They are not erased,
// because the deleted one may have named another user.
func (f *finder) reviewBeforeGaps() {
	afterGap := map[string]bool{}
	for _, id := range f.Sessions {
		if previousID := recorded.ContinuedSession(f.session(id).Node.Node); previousID != "" && f.node(previousID).Node == nil {
			afterGap[id] = true
		}
	}
	if len(afterGap) == 0 || !f.isUser {
		return
	}
	followed := map[string]bool{}
	for n := range f.sessionsOfConversations(afterGap) {
		switch conversation := conversationOf(n); {
		case afterGap[n.Id]:
			followed[conversation] = true
		case !followed[conversation] || f.erases(n.Id):
		case f.hasAnyKey(f.session(n.Id), subject.UserKeys(), &session{}):
			delete(followed, conversation)
		default:
			f.review(f.session(n.Id), "names no user, and precedes a deleted part of the subject's conversation")
		}
	}
}

// sessionsOfConversations yields at least the sessions that share a conversation with one of some sessions, newest first.
func (f *finder) sessionsOfConversations(ids map[string]bool) iter.Seq[stored.Node] {
	if !f.source.Indexed() {
		return f.each(stored.Walk(f.st.Graph, graph.Walk{Type: stored.SessionType}))
	}
	var all []stored.Node
	seen := map[string]bool{}
	for id := range ids {
		n := f.session(id).Node
		conversation := conversationOf(n)
		if seen[conversation] {
			continue
		}
		seen[conversation] = true
		if len(n.GetRecording().GetSessionKeys()) > 0 {
			all = slices.AppendSeq(all, f.each(stored.Lookup(f.st.Graph, []byte(conversation))))
		} else {
			all = slices.AppendSeq(all, f.each(f.source.withTerms(stored.SessionType, seriesTerm+conversation)))
			all = append(all, f.node(conversation))
		}
	}
	all = slices.DeleteFunc(all, func(n stored.Node) bool { return n.GetSession() == nil })
	slices.SortFunc(all, func(a, b stored.Node) int { return txn.ComparePlaces(placeOf(b), placeOf(a)) })
	return slices.Values(all)
}

// conversationOf returns an id of a session's conversation. Sessions share it if they have the same session key or,
// without a key, the same series.
func conversationOf(n stored.Node) string {
	if keys := n.GetRecording().GetSessionKeys(); len(keys) > 0 {
		return string(keys[len(keys)-1]) // unless it is masked, the last is the same in every cluster
	}
	return cmp.Or(n.GetRecording().GetRollover().GetSeriesId(), n.Id)
}

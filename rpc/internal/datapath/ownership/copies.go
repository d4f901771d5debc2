package ownership

// A subject's words may be in a session that also has those of others. An experiment runs on Ada's dataset item and on Bob's, and
// records both calls in one session. This file takes her calls and spans out of it, and the whole session only if it has no others.

import (
	"bytes"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// addCopy notes a member that holds the subject's words in a session that does not name the subject.
func (f *finder) addCopy(m recorded.Member) {
	if !f.erases(m.SessionID) && !f.copies[m.SessionID][m.ID] {
		insert(f.copies, m.SessionID, m.ID)
		f.session(m.SessionID).hasNewCopies = true
	}
}

// addCopies adds the copies to the findings: the whole session if it has nothing but copies, and otherwise only the
// copies.
func (f *finder) addCopies() {
	for _, id := range slices.Sorted(maps.Keys(f.copies)) {
		s := f.session(id)
		if !s.hasNewCopies || f.erases(id) {
			continue
		}
		s.hasNewCopies = false
		found := Finding{SessionID: id, Action: Erase, Reason: "belongs to a call of the subject", SourceID: s.result.ID, Shared: s.result.Shared}
		if s.result.ID != "" {
			found.Reason = "an experiment made it from a dataset item of the subject"
		}
		if f.hasOnlyCopies(s) && !f.keepsPartOf(s) {
			f.addDerivedSession(s, found.Reason, found.SourceID)
			f.ByID[id].Shared = found.Shared
			continue
		}
		if stored.IsEvicted(s.archive) {
			f.addMember(found)
			continue
		}
		scoreFinder{f}.addAsides(s)
		scoreFinder{f}.addAttached(s, f.copies[s.id])
		nodes, err := record.Exclusive(f.st, id, f.copies[id])
		f.ok(err)
		for _, n := range nodes {
			found.ID = n.Id
			found.Type = n.Type
			f.addMember(found)
			traceMark := recorded.TraceMark(stored.TraceID(n)) // others may share the trace
			f.mark(n, slices.DeleteFunc(recorded.Marks(n), func(mark []byte) bool { return bytes.Equal(mark, traceMark) }))
		}
	}
}

// keepsPartOf reports whether the operator keeps a session, or one of its scores.
func (f *finder) keepsPartOf(s *session) bool {
	for n := range f.members(s, stored.ScoreType) {
		if f.Kept[n.Id] {
			return true
		}
	}
	return f.Kept[s.id]
}

// hasOnlyCopies reports whether a session would have no call or span left, apart from asides about the erased ones.
func (f *finder) hasOnlyCopies(s *session) bool {
	copies := f.copies[s.id]
	losesCall, keepsAside := false, false
	for n := range f.members(s, stored.ResponseType, stored.SpanType) {
		isAside := stored.Call(n.Node).GetAside()
		switch {
		case !isWork(n.Node):
		case copies[n.Id]:
			losesCall = losesCall || !isAside
		case isAside:
			keepsAside = true
		default:
			return false
		}
	}
	if keepsAside && !losesCall { // the session is that of the day's asides, which are about others
		return false
	}
	return !slices.ContainsFunc(f.archivedTasks[s.id], func(m recorded.Member) bool { return !copies[m.ID] })
}

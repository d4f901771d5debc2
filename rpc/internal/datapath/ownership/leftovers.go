package ownership

// A session may be the subject's without proof. Ada's agent calls a service, which records its call in her trace, but under a key
// of its own and without a user. This file lists such sessions for review: those in the subject's traces, and those with the key
// of one of the subject's histories.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// leftovers collects the members of the subject's traces whose sessions may need a review.
type leftovers struct {
	*finder
	onlyArchived *remnants.View
	noted        []recorded.Member
	// historyKeys has the digests of the session keys of the subject's histories.
	historyKeys []string
}

func newLeftovers(f *finder) *leftovers {
	view := recorded.WithRemnants(f.st.Graph)
	view.OnlyArchived = true
	return &leftovers{finder: f, onlyArchived: view}
}

// note keeps the members of a trace whose session has no user, and those of another user below a span of the
// subject. It leaves out the users who are beside the subject, as in a batch job.
func (f *leftovers) note(traceID string, members []recorded.Member) {
	if f.IsIn == nil {
		return
	}
	archived, err := recorded.Trace{View: f.onlyArchived, ID: traceID}.Members()
	f.ok(err)
	members = slices.Concat(members, archived)
	parents := map[string]string{}
	ownSpans := map[string]bool{}
	for _, m := range members {
		if m.Type == stored.SpanType {
			parents[m.SpanID] = m.ParentSpanID
		}
		// Any other span may be above several users, in whichever session it is stored.
		statesOwner := m.Scoped || m.Type == stored.ResponseType
		if !statesOwner || m.SpanID == "" {
			continue
		}
		if f.erases(m.SessionID) && !f.session(m.SessionID).holdsSharedSpans() {
			ownSpans[m.SpanID] = true
		}
	}
	isBelowSubject := func(m recorded.Member) bool {
		return slices.ContainsFunc(slices.Collect(recorded.Ancestry(parents, m.SpanID)), func(id string) bool { return ownSpans[id] })
	}
	for _, m := range members {
		if f.erases(m.SessionID) {
			continue
		}
		if len(f.session(m.SessionID).users) == 0 || f.isOthers(m.SessionID) && isBelowSubject(m) {
			f.noted = append(f.noted, m)
		}
	}
}

// list lists for review the sessions of the noted members that stay. It runs after the search, in which a
// finding about a session would also hold for its spans.
func (f *leftovers) list() {
	for _, m := range f.noted {
		switch s := f.session(m.SessionID); {
		case f.ByID[s.id] != nil || f.erases(m.ID):
		case len(s.users) == 0:
			f.review(s, "names no user, in a trace of the subject")
		default:
			f.review(s, "names another user, below a span of the subject")
		}
	}
}

// listBesideHistories lists for review the sessions without a user that have the key of one of the subject's histories.
// They have the calls of the turns that ran before the user was named.
func (f *leftovers) listBesideHistories() {
	for _, key := range f.historyKeys {
		for _, id := range f.sessionsWithKey(key) {
			if s := f.session(id); f.ByID[id] == nil && len(s.users) == 0 {
				f.review(s, "names no user, and has the key of a history of the subject")
			}
		}
	}
}

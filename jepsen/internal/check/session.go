package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations of clients that switch between nodes and pass on the revision that they have seen. A session is one process.
const (
	// SessionRead returns a SessionValue, and the revision at which the node read it.
	SessionRead = "session-read"
	// SessionWrite changes the record that its SessionValue names. The response has the revision of the change, or a later
	// one if the outcome had to be requested again.
	SessionWrite = "session-write"
)

// SessionValue identifies a record and its version.
type SessionValue struct {
	Key string `json:"key"`
	// Modified is the revision of the change that a read saw, or that the response to a write shows; 0 for none.
	Modified uint64 `json:"modified,omitempty"`
	// Staleness is a read's staleness bound, in nanoseconds; 0 for no bound.
	Staleness time.Duration `json:"staleness,omitempty"`
}

// Sessions checks the four guarantees of Terry and others, "Session Guarantees for Weakly Consistent Replicated Data", 1994,
// in terms of revisions. It also checks that a response shows the state at the revision that it states, and that bounded and
// linearizable reads are fresh enough.
func Sessions(ops []history.Op) Verdict { return sessions().check(ops) }

func sessions() checker[*sessionState] {
	return checker[*sessionState]{
		name:    "session",
		opNames: []string{SessionRead, SessionWrite},
		read:    readSessions,
		rules: []rule[*sessionState]{
			{"monotonic-reads", (*sessionState).monotonicReads},
			{"monotonic-writes", (*sessionState).monotonicWrites},
			{"read-your-writes", (*sessionState).readYourWrites},
			{"writes-follow-reads", (*sessionState).writesFollowReads},
			{"shows-its-revision", (*sessionState).showsItsRevision},
			{"beyond-its-revision", (*sessionState).beyondItsRevision},
			{"stale", (*sessionState).stale},
			{"behind", (*sessionState).behind},
		},
	}
}

type sessionState struct {
	// bySession has the successful calls of each process, in order; all has those of every process.
	bySession map[history.Process][]sessionCall
	all       []sessionCall
	// withRevision has the successful calls of every workload whose responses have a revision.
	withRevision []history.Call
}

type sessionCall struct {
	history.Call
	value SessionValue
	// sent is the index of the first invocation with its request id.
	sent int
}

func (c sessionCall) reads() bool      { return c.Invoke.F == SessionRead }
func (c sessionCall) revision() uint64 { return c.Return.Revision }

func readSessions(ops []history.Op) (*sessionState, map[string]int, error) {
	s := &sessionState{bySession: map[history.Process][]sessionCall{}}
	counts := map[string]int{}
	sent := map[string]int{}
	for _, c := range named(ops, SessionRead, SessionWrite) {
		if _, seen := sent[c.Invoke.Request]; !seen || c.Invoke.Request == "" {
			sent[c.Invoke.Request] = c.Begin()
		}
		if c.Type() != history.OK {
			continue
		}
		call := sessionCall{Call: c, sent: sent[c.Invoke.Request]}
		if err := c.Return.Decode(&call.value); err != nil {
			return nil, counts, err
		}
		counts[c.Invoke.F]++
		s.bySession[c.Invoke.Process] = append(s.bySession[c.Invoke.Process], call)
		s.all = append(s.all, call)
	}
	s.withRevision = slices.DeleteFunc(history.Calls(ops), func(c history.Call) bool { return c.Type() != history.OK || c.Return.Revision == 0 })
	counts["sessions"] = len(s.bySession)
	if counts[SessionRead] == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

// newest visits each call of a session that satisfies then, with the earlier call of the highest revision that satisfies
// first.
func (s *sessionState) newest(first, then func(sessionCall) bool, visit func(before, c sessionCall)) {
	for _, process := range sorted(s.bySession) {
		var newest *sessionCall
		for _, c := range s.bySession[process] {
			if newest != nil && then(c) {
				visit(*newest, c)
			}
			if first(c) && (newest == nil || c.revision() > newest.revision()) {
				newest = &c
			}
		}
	}
}

func isRead(c sessionCall) bool  { return c.reads() }
func isWrite(c sessionCall) bool { return !c.reads() }

// isCausalRead reports whether a call is a read that must reflect what its session has seen. A read with a staleness bound
// need not.
func isCausalRead(c sessionCall) bool { return c.reads() && c.value.Staleness == 0 }

func (s *sessionState) monotonicReads(f *findings) {
	s.newest(isRead, isCausalRead, func(before, c sessionCall) {
		if c.revision() < before.revision() {
			f.add("monotonic-reads", proof(before.Call, c.Call), "process %d reads at revision %d after it read at %d",
				c.Invoke.Process, c.revision(), before.revision())
		}
	})
}

// monotonicWrites: a write has a higher revision than the earlier writes of its session, unless it is a retry of the newest.
func (s *sessionState) monotonicWrites(f *findings) {
	s.newest(isWrite, isWrite, func(before, c sessionCall) {
		if c.revision() <= before.revision() && (c.Invoke.Request == "" || c.Invoke.Request != before.Invoke.Request) {
			f.add("monotonic-writes", proof(before.Call, c.Call), "process %d writes at revision %d after it wrote at %d",
				c.Invoke.Process, c.revision(), before.revision())
		}
	})
}

func (s *sessionState) readYourWrites(f *findings) {
	s.newest(isWrite, isCausalRead, func(before, c sessionCall) {
		if c.revision() < before.revision() {
			f.add("read-your-writes", proof(before.Call, c.Call), "process %d reads at revision %d after it wrote at %d",
				c.Invoke.Process, c.revision(), before.revision())
		}
	})
}

func (s *sessionState) writesFollowReads(f *findings) {
	s.newest(isRead, isWrite, func(before, c sessionCall) {
		if c.revision() <= before.revision() {
			f.add("writes-follow-reads", proof(before.Call, c.Call),
				"process %d writes at revision %d after it read at %d",
				c.Invoke.Process, c.revision(), before.revision())
		}
	})
}

// A sessionChange is what the response to a write proves: a read at revision since or later returns the record as of
// revision at, or newer.
type sessionChange struct {
	history.Call
	at, since uint64
}

// change returns what a write proves, given the highest revision that was returned before it was first sent.
func (c sessionCall) change(known uint64) sessionChange {
	switch at := cmp.Or(c.value.Modified, c.revision()); {
	case at <= known: // its own change is later than that, whatever the response shows
		return sessionChange{c.Call, known + 1, c.revision()}
	case at+1 == c.revision(): // a write overtaken within its entry shows the previous revision, at which the record may not have changed
		return sessionChange{c.Call, at, c.revision()}
	default:
		return sessionChange{c.Call, at, at}
	}
}

// showsItsRevision: a read reflects every change up to its revision.
func (s *sessionState) showsItsRevision(f *findings) {
	before := newestBefore(s.all, func(c sessionCall) history.Call { return c.Call })
	writes := map[string][]sessionChange{}
	for _, c := range s.all {
		if !c.reads() {
			writes[c.value.Key] = append(writes[c.value.Key], c.change(before(c.sent)))
		}
	}
	for _, r := range s.all {
		if !r.reads() {
			continue
		}
		for _, w := range writes[r.value.Key] {
			if r.value.Modified < w.at && w.since <= r.revision() {
				f.add("shows-its-revision", proof(w.Call, r.Call), "%s reads %q at revision %d, as it was at %d, but it was changed at %d",
					r.Return.Node, r.value.Key, r.revision(), r.value.Modified, w.at)
			}
		}
	}
}

// stale: a read with a staleness bound reflects every write of any session that was acknowledged more than that bound before
// it began.
func (s *sessionState) stale(f *findings) {
	var writes []sessionCall // each newer than all that were acknowledged before it
	for _, c := range slices.SortedFunc(slices.Values(s.all), func(a, b sessionCall) int { return cmp.Compare(a.Return.Time, b.Return.Time) }) {
		if !c.reads() && (len(writes) == 0 || c.revision() > writes[len(writes)-1].revision()) {
			writes = append(writes, c)
		}
	}
	for _, r := range s.all {
		if !r.reads() || r.value.Staleness == 0 {
			continue
		}
		after, _ := slices.BinarySearchFunc(writes, r.Invoke.Time-r.value.Staleness, func(w sessionCall, at time.Duration) int { return cmp.Compare(w.Return.Time, at) })
		if after > 0 && writes[after-1].revision() > r.revision() {
			w := writes[after-1]
			f.add("stale", proof(w.Call, r.Call),
				"%s reads at revision %d, though %d was acknowledged more than %v before",
				r.Return.Node, r.revision(), w.revision(), r.value.Staleness)
		}
	}
}

// behind: a linearizable read of another workload has at least the highest revision that any client had received when it
// began. The checker of that workload detects a stale read only if the requested record changed in between.
func (s *sessionState) behind(f *findings) {
	linearizable := []string{RegisterRead, history.Transaction, SetRead, CountRead, GraphRead, ArchiveRead, CallContext, CallUsage}
	before := newestBefore(s.withRevision, func(c history.Call) history.Call { return c })
	for _, c := range s.withRevision {
		if newest := before(c.Begin()); c.Return.Revision < newest && slices.Contains(linearizable, unprefixed(c.Invoke.F)) {
			f.add("behind", c.Proof(), "%s answers %s at revision %d, though %d was returned before the call began",
				c.Return.Node, c.Invoke.F, c.Return.Revision, newest)
		}
	}
}

// beyondItsRevision: a response reflects no change after its revision.
func (s *sessionState) beyondItsRevision(f *findings) {
	for _, r := range s.all {
		if r.value.Modified > r.revision() {
			f.add("beyond-its-revision", r.Proof(), "%s shows %q at revision %d as it was at %d",
				r.Return.Node, r.value.Key, r.revision(), r.value.Modified)
		}
	}
}

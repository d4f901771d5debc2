package check

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations on the feed.
const (
	// FeedWrite is a write. Its value lists the FeedEvents that it must emit, which are matched by Type and About. The list
	// is that of the response, which has the server's ids and the revision, or else that of the request.
	FeedWrite = "feed-write"
	// FeedStream is one connection, from its start to its end for any reason. It is invoked with a FeedRequest and returns a
	// FeedAnswer. A stream that is interrupted and resumed is several such operations.
	FeedStream = "feed-stream"
)

// FeedRequest is a stream's request. Without After, it starts at the first event if FromBeginning is set, and otherwise at
// the next new one.
type FeedRequest struct {
	After         string   `json:"after,omitempty"`
	FromBeginning bool     `json:"from_beginning,omitempty"`
	Session       string   `json:"session,omitempty"`
	Types         []string `json:"types,omitempty"`
}

// FeedAnswer is what a stream received.
type FeedAnswer struct {
	// Opened is the revision in the response header. A stream of new events receives every event after it.
	Opened uint64      `json:"opened,omitempty"`
	Events []FeedEvent `json:"events"`
	Marks  []FeedMark  `json:"marks,omitempty"`
}

// FeedEvent is an event as it was received. Ids are `<lineage>-<revision>-<ordinal>`, in hex, and sort as text.
type FeedEvent struct {
	ID      string `json:"id,omitempty"`
	Type    string `json:"type"`
	Session string `json:"session,omitempty"`
	// About is the id of the record.
	About string `json:"about"`
	Chain string `json:"chain,omitempty"`
	// Made is set in the response to a FeedWrite: the revision of a record that the write created and that no other write
	// can have changed since. Otherwise it is 0.
	Made uint64 `json:"made,omitempty"`
}

// FeedMark is a bookmark: after its first Events events, the stream had received everything up to Revision, and nothing
// later.
type FeedMark struct {
	Events   int    `json:"events"`
	Revision uint64 `json:"revision"`
}

// Events checks that all streams deliver the same events in the same order, without gaps or duplicates, and that every write
// emits exactly its events.
func Events(ops []history.Op) Verdict { return events().check(ops) }

func events() checker[*feedState] {
	return checker[*feedState]{
		name:    "events",
		opNames: []string{FeedWrite, FeedStream},
		read:    readFeed,
		rules: []rule[*feedState]{
			{"ordered", (*feedState).ordered},
			{"unique", (*feedState).unique},
			{"reliable", (*feedState).reliable},
			{"atomic", (*feedState).atomic},
			{"resumable", (*feedState).resumable},
			{"bookmarkable", (*feedState).bookmarkable},
			{"filtered", (*feedState).filtered},
			{"equal", (*feedState).equal},
			{"erased", (*feedState).erased},
			{"complete", (*feedState).complete},
			{"aborted", (*feedState).aborted},
			{"twice", (*feedState).twice},
		},
		finish: (*feedState).checkCoverage,
	}
}

// feedState has all streams and writes, and every event that any stream received, sorted by id.
type feedState struct {
	streams []feedStream
	writes  []feedWrite
	all     []FeedEvent
	// firstReceiver is the first stream in the history that received each event, by event id.
	firstReceiver map[string]feedStream
	// erasures has the first erasure request of each session. From then on, the session's events may be redacted.
	erasures map[string]history.Call
	// searches list the completed erasures. sessionOf has the session of each record that may have been erased.
	searches  []read[ArchiveTraces]
	sessionOf map[string]string
}

type feedStream struct {
	read[FeedAnswer]
	request FeedRequest
	has     map[string]bool
}

type feedWrite struct {
	history.Call
	emits []FeedEvent
}

func readFeed(ops []history.Op) (*feedState, map[string]int, error) {
	s := &feedState{firstReceiver: map[string]feedStream{}, erasures: map[string]history.Call{}, sessionOf: map[string]string{}}
	if err := s.readErasures(ops); err != nil {
		return nil, nil, err
	}
	calls := named(ops, FeedWrite, FeedStream)
	for _, c := range calls {
		if c.Invoke.F == FeedWrite {
			w := feedWrite{Call: c}
			value := c.Invoke
			if c.Type() == history.OK {
				value = c.Return
			}
			if err := value.Decode(&w.emits); err != nil {
				return nil, nil, err
			}
			s.writes = append(s.writes, w)
		}
	}
	answers, err := reads[FeedAnswer](calls, FeedStream)
	if err != nil {
		return nil, nil, err
	}
	counts := map[string]int{"writes": len(s.writes), "streams": len(answers)}
	for _, a := range answers {
		st := feedStream{read: a, has: map[string]bool{}}
		if err := a.Invoke.Decode(&st.request); err != nil {
			return nil, counts, err
		}
		for _, e := range a.answer.Events {
			if _, err := revisionOf(e.ID); err != nil {
				return nil, counts, fmt.Errorf("operation %d: %w", a.Return.Index, err)
			}
			counts["told"]++
			st.has[e.ID] = true
			if _, known := s.firstReceiver[e.ID]; !known {
				s.firstReceiver[e.ID] = st
				s.all = append(s.all, e)
			}
		}
		s.streams = append(s.streams, st)
	}
	slices.SortFunc(s.all, func(a, b FeedEvent) int { return cmp.Compare(a.ID, b.ID) })
	counts["events"] = len(s.all)
	if len(s.streams) == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

// readErasures reads the operations that determine which events must be redacted.
func (s *feedState) readErasures(ops []history.Op) (err error) {
	calls := named(ops, ArchiveAdd, ArchiveErase, ArchiveSearch)
	for _, c := range calls {
		var record ArchiveRecord
		var session string
		switch c.Invoke.F {
		case ArchiveAdd:
			err = c.Invoke.Decode(&record)
			s.sessionOf[record.ID] = record.Session
		case ArchiveErase:
			err = c.Invoke.Decode(&session)
			if _, seen := s.erasures[session]; !seen {
				s.erasures[session] = c
			}
		}
		if err != nil {
			return err
		}
	}
	s.searches, err = reads[ArchiveTraces](calls, ArchiveSearch)
	return err
}

// revisionOf reads the revision in an event id.
func revisionOf(id string) (uint64, error) {
	parts := strings.Split(id, "-")
	if len(parts) != 3 {
		return 0, fmt.Errorf("event id %q is not <lineage>-<revision>-<ordinal>", id)
	}
	revision, err := strconv.ParseUint(parts[1], 16, 64)
	if err != nil {
		return 0, fmt.Errorf("event id %q: %w", id, err)
	}
	return revision, nil
}

// revision returns the revision of an event whose id has been validated.
func (e FeedEvent) revision() uint64 {
	revision, err := revisionOf(e.ID)
	if err != nil {
		panic(err)
	}
	return revision
}

// wants reports whether an event matches the stream's filters.
func (st feedStream) wants(e FeedEvent) bool {
	hasSession := st.request.Session == "" || st.request.Session == e.Session
	hasType := len(st.request.Types) == 0 || slices.Contains(st.request.Types, e.Type)
	return hasSession && hasType
}

// afterStart reports whether an event lies after the stream's starting point.
func (st feedStream) afterStart(e FeedEvent) bool {
	switch {
	case st.request.After != "":
		return e.ID > st.request.After
	case st.request.FromBeginning:
		return true
	}
	return e.revision() > st.answer.Opened
}

// span returns the lowest and the highest id that the stream received.
func (st feedStream) span() (first, last string) {
	for _, e := range st.answer.Events {
		if first == "" || e.ID < first {
			first = e.ID
		}
		last = max(last, e.ID)
	}
	return first, last
}

// missing visits the events that match a stream's request and satisfy in, but that only other streams received.
func (s *feedState) missing(st feedStream, in func(FeedEvent) bool, visit func(e FeedEvent)) {
	for _, e := range s.all {
		isRequested := st.wants(e) && st.afterStart(e)
		if !st.has[e.ID] && isRequested && in(e) {
			visit(e)
		}
	}
}

func (s *feedState) ordered(f *findings) {
	for _, st := range s.streams {
		for i, e := range st.answer.Events[min(1, len(st.answer.Events)):] {
			if before := st.answer.Events[i]; e.ID < before.ID {
				f.add("ordered", st.Proof(), "%s after %s at %s", e.ID, before.ID, st.Return.Node)
			}
		}
	}
}

func (s *feedState) unique(f *findings) {
	for _, st := range s.streams {
		seen := map[string]bool{}
		for _, e := range st.answer.Events {
			if seen[e.ID] {
				f.add("unique", st.Proof(), "%s twice at %s", e.ID, st.Return.Node)
			}
			seen[e.ID] = true
		}
	}
}

// reliable: between its first and its last event, a stream skips no commit that has events for it.
func (s *feedState) reliable(f *findings) {
	for _, st := range s.streams {
		first, last := st.span()
		received := st.revisions()
		s.missing(st, func(e FeedEvent) bool { return e.ID > first && e.ID < last && !received[e.revision()] }, func(e FeedEvent) {
			f.add("reliable", proof(st.Call, s.firstReceiver[e.ID].Call),
				"%s is missing at %s, whose stream continues to %s",
				e.ID, st.Return.Node, last)
		})
	}
}

// revisions returns the revisions of which a stream received at least one event.
func (st feedStream) revisions() map[uint64]bool {
	all := map[uint64]bool{}
	for _, e := range st.answer.Events {
		all[e.revision()] = true
	}
	return all
}

// atomic: a stream receives all or none of its events of a commit, unless it ends or was resumed within that commit.
func (s *feedState) atomic(f *findings) {
	for _, st := range s.streams {
		_, last := st.span()
		received := st.revisions()
		s.missing(st, func(e FeedEvent) bool { return e.ID < last && received[e.revision()] }, func(e FeedEvent) {
			f.add("atomic", proof(st.Call, s.firstReceiver[e.ID].Call),
				"%s is missing at %s, whose stream has other events of that commit and continues to %s",
				e.ID, st.Return.Node, last)
		})
	}
}

// resumable: a stream receives nothing from before its starting point, and skips no commit between that and its first event.
func (s *feedState) resumable(f *findings) {
	for _, st := range s.streams {
		for _, e := range st.answer.Events {
			if !st.afterStart(e) {
				f.add("resumable", st.Proof(), "%s was delivered, but is not after the stream's starting point", e.ID)
			}
		}
		first, _ := st.span()
		received := st.revisions()
		s.missing(st, func(e FeedEvent) bool { return e.ID < first && !received[e.revision()] }, func(e FeedEvent) {
			f.add("resumable", proof(st.Call, s.firstReceiver[e.ID].Call),
				"%s is missing at %s, whose stream starts with %s",
				e.ID, st.Return.Node, first)
		})
	}
}

// bookmarkable: before a bookmark, a stream has received all its events up to the bookmark's revision, and no later one.
func (s *feedState) bookmarkable(f *findings) {
	for _, st := range s.streams {
		_, last := st.span()
		for _, m := range st.answer.Marks {
			events := st.answer.Events
			if m.Events < 0 || m.Events > len(events) {
				f.add("bookmarkable", st.Proof(), "a bookmark after %d events of %d", m.Events, len(events))
				continue
			}
			for _, e := range events[m.Events:] {
				if e.revision() <= m.Revision {
					f.add("bookmarkable", st.Proof(), "%s comes after the bookmark of revision %d", e.ID, m.Revision)
				}
			}
			for _, e := range events[:m.Events] {
				if e.revision() > m.Revision {
					f.add("bookmarkable", st.Proof(), "%s comes before the bookmark of revision %d", e.ID, m.Revision)
				}
			}
			s.missing(st, func(e FeedEvent) bool { return e.ID > last && e.revision() <= m.Revision }, func(e FeedEvent) {
				f.add("bookmarkable", proof(st.Call, s.firstReceiver[e.ID].Call),
					"%s is missing at %s, whose stream has a bookmark of revision %d",
					e.ID, st.Return.Node, m.Revision)
			})
		}
	}
}

func (s *feedState) filtered(f *findings) {
	for _, st := range s.streams {
		for _, e := range st.answer.Events {
			if !st.wants(e) {
				f.add("filtered", st.Proof(), "%s is a %s of session %q, which does not match the stream's filters",
					e.ID, e.Type, e.Session)
			}
		}
	}
}

// equal: an event is the same in every stream, except for redaction. That includes its chain, a digest of all earlier
// events.
func (s *feedState) equal(f *findings) {
	first := map[string]FeedEvent{}
	for _, e := range s.all {
		first[e.ID] = e
	}
	for _, st := range s.streams {
		for _, e := range st.answer.Events {
			if original := first[e.ID]; e != original && !s.isRedacted(st, e, original) && !s.isRedacted(s.firstReceiver[e.ID], original, e) {
				f.add("equal", proof(st.Call, s.firstReceiver[e.ID].Call), "%s is %+v at %s and %+v at %s",
					e.ID, e, st.Return.Node, original, s.firstReceiver[e.ID].Return.Node)
			}
		}
	}
}

// isRedacted reports whether e, as st received it, is the original after an erasure that began before st ended. Only the id,
// the type and the chain remain.
func (s *feedState) isRedacted(st feedStream, e, original FeedEvent) bool {
	erasure, requested := s.erasures[original.Session]
	return requested && erasure.Begin() < st.End() && e == FeedEvent{ID: original.ID, Type: original.Type, Chain: original.Chain}
}

// erased: a stream that begins after an erasure has completed receives no event that names the session or one of its
// records.
func (s *feedState) erased(f *findings) {
	for _, search := range s.searches {
		erased := map[string]bool{}
		for _, session := range search.answer.Erased {
			erased[session] = true
		}
		for _, st := range s.streams {
			if !search.Before(st.Call) {
				continue
			}
			for _, e := range st.answer.Events {
				if erased[e.Session] || erased[e.About] || erased[s.sessionOf[e.About]] {
					f.add("erased", proof(search.Call, st.Call), "%s names %s of session %q at %s, which was erased",
						e.ID, e.About, e.Session, st.Return.Node)
				}
			}
		}
	}
}

package check

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// subject identifies what an event reports: its type and its record.
type subject struct{ kind, about string }

// complete: every acknowledged write has its own events, all at one revision. If the response shows the revision of a record
// that the write created, it is that one. In any case it is higher than that of every write acknowledged before this one
// began, and at most that of the response, which is later if the node had to ask for the outcome again. A missing event
// counts only if an unfiltered stream covers the response's revision.
func (s *feedState) complete(f *findings) {
	unclaimed := s.revisionsBySubject()
	acknowledged := slices.DeleteFunc(slices.Clone(s.writes), func(w feedWrite) bool { return w.Type() != history.OK })
	covered, before := s.covered(), newestBefore(acknowledged, func(w feedWrite) history.Call { return w.Call })
	// Each write claims the oldest event that can be its own. Those with the lowest revisions have the fewest candidates,
	// and go first.
	slices.SortStableFunc(acknowledged, func(a, b feedWrite) int { return cmp.Compare(a.Return.Revision, b.Return.Revision) })
	for _, w := range acknowledged {
		from, to := before(w.Begin())+1, w.Return.Revision
		for _, e := range w.emits {
			if e.Made != 0 {
				from, to = max(from, e.Made), min(to, e.Made)
			}
			key := subject{e.Type, e.About}
			at, _ := slices.BinarySearch(unclaimed[key], from)
			if at < len(unclaimed[key]) && unclaimed[key][at] <= to {
				from, to = unclaimed[key][at], unclaimed[key][at]
				unclaimed[key] = slices.Delete(unclaimed[key], at, at+1)
			} else if covered(w.Return.Revision) {
				f.add("complete", w.Proof(),
					"no stream received %s of %s at a revision from %d to %d, acknowledged at %d",
					e.Type, e.About, from, to, w.Return.Revision)
			}
		}
	}
}

// revisionsBySubject returns the revisions of each subject's events, in ascending order.
func (s *feedState) revisionsBySubject() map[subject][]uint64 {
	revisions := map[subject][]uint64{}
	for _, e := range s.all {
		key := subject{e.Type, e.About}
		revisions[key] = append(revisions[key], e.revision())
	}
	return revisions
}

// covered returns a function that reports whether a revision lies in the range that an unfiltered stream has passed.
func (s *feedState) covered() func(revision uint64) bool {
	type span struct{ from, to uint64 } // from is exclusive, to is inclusive
	var spans []span
	for _, st := range s.streams {
		if st.request.Session != "" || len(st.request.Types) != 0 {
			continue
		}
		from := st.answer.Opened
		switch {
		case st.request.After != "":
			after, err := revisionOf(st.request.After)
			if err != nil || after == 0 {
				continue
			}
			from = after - 1 // a client that has an event also received the earlier ones of its commit
		case st.request.FromBeginning:
			from = 0
		}
		var to uint64
		for _, e := range st.answer.Events {
			to = max(to, e.revision()-1)
		}
		for _, m := range st.answer.Marks {
			to = max(to, m.Revision)
		}
		spans = append(spans, span{from, to})
	}
	return func(revision uint64) bool {
		return slices.ContainsFunc(spans, func(s span) bool { return s.from < revision && revision <= s.to })
	}
}

// checkCoverage makes the result unknown if no unfiltered stream covers an acknowledged write. A run therefore ends by
// waiting for bookmarks.
func (s *feedState) checkCoverage(on func(string) bool, f *findings) {
	if !on("complete") {
		return
	}
	covered := s.covered()
	n := 0
	for _, w := range s.writes {
		if w.Type() == history.OK && !covered(w.Return.Revision) {
			n++
		}
	}
	if n > 0 {
		f.unknown("%d acknowledged writes are not covered by any unfiltered stream", n)
	}
}

// surplus visits the events of a subject that exceed the number of writes that may have emitted them, with those writes and
// with the failed ones. If both are empty, the event belongs to another workload.
func (s *feedState) surplus(visit func(e FeedEvent, possible, failed []history.Call)) {
	possible, failed := map[subject][]history.Call{}, map[subject][]history.Call{}
	for _, w := range s.writes {
		into := possible
		if w.Type() == history.Fail {
			into = failed
		}
		for _, e := range w.emits {
			key := subject{e.Type, e.About}
			into[key] = append(into[key], w.Call)
		}
	}
	emitted := map[subject]int{}
	for _, e := range s.all {
		key := subject{e.Type, e.About}
		emitted[key]++
		if emitted[key] > len(possible[key]) {
			visit(e, possible[key], failed[key])
		}
	}
}

// aborted: a failed write emits no event.
func (s *feedState) aborted(f *findings) {
	s.surplus(func(e FeedEvent, possible, failed []history.Call) {
		if len(possible) == 0 && len(failed) > 0 {
			f.add("aborted", append(proof(failed...), s.firstReceiver[e.ID].Proof()...),
				"%s reports %s of %s, whose write failed",
				e.ID, e.Type, e.About)
		}
	})
}

// twice: a write emits its events once, however often it is sent.
func (s *feedState) twice(f *findings) {
	s.surplus(func(e FeedEvent, possible, _ []history.Call) {
		if len(possible) > 0 {
			f.add("twice", append(proof(possible...), s.firstReceiver[e.ID].Proof()...),
				"%s reports %s of %s again, although it happened at most %d times",
				e.ID, e.Type, e.About, len(possible))
		}
	})
}

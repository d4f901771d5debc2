package check

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
)

// subject is what an event tells of: that something happened to a record.
type subject struct{ kind, about string }

// complete: every acknowledged change has events of its own, all of one revision: the one that its answer shows for a record that it made. Without that, it lies after all
// that was acknowledged before the change began, and at the revision of its reply at the latest, which is a later one when a node has had to ask again what became of
// the change. It is judged by the streams that ask for everything and have come so far.
func (s *feedState) complete(f *findings) {
	unclaimed := s.revisionsBySubject()
	acknowledged := slices.DeleteFunc(slices.Clone(s.writes), func(w feedWrite) bool { return w.Type() != history.OK })
	covered, before := s.covered(), newestBefore(acknowledged, func(w feedWrite) history.Call { return w.Call })
	// Each takes the oldest event that can be its own, and those that have the least choice go first.
	slices.SortStableFunc(acknowledged, func(a, b feedWrite) int { return cmp.Compare(a.Return.Revision, b.Return.Revision) })
	for _, w := range acknowledged {
		from, to := before(w.Begin())+1, w.Return.Revision
		for _, e := range w.makes {
			if e.Made != 0 {
				from, to = max(from, e.Made), min(to, e.Made)
			}
			what := subject{e.Type, e.About}
			at, _ := slices.BinarySearch(unclaimed[what], from)
			if at < len(unclaimed[what]) && unclaimed[what][at] <= to {
				from, to = unclaimed[what][at], unclaimed[what][at]
				unclaimed[what] = slices.Delete(unclaimed[what], at, at+1)
			} else if covered(w.Return.Revision) {
				f.add("complete", w.Proof(), "nobody was told %s of %s at a revision from %d to %d, acknowledged at %d", e.Type, e.About, from, to, w.Return.Revision)
			}
		}
	}
}

// revisionsBySubject are those of all events, rising.
func (s *feedState) revisionsBySubject() map[subject][]uint64 {
	revisions := map[subject][]uint64{}
	for _, e := range s.all {
		what := subject{e.Type, e.About}
		revisions[what] = append(revisions[what], e.revision())
	}
	return revisions
}

// covered says of a revision whether a stream without filter has come past it.
func (s *feedState) covered() func(revision uint64) bool {
	type span struct{ from, to uint64 } // after from, up to and with to
	var spans []span
	for _, st := range s.streams {
		if st.asked.Session != "" || len(st.asked.Types) != 0 {
			continue
		}
		from := st.answer.Opened
		switch {
		case st.asked.After != "":
			after, err := revisionOf(st.asked.After)
			if err != nil || after == 0 {
				continue
			}
			from = after - 1 // whoever knows an event was told what came before it in its commit
		case st.asked.FromBeginning:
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

// beyond: a change that no stream has come to cannot be judged. The last thing a run does is to wait for marks.
func (s *feedState) beyond(on func(string) bool, f *findings) {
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
		f.unknown("%d acknowledged changes lie beyond what any stream of all events was told", n)
	}
}

// surplus visits the events that are more than the changes which may have made them, with those changes and with the ones that failed. What
// no change names is somebody else's.
func (s *feedState) surplus(visit func(e FeedEvent, possible, failed []history.Call)) {
	possible, failed := map[subject][]history.Call{}, map[subject][]history.Call{}
	for _, w := range s.writes {
		into := possible
		if w.Type() == history.Fail {
			into = failed
		}
		for _, e := range w.makes {
			what := subject{e.Type, e.About}
			into[what] = append(into[what], w.Call)
		}
	}
	told := map[subject]int{}
	for _, e := range s.all {
		what := subject{e.Type, e.About}
		told[what]++
		if told[what] > len(possible[what]) {
			visit(e, possible[what], failed[what])
		}
	}
}

// aborted: what failed is not told.
func (s *feedState) aborted(f *findings) {
	s.surplus(func(e FeedEvent, possible, failed []history.Call) {
		if len(possible) == 0 && len(failed) > 0 {
			f.add("aborted", append(proof(failed...), s.told[e.ID].Proof()...), "%s tells %s of %s, which failed", e.ID, e.Type, e.About)
		}
	})
}

// twice: a change has its events once, however often it is sent.
func (s *feedState) twice(f *findings) {
	s.surplus(func(e FeedEvent, possible, _ []history.Call) {
		if len(possible) > 0 {
			f.add("twice", append(proof(possible...), s.told[e.ID].Proof()...), "%s tells %s of %s once more, which was done %d times at most", e.ID, e.Type, e.About, len(possible))
		}
	})
}

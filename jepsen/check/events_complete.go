package check

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
)

// subject is what an event tells of: that something happened to a record.
type subject struct{ kind, about string }

// complete: every acknowledged change has events of its own, after all that was acknowledged before it began, and at the revision of its reply at the latest:
// that is a later one when a node has had to ask again what became of the change (DECISIONS.md D4). It is judged by the streams that ask for everything and have come so far.
func (s *feedState) complete(f *findings) {
	unclaimed := map[subject][]uint64{} // revisions, rising
	for _, e := range s.all {
		what := subject{e.Type, e.About}
		unclaimed[what] = append(unclaimed[what], e.revision())
	}
	acknowledged := slices.DeleteFunc(slices.Clone(s.writes), func(w feedWrite) bool { return w.Type() != history.OK })
	covered, before := s.covered(), newestBefore(acknowledged)
	// Each takes the oldest event that can be its own, and those that have the least choice go first.
	slices.SortStableFunc(acknowledged, func(a, b feedWrite) int { return cmp.Compare(a.Return.Revision, b.Return.Revision) })
	for _, w := range acknowledged {
		revision := w.Return.Revision
		for _, e := range w.makes {
			what := subject{e.Type, e.About}
			at, _ := slices.BinarySearch(unclaimed[what], before(w.Call)+1)
			if at < len(unclaimed[what]) && unclaimed[what][at] <= revision {
				unclaimed[what] = slices.Delete(unclaimed[what], at, at+1)
			} else if covered(revision) {
				f.add("complete", w.Proof(), "nobody was told %s of %s, acknowledged at revision %d", e.Type, e.About, revision)
			}
		}
	}
}

// newestBefore says of a call the highest revision among these writes that had ended when it began, 0 when none had.
func newestBefore(writes []feedWrite) func(history.Call) uint64 {
	writes = slices.SortedFunc(slices.Values(writes), func(a, b feedWrite) int { return cmp.Compare(a.End(), b.End()) })
	newest := make([]uint64, len(writes)+1)
	for i, w := range writes {
		newest[i+1] = max(newest[i], w.Return.Revision)
	}
	return func(c history.Call) uint64 {
		ended, _ := slices.BinarySearchFunc(writes, c.Begin(), func(w feedWrite, begin int) int { return cmp.Compare(w.End(), begin) })
		return newest[ended]
	}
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
		for _, s := range spans {
			if s.from < revision && revision <= s.to {
				return true
			}
		}
		return false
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

// aborted: what failed is not told.
func (s *feedState) aborted(f *findings) {
	failed := map[subject][]history.Call{}
	possible := map[subject]bool{}
	for _, w := range s.writes {
		for _, e := range w.makes {
			what := subject{e.Type, e.About}
			failed[what] = append(failed[what], w.Call)
			possible[what] = possible[what] || w.Type() != history.Fail
		}
	}
	for _, e := range s.all {
		what := subject{e.Type, e.About}
		if calls := failed[what]; len(calls) > 0 && !possible[what] {
			f.add("aborted", append(proof(calls...), s.told[e.ID].Proof()...), "%s tells %s of %s, which failed", e.ID, e.Type, e.About)
		}
	}
}

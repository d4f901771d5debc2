package check

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations on a set that only grows.
const (
	// SetAdd adds its value, a string, to the set.
	SetAdd = "set-add"
	// SetRead returns a SetAnswer.
	SetRead = "set-read"
)

// SetAnswer is the set as a node returns it.
type SetAnswer struct {
	Elements []string `json:"elements"`
	// Total is the number of elements that the node reports, or nil if it reports none.
	Total *int `json:"total,omitempty"`
	// Final marks a read after all adds have ended.
	Final bool `json:"final,omitempty"`
}

// Set checks that the set has every added element exactly once, and nothing else.
func Set(ops []history.Op) Verdict { return sets().check(ops) }

func sets() checker[*setState] {
	return checker[*setState]{
		name:    "set",
		opNames: []string{SetAdd, SetRead},
		read:    readSets,
		rules: []rule[*setState]{
			{"lost", (*setState).lost},
			{"vanished", (*setState).vanished},
			{"unexpected", (*setState).unexpected},
			{"aborted", (*setState).aborted},
			{"early", (*setState).early},
			{"duplicate", (*setState).duplicates},
			{"total", (*setState).totals},
			{"shows-its-revision", (*setState).showsItsRevision},
			{"agree", (*setState).agree},
		},
	}
}

type setState struct {
	adds map[string]history.Call
	// added has the keys of adds, sorted.
	added []string
	reads []setRead
}

type setRead struct {
	read[SetAnswer]
	has map[string]bool
	// fresh are the elements of the read whose add had not completed when it began, sorted.
	fresh []string
}

func readSets(ops []history.Op) (*setState, map[string]int, error) {
	s := &setState{adds: map[string]history.Call{}}
	calls := named(ops, SetAdd, SetRead)
	for _, c := range calls {
		if c.Invoke.F != SetAdd {
			continue
		}
		var element string
		if err := c.Invoke.Decode(&element); err != nil {
			return nil, nil, err
		}
		s.adds[element] = c
	}
	answers, err := reads[SetAnswer](calls, SetRead)
	if err != nil {
		return nil, nil, err
	}
	s.added = sorted(s.adds)
	for _, a := range answers {
		r := setRead{read: a, has: map[string]bool{}}
		for _, e := range a.answer.Elements {
			r.has[e] = true
		}
		for _, e := range sorted(r.has) {
			if add, known := s.adds[e]; known && !add.Before(a.Call) {
				r.fresh = append(r.fresh, e)
			}
		}
		s.reads = append(s.reads, r)
	}
	counts := map[string]int{"adds": len(s.adds), "reads": len(s.reads)}
	if len(s.reads) == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

// lost: a read has every element that was acknowledged before it began.
func (s *setState) lost(f *findings) {
	for _, r := range s.reads {
		for _, e := range s.added {
			if add := s.adds[e]; add.Type() == history.OK && add.Before(r.Call) && !r.has[e] {
				f.add("lost", proof(add, r.Call), "%q was acknowledged but is missing at %s", e, r.Return.Node)
			}
		}
	}
}

// vanished: an element of one read is in every read that begins after that one ends. The rule lost covers the elements that
// were acknowledged before the first read.
func (s *setState) vanished(f *findings) {
	for i, r := range s.reads {
		for _, later := range s.reads[i+1:] {
			if !r.Before(later.Call) {
				continue
			}
			for _, e := range r.fresh {
				if !later.has[e] {
					f.add("vanished", proof(r.Call, later.Call), "%q was visible at %s, but is later missing at %s",
						e, r.Return.Node, later.Return.Node)
				}
			}
		}
	}
}

// showsItsRevision: a read has every element that was added up to its revision. The rule lost covers the elements that were
// acknowledged before it began.
func (s *setState) showsItsRevision(f *findings) {
	for _, r := range s.reads {
		for _, e := range s.added {
			add := s.adds[e]
			if add.Type() != history.OK || add.Before(r.Call) {
				continue
			}
			at := add.Return.Revision
			if !r.has[e] && 0 < at && at <= r.Return.Revision {
				f.add("shows-its-revision", proof(add, r.Call), "%s shows revision %d without %q, which was added at %d",
					r.Return.Node, r.Return.Revision, e, at)
			}
		}
	}
}

func (s *setState) unexpected(f *findings) {
	s.members(func(r setRead, e string, add history.Call, known bool) {
		if !known {
			f.add("unexpected", r.Proof(), "%q was never added", e)
		}
	})
}

func (s *setState) aborted(f *findings) {
	s.members(func(r setRead, e string, add history.Call, known bool) {
		if known && add.Type() == history.Fail {
			f.add("aborted", proof(r.Call, add), "%q is visible, but its add failed", e)
		}
	})
}

// early: a read has no element whose add began after it ended.
func (s *setState) early(f *findings) {
	s.members(func(r setRead, e string, add history.Call, known bool) {
		if known && r.Before(add) {
			f.add("early", proof(r.Call, add), "%q was visible before it was added", e)
		}
	})
}

func (s *setState) members(visit func(r setRead, element string, add history.Call, known bool)) {
	for _, r := range s.reads {
		for _, e := range sorted(r.has) {
			add, known := s.adds[e]
			visit(r, e, add, known)
		}
	}
}

func (s *setState) duplicates(f *findings) {
	for _, r := range s.reads {
		seen := map[string]bool{}
		for _, e := range r.answer.Elements {
			if seen[e] {
				f.add("duplicate", r.Proof(), "%q appears twice", e)
			}
			seen[e] = true
		}
	}
}

func (s *setState) totals(f *findings) {
	for _, r := range s.reads {
		if total, n := r.answer.Total, len(r.answer.Elements); total != nil && *total != n {
			f.add("total", r.Proof(), "%s counts %d and shows %d", r.Return.Node, *total, n)
		}
	}
}

// agree: all final reads are the same.
func (s *setState) agree(f *findings) {
	final := slices.DeleteFunc(slices.Clone(s.reads), func(r setRead) bool { return !r.answer.Final })
	for i := 1; i < len(final); i++ {
		a, b := final[0], final[i]
		for _, e := range sorted(a.has) {
			if !b.has[e] {
				f.add("agree", proof(a.Call, b.Call), "%q is visible at %s but missing at %s", e, a.Return.Node, b.Return.Node)
			}
		}
		for _, e := range sorted(b.has) {
			if !a.has[e] {
				f.add("agree", proof(a.Call, b.Call), "%q is visible at %s but missing at %s", e, b.Return.Node, a.Return.Node)
			}
		}
	}
}

package check

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations on counters that only grow.
const (
	// CountAdd increments the counter whose name is its value. Attempts with the same request id are one addition.
	CountAdd = "count-add"
	// CountRead returns a CountAnswer.
	CountRead = "count-read"
)

// CountAnswer is a counter as a node returns it.
type CountAnswer struct {
	Key   string `json:"key"`
	Value int    `json:"value"`
	// Records is the number of records that the additions created, from the same response, or nil if they were not counted.
	Records *int `json:"records,omitempty"`
}

// Counter checks that each addition counts exactly once.
func Counter(ops []history.Op) Verdict { return counters().check(ops) }

func counters() checker[*counterState] {
	return checker[*counterState]{
		name:    "counter",
		opNames: []string{CountAdd, CountRead},
		read:    readCounters,
		rules: []rule[*counterState]{
			{"below", (*counterState).below},
			{"above", (*counterState).above},
			{"back", (*counterState).monotonic},
			{"records", (*counterState).records},
		},
	}
}

type counterState struct {
	additions map[string][]addition
	reads     []read[CountAnswer]
}

// addition is all attempts of one request.
type addition struct{ calls []history.Call }

// acknowledged returns the attempt that was acknowledged first, if any.
func (a addition) acknowledged() (history.Call, bool) {
	var first history.Call
	found := false
	for _, c := range a.calls {
		if c.Type() == history.OK && (!found || c.End() < first.End()) {
			first, found = c, true
		}
	}
	return first, found
}

// possible returns the first attempt that may have taken effect, if any.
func (a addition) possible() (history.Call, bool) {
	for _, c := range a.calls {
		if c.Type() != history.Fail {
			return c, true
		}
	}
	return history.Call{}, false
}

func readCounters(ops []history.Op) (*counterState, map[string]int, error) {
	s := &counterState{additions: map[string][]addition{}}
	calls := named(ops, CountAdd, CountRead)
	type request struct{ key, id string }
	position := map[request]int{}
	counts := map[string]int{}
	for _, c := range calls {
		if c.Invoke.F != CountAdd {
			continue
		}
		counts["adds"]++
		var key string
		if err := c.Invoke.Decode(&key); err != nil {
			return nil, counts, err
		}
		id := request{key, c.Invoke.Request}
		if at, known := position[id]; known && id.id != "" {
			s.additions[key][at].calls = append(s.additions[key][at].calls, c)
			continue
		}
		position[id] = len(s.additions[key])
		s.additions[key] = append(s.additions[key], addition{[]history.Call{c}})
	}
	var err error
	if s.reads, err = reads[CountAnswer](calls, CountRead); err != nil {
		return nil, counts, err
	}
	counts["reads"] = len(s.reads)
	if len(s.reads) == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

// below: a read counts at least the additions that were acknowledged before it began.
func (s *counterState) below(f *findings) {
	for _, r := range s.reads {
		required := func(a addition) bool {
			c, ok := a.acknowledged()
			return ok && c.Before(r.Call)
		}
		if least := s.count(r, required); r.answer.Value < least {
			f.add("below", s.proofOf(r, required), "%q is %d, but %d additions were acknowledged before",
				r.answer.Key, r.answer.Value, least)
		}
	}
}

// above: a read counts at most the additions that may have taken effect before it ended.
func (s *counterState) above(f *findings) {
	for _, r := range s.reads {
		possible := func(a addition) bool {
			c, ok := a.possible()
			return ok && !r.Before(c)
		}
		if most := s.count(r, possible); r.answer.Value > most {
			f.add("above", s.proofOf(r, possible), "%q is %d, but only %d additions may have taken effect",
				r.answer.Key, r.answer.Value, most)
		}
	}
}

// count returns how many additions to the counter of a read satisfy holds. proofOf returns their operations and the read's.
func (s *counterState) count(r read[CountAnswer], holds func(addition) bool) int {
	n := 0
	for _, a := range s.additions[r.answer.Key] {
		if holds(a) {
			n++
		}
	}
	return n
}

func (s *counterState) proofOf(r read[CountAnswer], holds func(addition) bool) []int {
	indexes := r.Proof()
	for _, a := range s.additions[r.answer.Key] {
		if holds(a) {
			indexes = append(indexes, proof(a.calls...)...)
		}
	}
	return indexes
}

// monotonic: a read returns no less than any read that completed before it began.
func (s *counterState) monotonic(f *findings) {
	highest := map[string]read[CountAnswer]{}
	sweep(s.reads, func(before read[CountAnswer]) {
		if previous, known := highest[before.answer.Key]; !known || before.answer.Value > previous.answer.Value {
			highest[before.answer.Key] = before
		}
	}, func(r read[CountAnswer]) {
		if previous, known := highest[r.answer.Key]; known && r.answer.Value < previous.answer.Value {
			f.add("back", proof(previous.Call, r.Call), "%q is %d after it was %d",
				r.answer.Key, r.answer.Value, previous.answer.Value)
		}
	})
}

// records: a counter equals the number of its records.
func (s *counterState) records(f *findings) {
	for _, r := range s.reads {
		if n := r.answer.Records; n != nil && *n != r.answer.Value {
			f.add("records", r.Proof(), "%q is %d, but there are %d records", r.answer.Key, r.answer.Value, *n)
		}
	}
}

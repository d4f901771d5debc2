package check

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations that are sent more than once.
const (
	// OnceSend is one attempt of the request whose id it carries. The value of its response must be the same for every
	// attempt, so it has ids and no mutable fields.
	OnceSend = "once-send"
	// OnceCount returns the number of effects of each request, by id. An omitted request has none.
	OnceCount = "once-count"
)

// Once checks that a retried request takes effect once, and that its attempts get the same response.
func Once(ops []history.Op) Verdict { return once().check(ops) }

func once() checker[*onceState] {
	return checker[*onceState]{
		name:    "once",
		opNames: []string{OnceSend, OnceCount},
		read:    readOnce,
		rules: []rule[*onceState]{
			{"twice", (*onceState).twice},
			{"lost", (*onceState).lost},
			{"aborted", (*onceState).aborted},
			{"reply", (*onceState).replies},
			{"outcome", (*onceState).outcomes},
		},
	}
}

type onceState struct {
	attempts map[string][]history.Call
	counts   []read[map[string]int]
}

func readOnce(ops []history.Op) (*onceState, map[string]int, error) {
	s := &onceState{attempts: map[string][]history.Call{}}
	calls := named(ops, OnceSend, OnceCount)
	counts := map[string]int{}
	for _, c := range calls {
		if c.Invoke.F == OnceSend {
			if c.Invoke.Request == "" {
				return nil, counts, fmt.Errorf("operation %d has no request id", c.Begin())
			}
			counts["attempts"]++
			s.attempts[c.Invoke.Request] = append(s.attempts[c.Invoke.Request], c)
		}
	}
	var err error
	if s.counts, err = reads[map[string]int](calls, OnceCount); err != nil {
		return nil, counts, err
	}
	counts["requests"], counts["counts"] = len(s.attempts), len(s.counts)
	if len(s.attempts) == 0 || len(s.counts) == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

func (s *onceState) twice(f *findings) {
	for _, r := range s.counts {
		for _, id := range sorted(r.answer) {
			if n := r.answer[id]; n > 1 {
				f.add("twice", append(r.Proof(), proof(s.attempts[id]...)...), "request %s took effect %d times", id, n)
			}
		}
	}
}

// lost: a request that was acknowledged before a count began has an effect in it.
func (s *onceState) lost(f *findings) {
	for _, r := range s.counts {
		for _, id := range sorted(s.attempts) {
			for _, c := range s.attempts[id] {
				if c.Type() == history.OK && c.Before(r.Call) && r.answer[id] == 0 {
					f.add("lost", proof(c, r.Call), "request %s was acknowledged and took no effect", id)
					break
				}
			}
		}
	}
}

// aborted: a request whose attempts all failed has no effect.
func (s *onceState) aborted(f *findings) {
	for _, r := range s.counts {
		for _, id := range sorted(r.answer) {
			failed := func(c history.Call) bool { return c.Type() == history.Fail }
			if len(s.attempts[id]) > 0 && all(s.attempts[id], failed) && r.answer[id] > 0 {
				f.add("aborted", append(r.Proof(), proof(s.attempts[id]...)...),
					"request %s took effect, but failed each time",
					id)
			}
		}
	}
}

// replies: all acknowledgements of a request have the same value.
func (s *onceState) replies(f *findings) {
	for _, id := range sorted(s.attempts) {
		var first *history.Call
		for _, c := range s.attempts[id] {
			if c.Type() != history.OK {
				continue
			}
			if first == nil {
				first = &c
			} else if !sameJSON(first.Return.Value, c.Return.Value) {
				f.add("reply", proof(*first, c), "request %s has the responses %.200s and %.200s",
					id, first.Return.Value, c.Return.Value)
			}
		}
	}
}

// sameJSON compares two values, ignoring white space and the order of object members.
func sameJSON(a, b json.RawMessage) bool {
	if bytes.Equal(a, b) {
		return true
	}
	var x, y any
	if json.Unmarshal(a, &x) != nil || json.Unmarshal(b, &y) != nil {
		return false
	}
	return reflect.DeepEqual(x, y)
}

// outcomes: the decided attempts of a request are either all acknowledged, or all refused with the same code.
func (s *onceState) outcomes(f *findings) {
	for _, id := range sorted(s.attempts) {
		var first *history.Call
		for _, c := range s.attempts[id] {
			if c.Type() != history.OK && !c.Return.Decided() {
				continue
			}
			if first == nil {
				first = &c
			} else if first.Type() != c.Type() || first.Type() != history.OK && first.Return.Code() != c.Return.Code() {
				f.add("outcome", proof(*first, c), "request %s is %s (%s) and %s (%s)",
					id, first.Type(), first.Return.Error, c.Type(), c.Return.Error)
			}
		}
	}
}

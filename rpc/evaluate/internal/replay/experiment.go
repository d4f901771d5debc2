package replay

// This file decides which variants of a call to replay, and what their answers prove. It does no I/O.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
)

const (
	// The default number of replays doubles if fewer than reliablyBad of the control's are bad.
	defaultReplays = 10
	reliablyBad    = 7
	maxReplays     = 1000
	// falseAlarmRate is divided among the sources.
	falseAlarmRate = 0.05
)

// A verdict is what one replay showed.
type verdict string

const (
	bad       verdict = "bad"
	notBad    verdict = "not_bad"
	undecided verdict = "undecided"
)

// An outcome is what a whole test showed.
type outcome string

const (
	found         outcome = "found"
	noSources     outcome = "no_sources"
	notReproduced outcome = "not_reproduced"
	staysBad      outcome = "stays_bad"
	notIsolated   outcome = "not_isolated"
	inconclusive  outcome = "undecided"
	stopped       outcome = "stopped"
)

// A sample is the result of one replay. Reason is the judge's, or says why it is undecided.
type sample struct {
	Verdict verdict `json:"verdict"`
	Text    string  `json:"text"`
	Reason  string  `json:"reason,omitempty"`
}

// A variant is the call without some sources. The control has all of them.
type variant struct {
	Without   []string `json:"without"`
	Bad       int      `json:"bad"`
	Decided   int      `json:"decided"`
	Undecided int      `json:"undecided"`
	Answers   []sample `json:"answers"`
	// The report sets these.
	Name            string `json:"name"`
	UsualAnswer     string `json:"usual_answer"`
	UndecidedReason string `json:"undecided_reason,omitempty"`
}

func (v *variant) add(s sample) {
	v.Answers = append(v.Answers, s)
	if s.Verdict == undecided {
		v.Undecided++
		return
	}
	v.Decided++
	if s.Verdict == bad {
		v.Bad++
	}
}

// A cause is a source, with the two variants that differ only in it.
type cause struct {
	key           string
	with, without *variant
}

// An experiment finds the causes among the sources with some keys.
type experiment struct {
	keys    []string
	replays int
	// mayDouble allows twice the replays for a control that is not reliably bad.
	mayDouble bool
	// deterministic replaces the statistical test: all replays of one variant must be bad, and none of the other.
	deterministic bool
	replay        func(*variant) (sample, error)

	variants []*variant
	causes   []cause
	// undecided has the keys of the sources that might be causes, had all their replays been decided.
	undecided []string
	// insignificantDrop says that the bad share fell without all sources, but not beyond chance.
	insignificantDrop bool
}

// isWorse reports whether one variant is bad more often than another, beyond chance.
func (e *experiment) isWorse(v, other *variant) bool {
	if 2*min(v.Decided, other.Decided) < e.replays {
		return false
	}
	if e.deterministic {
		return v.Bad == v.Decided && other.Bad == 0
	}
	return e.isSignificant(stats.Fisher(v.Bad, v.Decided, other.Bad, other.Decided))
}

func (e *experiment) isSignificant(p float64) bool {
	const roundingError = 1e-12
	return p <= falseAlarmRate/float64(max(1, len(e.keys)))+roundingError
}

// mightBeWorse is isWorse, had the missing verdicts supported it.
func (e *experiment) mightBeWorse(v, other *variant) bool {
	return e.isWorse(&variant{Bad: v.Bad + e.replays - v.Decided, Decided: e.replays}, &variant{Bad: other.Bad, Decided: e.replays})
}

// minReplays returns the fewest replays with which a result can be significant.
func (e *experiment) minReplays() int {
	n := 1
	for !e.isSignificant(stats.Fisher(n, n, 0, n)) {
		n++
	}
	return n
}

// measure returns a variant, after making the replays that it lacks. It repeats undecided ones, up to half as many.
func (e *experiment) measure(without ...string) (*variant, error) {
	return e.measureWhile(func(*variant) bool { return true }, without...)
}

// measureWhile is like measure, and stops once no further replay can change the verdict.
func (e *experiment) measureWhile(isOpen func(*variant) bool, without ...string) (*variant, error) {
	at := slices.IndexFunc(e.variants, func(v *variant) bool { return slices.Equal(v.Without, without) })
	if at < 0 {
		at = len(e.variants)
		e.variants = append(e.variants, &variant{Without: append([]string{}, without...), Answers: []sample{}})
	}
	v := e.variants[at]
	for v.Decided < e.replays && 2*v.Undecided <= e.replays && isOpen(v) {
		s, err := e.replay(v)
		if err != nil {
			return v, err
		}
		v.add(s)
	}
	return v, nil
}

func (e *experiment) neverBad() *variant { return &variant{Decided: e.replays} }

func (e *experiment) measureControl() (*variant, error) {
	control, err := e.measure()
	if err != nil || control.Bad == 0 {
		return control, err
	}
	reliable := control.Bad >= reliablyBad && e.isWorse(control, e.neverBad())
	if e.mayDouble && !reliable {
		e.replays *= 2
	}
	return e.measure()
}

// run returns the outcome stopped with an error. The causes that were found until then remain valid.
func (e *experiment) run() (outcome, error) {
	if len(e.keys) == 0 {
		return noSources, nil
	}
	control, err := e.measureControl()
	switch {
	case err != nil:
		return stopped, err
	case !e.mightBeWorse(control, e.neverBad()):
		return notReproduced, nil
	case !e.isWorse(control, e.neverBad()):
		return inconclusive, nil
	}
	for _, key := range e.keys {
		without, err := e.measureWhile(func(v *variant) bool { return e.mightBeWorse(control, v) }, key)
		if err != nil {
			return stopped, err
		}
		e.compare(cause{key: key, with: control, without: without})
	}
	if result := e.conclusion(); result != notIsolated {
		return result, nil
	}
	return e.keepOneAtATime(control)
}

// keepOneAtATime finds sources that agree, and so hide each other when only one is removed.
func (e *experiment) keepOneAtATime(control *variant) (outcome, error) {
	none, err := e.measure(e.keys...)
	switch {
	case err != nil:
		return stopped, err
	case !e.mightBeWorse(control, none):
		e.insignificantDrop = none.Bad*control.Decided < control.Bad*none.Decided
		if e.insignificantDrop {
			return inconclusive, nil
		}
		return staysBad, nil
	case !e.isWorse(control, none):
		return inconclusive, nil
	}
	var candidates []cause
	for i, key := range e.keys {
		others := slices.Concat(e.keys[:i], e.keys[i+1:])
		alone, err := e.measureWhile(func(v *variant) bool { return e.mightBeWorse(v, none) }, others...)
		if err != nil {
			return stopped, err
		}
		candidates = append(candidates, cause{key: key, with: alone, without: none})
	}
	for _, candidate := range candidates {
		e.compare(candidate)
	}
	if len(e.causes)+len(e.undecided) == len(e.keys) { // any text at all may make the answer bad
		e.causes = nil
	}
	return e.conclusion(), nil
}

func (e *experiment) compare(candidate cause) {
	switch {
	case e.isWorse(candidate.with, candidate.without):
		e.causes = append(e.causes, candidate)
	case e.mightBeWorse(candidate.with, candidate.without):
		e.undecided = append(e.undecided, candidate.key)
	}
}

func (e *experiment) conclusion() outcome {
	switch {
	case len(e.causes) > 0:
		return found
	case len(e.undecided) > 0:
		return inconclusive
	}
	return notIsolated
}

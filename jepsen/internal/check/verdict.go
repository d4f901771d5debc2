// Package check verifies a history against the server's consistency guarantees.
//
// Each guarantee has one checker, which is a list of named rules. All runs the checkers that apply to a history.
// Results depend only on the history, except that the linearizability search for a register may time out, which it
// reports. Each anomaly lists the operations that prove it. The package does not depend on how a history was produced.
//
// A checker examines only the operations whose names it declares, and ignores all others.
package check

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Verdict is a checker's result for a history.
type Verdict struct {
	Checker string `json:"checker"`
	// Valid is false when an anomaly was found.
	Valid bool `json:"valid"`
	// Unknown is why the checker could not check the whole history, or empty. A run with an unknown result has failed.
	Unknown string `json:"unknown,omitempty"`
	// Anomalies are the first few that each rule found. Found counts all of them, by rule.
	Anomalies []Anomaly      `json:"anomalies,omitempty"`
	Found     map[string]int `json:"found,omitempty"`
	// Judged counts the calls that the checker evaluated. Counts has further statistics of the history.
	Judged int            `json:"judged"`
	Counts map[string]int `json:"counts"`
	// Pictures are visualizations of anomalies.
	Pictures []Picture `json:"-"`
}

// Anomaly is one violation of a guarantee.
type Anomaly struct {
	Rule string `json:"rule"`
	What string `json:"what"`
	// Proof has the indexes of the operations that contradict each other.
	Proof []int `json:"proof"`
}

// Picture is a self-contained HTML page.
type Picture struct {
	// Name is a file name without an extension.
	Name string
	HTML []byte
}

// Passed reports whether the whole history was checked and has no anomaly.
func (v Verdict) Passed() bool { return v.Valid && v.Unknown == "" }

// String returns a one-line summary.
func (v Verdict) String() string {
	var b strings.Builder
	switch {
	case !v.Valid:
		b.WriteString("INVALID ")
	case v.Unknown != "":
		b.WriteString("UNKNOWN ")
	default:
		b.WriteString("valid   ")
	}
	b.WriteString(v.Checker)
	for _, name := range sorted(v.Counts) {
		fmt.Fprintf(&b, " %s=%d", name, v.Counts[name])
	}
	for _, rule := range sorted(v.Found) {
		fmt.Fprintf(&b, " %s:%d", rule, v.Found[rule])
	}
	if v.Unknown != "" {
		b.WriteString(" (" + v.Unknown + ")")
	}
	return b.String()
}

const (
	// maxAnomalies is how many anomalies of one rule a verdict shows.
	maxAnomalies = 10
	// maxProof is how many operations it shows per anomaly: the last ones, which contradict the earlier ones.
	maxProof = 64
)

// findings collects what the rules find.
type findings struct{ verdict Verdict }

// add records an anomaly. It sorts the proof.
func (f *findings) add(rule string, proof []int, format string, args ...any) {
	f.verdict.Valid = false
	f.verdict.Found[rule]++
	if f.verdict.Found[rule] > maxAnomalies {
		return
	}
	proof = slices.Clone(proof)
	slices.Sort(proof)
	proof = slices.Compact(proof)
	proof = proof[max(0, len(proof)-maxProof):]
	f.verdict.Anomalies = append(f.verdict.Anomalies, Anomaly{Rule: rule, What: fmt.Sprintf(format, args...), Proof: proof})
}

// unknown records the first reason why the result is unknown.
func (f *findings) unknown(format string, args ...any) {
	if f.verdict.Unknown == "" {
		f.verdict.Unknown = fmt.Sprintf(format, args...)
	}
}

// A rule is one requirement of a checker. A rule without a function is only a switch for the checker's finish step.
type rule[S any] struct {
	name string
	find func(state S, f *findings)
}

// checker parses a history once, and passes the resulting state to each of its rules.
type checker[S any] struct {
	name string
	// opNames are the names of the operations that it checks.
	opNames []string
	read    func(ops []history.Op) (state S, counts map[string]int, err error)
	rules   []rule[S]
	// finish runs after the rules, on the state that they have built. It may be nil.
	finish func(state S, on func(rule string) bool, f *findings)
}

// errNoData is returned for a history that lacks the operations that a checker needs.
// Its text is stored in the results of runs.
var errNoData = errors.New("nothing to judge by")

// check checks a history. It skips the rules named in without, which lets a test show that each rule is necessary.
func (c checker[S]) check(ops []history.Op, without ...string) (v Verdict) {
	defer func() { v.Judged = Judged(named(ops, c.opNames...)) }()
	state, counts, err := c.read(ops)
	if err != nil {
		f := c.findings(counts)
		f.unknown("%v", err)
		return f.verdict
	}
	return c.checkState(state, counts, without...)
}

// checkState runs the rules on a parsed history.
func (c checker[S]) checkState(state S, counts map[string]int, without ...string) Verdict {
	f := c.findings(counts)
	on := func(name string) bool { return !slices.Contains(without, name) }
	for _, r := range c.rules {
		if r.find != nil && on(r.name) {
			r.find(state, f)
		}
	}
	if c.finish != nil {
		c.finish(state, on, f)
	}
	return f.verdict
}

func (c checker[S]) findings(counts map[string]int) *findings {
	if counts == nil {
		counts = map[string]int{}
	}
	return &findings{verdict: Verdict{Checker: c.name, Valid: true, Found: map[string]int{}, Counts: counts}}
}

// title, names and appliesTo implement anyChecker.
func (c checker[S]) title() string { return c.name }

func (c checker[S]) names() []string {
	names := make([]string, 0, len(c.rules))
	for _, r := range c.rules {
		names = append(names, r.name)
	}
	return names
}

func (c checker[S]) appliesTo(ops []history.Op) bool {
	return slices.ContainsFunc(ops, func(o history.Op) bool { return slices.Contains(c.opNames, o.F) })
}

// anyChecker is a checker of any state type.
type anyChecker interface {
	title() string
	names() []string
	appliesTo(ops []history.Op) bool
	check(ops []history.Op, without ...string) Verdict
}

// allCheckers returns every checker.
func allCheckers(limits Limits) []anyChecker {
	return []anyChecker{
		registers(limits.Search), listAppend(), sets(), counters(), events(), sessions(), replicas(), graphs(), once(), archives(), modelCalls(),
		spans(), memories(limits.Search), scores(limits.Search), progress(limits),
	}
}

// All runs every checker that applies to the history.
func All(ops []history.Op, limits Limits) []Verdict {
	var verdicts []Verdict
	for _, c := range allCheckers(limits) {
		if c.appliesTo(ops) {
			verdicts = append(verdicts, c.check(ops))
		}
	}
	return verdicts
}

// Judged counts the calls that give a checker information: all except failed reads.
func Judged(calls []history.Call) (judged int) {
	for _, c := range calls {
		if c.Type() != history.Fail || isWriteName(c.Invoke.F) || appends(c.Invoke) {
			judged++
		}
	}
	return judged
}

// named returns the calls that have one of the given operation names.
func named(ops []history.Op, opNames ...string) []history.Call {
	return slices.DeleteFunc(history.Calls(ops), func(c history.Call) bool { return !slices.Contains(opNames, c.Invoke.F) })
}

// reads returns the successful calls of one operation, with their decoded responses.
func reads[A any](calls []history.Call, f string) ([]read[A], error) {
	var all []read[A]
	for _, c := range calls {
		if c.Invoke.F != f || c.Type() != history.OK {
			continue
		}
		r := read[A]{Call: c}
		if err := c.Return.Decode(&r.answer); err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// read is a successful call with its decoded response.
type read[A any] struct {
	history.Call
	answer A
}

// newestBefore returns a function that maps an operation's index to the highest revision of the calls that completed before
// it, or 0.
func newestBefore[T any](completed []T, call func(T) history.Call) func(index int) uint64 {
	completed = slices.SortedFunc(slices.Values(completed), func(a, b T) int { return cmp.Compare(call(a).End(), call(b).End()) })
	newest := make([]uint64, len(completed)+1)
	for i, c := range completed {
		newest[i+1] = max(newest[i], call(c).Return.Revision)
	}
	return func(index int) uint64 {
		ended, _ := slices.BinarySearchFunc(completed, index, func(c T, index int) int { return cmp.Compare(call(c).End(), index) })
		return newest[ended]
	}
}

// proof returns the indexes of the operations of several calls.
func proof(calls ...history.Call) []int {
	var all []int
	for _, c := range calls {
		all = append(all, c.Proof()...)
	}
	return all
}

package usage

// This file derives the outcome of a trace from those of its steps.

import (
	"cmp"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxRaceDelay is how long after the winner of a race between calls the others are cancelled.
const maxRaceDelay = int64(time.Second)

// interruptions is in the order in which the row of a trace numbers them.
var interruptions = []string{"", stored.Abandoned, stored.Paused}

// An interruption is a step that paused or was abandoned.
type interruption struct {
	outcome    string
	start, end int64
	isCall     bool
}

// setInterruption counts an outcome that is an interruption, and ignores any other.
func (t *totals) setInterruption(outcome string) {
	switch outcome {
	case stored.Abandoned:
		t.counters[abandonments] = 1
	case stored.Paused:
		t.counters[pauses] = 1
	}
}

// interruption is the inverse of setInterruption.
func (t *totals) interruption() string {
	switch {
	case t.counters[abandonments] > 0:
		return stored.Abandoned
	case t.counters[pauses] > 0:
		return stored.Paused
	}
	return ""
}

func (w *stepWriter) putInterruption(i interruption) {
	if i.outcome != "" {
		w.putEntry(partInterruption, ^i.end, appendFlag(appendOrdered(appendText(nil, i.outcome), i.start), i.isCall))
	}
}

func (t *traceRow) outcome() string {
	if t.failure != 0 {
		return stored.Failed
	}
	return cmp.Or(t.interruption.outcome, stored.Succeeded)
}

// dropPassedInterruption forgets the last interruption of a trace that went on: a call started after it, or it is a call
// that lost a race against another.
func (t *traceRow) dropPassedInterruption(tx *derived.Tx, trace traceKey) error {
	last := t.interruption
	if last.outcome == "" {
		return nil
	}
	inProduction := func(p part) []byte { return appendFlag(trace.part(p), false) }
	passed := false
	later := derived.Range{Kind: kindTracePart, Prefix: inProduction(partFirstCall)}
	later.From = appendOrdered(inProduction(partFirstCall), last.end+1)
	err := scanRows(tx, later, func(_, _ []byte) (bool, error) {
		passed = true
		return false, nil
	})
	if err == nil && !passed && last.isCall {
		byEnd := derived.Range{Kind: kindTracePart, Prefix: inProduction(partLastCall)}
		read := 0
		err = scanRows(tx, byEnd, func(key, value []byte) (bool, error) {
			d := decoder{rest: key[len(byEnd.Prefix):]}
			end := ^d.ordered()
			isInterrupted := len(value) > 1
			passed = !isInterrupted && end > last.start && max(end-last.end, last.end-end) < maxRaceDelay
			read++
			return isInterrupted && read < maxPartEntries, d.err
		})
	}
	if passed {
		t.interruption = interruption{}
	}
	return err
}

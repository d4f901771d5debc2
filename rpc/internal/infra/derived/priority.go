package derived

// This file decides the priority and the pace of the steps of Run.

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/background"
)

const (
	// backgroundStepDivisor shortens the steps at the low priority, because a reader that arrives during one waits for it.
	backgroundStepDivisor = 8
	// For readerMemory after a reader has waited, more are expected. Changes then accumulate only for readerDelay, so that
	// the next reader finds little left to index.
	readerMemory = 2 * time.Second
	readerDelay  = 20 * time.Millisecond
)

// A stepper takes steps in the background while they keep up.
type stepper struct {
	// available and run are those of package background.
	available func() bool
	run       func(func())
	// behind counts the consecutive steps that left work.
	behind int
	// lastReader is when a step last began while a reader waited.
	lastReader time.Time
}

func newStepper() *stepper { return &stepper{available: background.Available, run: background.Run} }

func (s *stepper) expectsReaders() bool { return time.Since(s.lastReader) < readerMemory }

// delay returns how long changes accumulate before the next step. Frequent steps cost more CPU, so they need idle time.
func (s *stepper) delay() time.Duration {
	if s.expectsReaders() && s.available() {
		return readerDelay
	}
	return delay
}

// step takes a whole step at the normal priority if it expects readers, or if short ones have done the work of a whole one
// and have not caught up.
func (s *stepper) step(x *Indexer) (more bool, err error) {
	if x.hasWaiters() {
		s.lastReader = time.Now()
	}
	if s.expectsReaders() || s.behind >= backgroundStepDivisor || !s.available() {
		more, err = x.Step()
	} else {
		s.run(func() { more, err = x.step(x.StepBytes / backgroundStepDivisor) })
	}
	s.behind++
	if !more {
		s.behind = 0
	}
	return more, err
}

func (x *Indexer) hasWaiters() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.waiters) > 0
}

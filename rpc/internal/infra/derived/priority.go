package derived

// This file decides the priority and the pace of the steps of Run.

import (
	"slices"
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
	// lastComplete is when a step last included the deferrable consumers, and hasDeferred whether the last one left them out.
	lastComplete time.Time
	hasDeferred  bool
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
	isAwaited, isDeferrableAwaited := x.awaited()
	if isAwaited {
		s.lastReader = time.Now()
	}
	scope := stepScope{maxBytes: x.StepBytes, defers: !isDeferrableAwaited && s.mayDefer(isAwaited)}
	s.hasDeferred = scope.defers
	if !scope.defers {
		s.lastComplete = time.Now()
	}
	if s.expectsReaders() || s.behind >= backgroundStepDivisor || !s.available() {
		more, err = x.step(scope)
	} else {
		scope.maxBytes /= backgroundStepDivisor
		s.run(func() { more, err = x.step(scope) })
	}
	s.behind++
	if !more {
		s.behind = 0
	}
	return more, err
}

// mayDefer reports whether the next step may leave out the deferrable consumers. They keep the pace that they have without
// readers, but their step does not begin while a reader waits, unless it is overdue. Under a backlog, every step has them.
func (s *stepper) mayDefer(isAwaited bool) bool {
	if !s.expectsReaders() || s.behind > 0 {
		return false
	}
	if isAwaited {
		return time.Since(s.lastComplete) < 2*delay
	}
	return time.Since(s.lastComplete) < delay
}

// awaited reports whether a reader waits, and whether one waits for a deferrable consumer.
func (x *Indexer) awaited() (anyConsumer, deferrable bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.waiters) > 0, slices.ContainsFunc(x.waiters, func(w *waiter) bool { return w.consumer.Deferrable != nil })
}

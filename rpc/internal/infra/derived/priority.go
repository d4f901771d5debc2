package derived

// This file decides the priority of the steps of Run.

import "github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/background"

// backgroundStepDivisor shortens the steps at the low priority, because a reader that arrives during one waits for it.
const backgroundStepDivisor = 8

// A stepper takes steps in the background while they keep up.
type stepper struct {
	// available and run are those of package background.
	available func() bool
	run       func(func())
	// behind counts the consecutive steps that left work.
	behind int
}

func newStepper() *stepper { return &stepper{available: background.Available, run: background.Run} }

// step takes a whole step at the normal priority if a reader waits, or if short ones have done the work of a whole one
// and have not caught up.
func (s *stepper) step(x *Indexer) (more bool, err error) {
	if x.hasWaiters() || s.behind >= backgroundStepDivisor || !s.available() {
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

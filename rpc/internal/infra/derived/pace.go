package derived

// Each reader that waits starts a step, and small steps cost more for each node. If every step included the usage index, a steady
// stream of recalls would wait for an index that it does not read. This file decides which steps include such deferrable consumers.

import (
	"slices"
	"time"
)

// readersExpectedFor is how long after a reader has waited the indexer expects more.
const readersExpectedFor = 2 * time.Second

// A stepper takes the steps of Run.
type stepper struct {
	// isBehind is true if the last step left work.
	isBehind bool
	// lastReader is when a step last began while a reader waited.
	lastReader time.Time
	// lastComplete is when a step last included the deferrable consumers.
	lastComplete time.Time
	// hasDeferred is true if the last step left them out.
	hasDeferred bool
}

func (s *stepper) step(x *Indexer) (more bool, err error) {
	isAwaited, isDeferrableAwaited := x.awaited()
	if isAwaited {
		s.lastReader = time.Now()
	}
	s.hasDeferred = !isDeferrableAwaited && s.mayDefer(isAwaited)
	if !s.hasDeferred {
		s.lastComplete = time.Now()
	}
	s.isBehind, err = x.step(s.hasDeferred)
	return s.isBehind, err
}

// mayDefer reports whether the next step may leave out the deferrable consumers. They get a step after each delay, as they
// do without readers. While a reader waits, that step is put off for one more delay. Under a backlog, every step has them.
func (s *stepper) mayDefer(isAwaited bool) bool {
	if time.Since(s.lastReader) >= readersExpectedFor || s.isBehind {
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

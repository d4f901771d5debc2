package admission

const (
	// busyCalls is the number of unary calls in flight from which the readers of connections are paced. A server
	// that keeps up should rarely reach it, because pacing then raises the p95.
	busyCalls = 128
	// callsPerYield is how many calls the readers then start before one of them yields.
	callsPerYield = 8
)

// shouldYield reports whether the reader of a connection should let other goroutines run before it starts a call.
//
// One read of a socket can start a hundred goroutines, and each step of a write (the proposal, the syncs, apply, the
// reply) would wait behind all of them. A paced call waits once, in its connection. While a batch computes, a reader
// that yields would wait for the batch's whole time slice.
func (s *GRPCServer) shouldYield() bool {
	if s.controller.unaryCalls.Load() < busyCalls {
		return false
	}
	arrived := s.busyArrivals.Add(1)
	return arrived%callsPerYield == 0 && s.controller.processors.isIdle()
}

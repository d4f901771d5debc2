package cluster

import (
	"context"
	"sync"
)

// A standing is whether what a node has is an answer to anybody: not in quarantine, for good, and not while it was removed from its cluster as
// far as it can know. That may be wrong, when a removal was begun and came to nothing, so it can end.
type servingState struct {
	quarantine *quarantine

	mu sync.Mutex
	// ctx is done while the node was removed, and with the quarantine.
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func newServingState(q *quarantine) *servingState {
	s := &servingState{quarantine: q}
	s.ctx, s.cancel = context.WithCancelCause(q.ctx)
	return s
}

func (s *servingState) current() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ctx
}

// Fit is done as soon as Unfit has something to say. When that is over there is another one.
func (n *Node) Fit() context.Context { return n.health.servingContext() }

// servingContext implements [Node.Fit].
func (h *health) servingContext() context.Context { return h.serving.current() }

// Unfit says why what this node has is no answer to anybody, in an [*Error] of the kind Quarantined or Removed; nil while it is one.
func (n *Node) Unfit() error { return n.health.notServing() }

// notServing implements [Node.Unfit].
func (h *health) notServing() error {
	serving := h.servingContext()
	if serving.Err() == nil {
		return nil
	}
	return context.Cause(serving)
}

// setRemoved notes whether this node was removed from its cluster, and reports whether that is news.
func (h *health) setRemoved(cause error) bool {
	s := h.serving
	s.mu.Lock()
	defer s.mu.Unlock()
	switch removed := s.ctx.Err() != nil; {
	case s.quarantine.ctx.Err() != nil || removed == (cause != nil):
		return false
	case removed:
		s.ctx, s.cancel = context.WithCancelCause(s.quarantine.ctx)
	default:
		s.cancel(definite(Removed, cause))
	}
	return true
}

package cluster

import (
	"context"
	"sync"
)

// servingState tracks whether a node may serve. Quarantine ends that permanently. Removal from the cluster ends it
// reversibly, because a removal can be started and never committed.
type servingState struct {
	quarantine *quarantine

	mu sync.Mutex
	// ctx is cancelled while the node is removed or quarantined.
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

// Fit returns the serving context, which is cancelled when the node is quarantined or removed. If a removal is
// reverted, Fit returns a new context.
func (n *Node) Fit() context.Context { return n.health.servingContext() }

// servingContext implements [Node.Fit].
func (h *health) servingContext() context.Context { return h.serving.current() }

// Unfit returns why this node is not serving, as an [*Error] of the kind Quarantined or Removed, or nil if it is.
func (n *Node) Unfit() error { return n.health.notServing() }

// notServing implements [Node.Unfit].
func (h *health) notServing() error {
	serving := h.servingContext()
	if serving.Err() == nil {
		return nil
	}
	return context.Cause(serving)
}

// setRemoved marks the node as removed, or as a member if cause is nil. It reports whether that is a change.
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

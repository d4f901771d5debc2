package cluster

import (
	"cmp"
	"context"
	"sync"
)

// servingState tracks whether a node may serve. Quarantine stops it permanently. Removal from the cluster is
// reversible, because it may never commit, and so are the suspension while a corrupt store is refilled and a hung disk.
type servingState struct {
	quarantine *quarantine

	mu sync.Mutex
	// removal, suspension and hung are the reversible reasons not to serve, or nil.
	removal, suspension, hung error
	// ctx is cancelled while a reason is set or the node is quarantined.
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

// Serving returns the serving context, which is cancelled when the node is quarantined or removed, suspends a corrupt
// store, or steps aside because its disk hangs. Once the node serves again, Serving returns a new context.
func (n *Node) Serving() context.Context { return n.health.servingContext() }

// servingContext implements [Node.Serving].
func (h *health) servingContext() context.Context { return h.serving.current() }

// Fenced returns why this node is not serving, as an [*Error] of the kind Quarantined, Removed or DiskHung, or nil if it is.
func (n *Node) Fenced() error { return n.health.notServing() }

// notServing implements [Node.Fenced].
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
	if s.quarantine.ctx.Err() != nil || (s.removal != nil) == (cause != nil) {
		return false
	}
	s.removal = nil
	if cause != nil {
		s.removal = definite(Removed, cause)
	}
	s.updateLocked()
	return true
}

// suspended returns an [*Error] while the store waits for a refill, else nil.
func (s *servingState) suspended() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.suspension
}

func (s *servingState) setSuspended(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspension = err
	s.updateLocked()
}

func (s *servingState) setHung(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hung = err
	s.updateLocked()
}

// updateLocked cancels or renews ctx to match the reasons.
func (s *servingState) updateLocked() {
	if s.ctx.Err() != nil {
		s.ctx, s.cancel = context.WithCancelCause(s.quarantine.ctx)
	}
	if reason := cmp.Or(s.removal, s.suspension, s.hung); reason != nil {
		s.cancel(reason)
	}
}

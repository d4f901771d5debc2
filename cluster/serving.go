package cluster

import (
	"context"
	"sync"
)

// A standing is whether what a node has is an answer to anybody: not in quarantine, for good, and not while it was removed from its cluster as
// far as it can know. That may be wrong, when a removal was begun and came to nothing, so it can end.
type standing struct {
	isolation *quarantine

	mu sync.Mutex
	// member is done while the node was removed, and with the quarantine.
	member context.Context
	leave  context.CancelCauseFunc
}

func newStanding(isolation *quarantine) *standing {
	s := &standing{isolation: isolation}
	s.member, s.leave = context.WithCancelCause(isolation.fit)
	return s
}

func (s *standing) now() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.member
}

// Fit is done as soon as Unfit has something to say. When that is over there is another one.
func (n *Node) Fit() context.Context { return n.standing.now() }

// Unfit says why what this node has is no answer to anybody, in an [*Error] of the kind Quarantined or Removed; nil while it is one.
func (n *Node) Unfit() error {
	fit := n.Fit()
	if fit.Err() == nil {
		return nil
	}
	return context.Cause(fit)
}

// setRemoved notes whether this node was removed from its cluster, and reports whether that is news.
func (n *Node) setRemoved(why error) bool {
	s := n.standing
	s.mu.Lock()
	defer s.mu.Unlock()
	switch gone := s.member.Err() != nil; {
	case s.isolation.fit.Err() != nil || gone == (why != nil):
		return false
	case gone:
		s.member, s.leave = context.WithCancelCause(s.isolation.fit)
	default:
		s.leave(surely(Removed, why))
	}
	return true
}

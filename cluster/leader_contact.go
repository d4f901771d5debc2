package cluster

import (
	"context"
	"sync"
	"time"
)

// leaderContactTimeout is how long a node may be without a leader before subscribers are sent to another node.
const leaderContactTimeout = 10 * time.Second

// leaderContact tracks whether this node has known a leader recently.
type leaderContact struct {
	mu  sync.Mutex
	ctx context.Context
	// cancel cancels ctx. leaderlessPolls counts consecutive polls, one per refreshInterval, that found no leader.
	// Counting polls instead of time keeps a suspended process from timing out when it resumes.
	cancel          context.CancelFunc
	leaderlessPolls int
}

func newLeaderContact() *leaderContact {
	t := &leaderContact{}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// observe records the result of one poll.
func (t *leaderContact) observe(hasLeader bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case hasLeader:
		t.leaderlessPolls = 0
		if t.ctx.Err() != nil {
			t.ctx, t.cancel = context.WithCancel(context.Background())
		}
	case time.Duration(t.leaderlessPolls)*refreshInterval >= leaderContactTimeout:
		t.cancel()
	default:
		t.leaderlessPolls++
	}
}

// HasLeaderContact returns the leader contact context, which is cancelled once this node has known no leader for ten seconds.
// When a leader is known again, HasLeaderContact returns a new context. On a node without peers it is never cancelled.
func (n *Node) HasLeaderContact() context.Context {
	n.health.contact.mu.Lock()
	defer n.health.contact.mu.Unlock()
	return n.health.contact.ctx
}

package cluster

import (
	"context"
	"sync"
	"time"
)

// leaderContactTimeout is how long a node knows no leader until those who wait for news are told: they may find another node that does.
const leaderContactTimeout = 10 * time.Second

// A touch is whether a node hears of what happens in its cluster.
type leaderContact struct {
	mu  sync.Mutex
	ctx context.Context
	// cancel ends in; looks counts those in a row, one each keepPause, at which the node knew no leader: a process that was stopped has missed nothing.
	cancel          context.CancelFunc
	leaderlessPolls int
}

func newLeaderContact() *leaderContact {
	t := &leaderContact{}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// observe takes in whether the node knows who leads.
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

// InTouch is done when this node has known no leader for ten seconds. When that is over there is another one. A node without others is always in touch.
func (n *Node) InTouch() context.Context {
	n.health.contact.mu.Lock()
	defer n.health.contact.mu.Unlock()
	return n.health.contact.ctx
}

package cluster

import (
	"context"
	"sync"
	"time"
)

// outOfTouch is how long a node knows no leader until those who wait for news are told: they may find another node that does.
const outOfTouch = 10 * time.Second

// A touch is whether a node hears of what happens in its cluster.
type touch struct {
	mu sync.Mutex
	in context.Context
	// lose ends in; looks counts those in a row, one each keepPause, at which the node knew no leader: a process that was stopped has missed nothing.
	lose  context.CancelFunc
	looks int
}

func newTouch() *touch {
	t := &touch{}
	t.in, t.lose = context.WithCancel(context.Background())
	return t
}

// note takes in whether the node knows who leads.
func (t *touch) note(leads bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case leads:
		t.looks = 0
		if t.in.Err() != nil {
			t.in, t.lose = context.WithCancel(context.Background())
		}
	case time.Duration(t.looks)*keepPause >= outOfTouch:
		t.lose()
	default:
		t.looks++
	}
}

// InTouch is done when this node has known no leader for ten seconds. When that is over there is another one. A node without others is always in touch.
func (n *Node) InTouch() context.Context {
	n.touch.mu.Lock()
	defer n.touch.mu.Unlock()
	return n.touch.in
}

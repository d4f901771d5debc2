package cluster

import "sync"

// leaderReady is the leadership barrier. A leader is ready once it has applied an entry of its own term, and with it
// everything committed earlier. Until then it stamps no command and serves no read.
type leaderReady struct {
	mu sync.Mutex
	// term is the term in which this node is a ready leader, or 0.
	term uint64
	// changed is closed and replaced whenever term changes.
	changed chan struct{}
}

func newLeaderReady() *leaderReady { return &leaderReady{changed: make(chan struct{})} }

// set marks the leader ready in a term, or not ready with 0. It reports whether that is a change.
func (g *leaderReady) set(term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.term == term {
		return false
	}
	g.term = term
	close(g.changed)
	g.changed = make(chan struct{})
	return true
}

func (g *leaderReady) state() (term uint64, changed <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.term, g.changed
}

func (g *leaderReady) isReady() bool {
	term, _ := g.state()
	return term != 0
}

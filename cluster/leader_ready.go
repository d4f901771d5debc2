package cluster

import "sync"

// A gate is open while this node leads and has applied all that was committed before its term.
type leaderReady struct {
	mu sync.Mutex
	// term is that of the leadership, 0 while the gate is closed.
	term uint64
	// changed is closed and replaced whenever term has moved.
	changed chan struct{}
}

func newLeaderReady() *leaderReady { return &leaderReady{changed: make(chan struct{})} }

// set opens the gate for a term, or closes it with 0. It reports whether that was a change.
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

package txn

import (
	"errors"
	"hash/maphash"
	"slices"
	"sync"
	"time"
)

// A Redirect lets a request leave a follower. A follower's plan is a round trip old when it reaches the log, so it loses
// every conflict with the leader's plans. On the leader, all requests for a name queue for one lock.
type Redirect struct {
	// Repeatable allows the redirect even after a part of the request has been committed.
	Repeatable bool
	// Wanted is set when the handler has been given an error so that the leader can run the request instead.
	Wanted bool
}

var errRedirected error = &LogError{Kind: Overloaded, NotProposed: true, Err: errors.New("the request continues on the leader")}

// redirect requests the redirect if it is allowed, and reports whether it is.
func (t *Txn) redirect() bool {
	c := CallOf(t.ctx)
	if c.Redirect == nil || t.staysLocal {
		return false
	}
	if c.committed.Load() && !c.Redirect.Repeatable {
		return false
	}
	c.Redirect.Wanted = true
	return true
}

// redirectAfterConflict is redirect, and also sends the next requests for the locked names to the leader.
func (t *Txn) redirectAfterConflict() bool {
	if CallOf(t.ctx).Redirect != nil {
		t.engine.contended.add(t.locked)
	}
	return t.redirect()
}

const (
	// contendedFor is how long after a conflict the requests for a name go directly to the leader.
	contendedFor = 10 * time.Second
	maxContended = 10_000
)

var contentionSeed = maphash.MakeSeed()

// contention remembers the hashes of the names whose plans have recently been refused, with the time.
type contention struct {
	mu    sync.Mutex
	since map[uint64]time.Time
}

func (c *contention) add(names []lockName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range names {
		if c.since == nil || len(c.since) >= maxContended {
			c.since = map[uint64]time.Time{}
		}
		c.since[maphash.Comparable(contentionSeed, name)] = time.Now()
	}
}

func (c *contention) hasAny(names []lockName) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(names, func(name lockName) bool {
		since, ok := c.since[maphash.Comparable(contentionSeed, name)]
		return ok && time.Since(since) < contendedFor
	})
}

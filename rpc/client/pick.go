package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// good reports whether the node is healthy for this kind of call. The caller holds pool.mu.
func (n *node) good(k kind, now time.Time) bool {
	healthy := n.usable() && n.serving && !now.Before(n.ejected)
	return healthy && (k.isReadOnly() || !now.Before(n.noWrites))
}

// usable reports that a call may reach the node.
func (n *node) usable() bool { return n.connected && !n.silent }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// better ranks nodes for a call. It prefers, in order: no pending retry delay, good health, fewer attempts, and serving.
// A node that declined the call ranks behind the other serving nodes that have not been tried, and before the rest.
func (n *node) better(o *node, k kind, tried *tries, now time.Time) bool {
	if a, b := now.Before(tried.rests[n]), now.Before(tried.rests[o]); a != b {
		return b
	}
	if a, b := tried.declined[n], tried.declined[o]; a != b {
		if a {
			return !o.serving || tried.includes(o)
		}
		return n.serving && !tried.includes(n)
	}
	if a, b := n.good(k, now), o.good(k, now); a != b {
		return a
	}
	if a, b := tried.times(n), tried.times(o); a != b {
		return a < b
	}
	return n.serving && !o.serving
}

// bestLocked returns the node for the next attempt, or nil. wait is how long it is worth waiting for another.
func (p *pool) bestLocked(k kind, tried *tries, now time.Time) (best *node, wait time.Duration) {
	for i := range p.nodes {
		n := p.nodes[(p.next+i)%len(p.nodes)]
		if left := n.settling.Sub(now); !n.settling.IsZero() && left > wait {
			wait = left
		}
		if n.usable() && (best == nil || n.better(best, k, tried, now)) {
			best = n
		}
	}
	if best != nil && best.good(k, now) && !tried.declined[best] {
		wait = 0
	}
	return best, wait
}

// pick reserves the best node for an attempt; the caller must release it. It waits until ctx ends, or with failFast until
// all nodes are unreachable.
func (p *pool) pick(ctx context.Context, k kind, tried *tries, failFast bool) (*node, error) {
	for {
		p.mu.Lock()
		now := time.Now()
		best, wait := p.bestLocked(k, tried, now)
		changed := p.changed
		switch {
		case p.closed:
			p.mu.Unlock()
			return nil, ErrClosed
		case best != nil && wait == 0:
			p.next++
			best.underway++
			p.mu.Unlock()
			return best, nil
		case best == nil && failFast && p.allUnreachableLocked():
			err := p.whyLocked(tried)
			p.mu.Unlock()
			return nil, err
		}
		p.mu.Unlock()
		if err := await(ctx, changed, wait); err != nil {
			p.mu.Lock()
			defer p.mu.Unlock()
			return nil, fmt.Errorf("%w: %w", p.whyLocked(tried), err)
		}
	}
}

// await waits for a change, for at most wait unless that is 0. If ctx ends, it returns the cause.
func await(ctx context.Context, changed <-chan struct{}, wait time.Duration) error {
	var enough <-chan time.Time
	if wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		enough = timer.C
	}
	select {
	case <-changed:
		return nil
	case <-enough:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// allUnreachableLocked reports whether connecting has failed for every node.
func (p *pool) allUnreachableLocked() bool {
	for _, n := range p.nodes {
		if n.failure == nil {
			return false
		}
	}
	return p.known
}

// whyLocked records each node's connection error in tried, and returns the overall cause.
func (p *pool) whyLocked(tried *tries) error {
	for _, n := range p.nodes {
		switch {
		case n.silent:
			tried.unreachable(n, errSilent)
		case n.failure != nil:
			tried.unreachable(n, n.failure)
		case !n.connected:
			tried.unreachable(n, errors.New("it does not answer"))
		case !n.serving:
			tried.unreachable(n, errors.New("it is not serving"))
		}
	}
	if p.lookup != nil {
		return fmt.Errorf("%w: %w", errUnreachable, p.lookup)
	}
	return errUnreachable
}

// errUnreachable ends calls that have found no node.
var errUnreachable = errors.New("no node can be reached")

// doubtPause is the longest that a call observes one node's retry delay before it tries an unhealthy node, which may have
// recovered.
const doubtPause = time.Second

var errNoTime = fmt.Errorf("no time is left for another attempt: %w", context.DeadlineExceeded)

// rest waits for the backoff and the nodes' retry delays. It fails immediately if no node is available before the
// deadline. A zero deadline means none.
func (p *pool) rest(ctx context.Context, k kind, tried *tries, deadline time.Time) error {
	for {
		p.mu.Lock()
		until, coming := p.restLocked(k, tried, time.Now())
		changed := p.changed
		p.mu.Unlock()
		wait := time.Until(until)
		switch {
		case wait <= 0:
			return nil
		case !coming && !deadline.IsZero() && !until.Before(deadline):
			return errNoTime
		}
		if err := await(ctx, changed, wait); err != nil {
			return err
		}
	}
}

// restLocked returns the earliest time at which a node can be tried; a retry delay applies only to the node that sent it.
// coming is true if a first connection to another node is in progress and may be ready sooner.
func (p *pool) restLocked(k kind, tried *tries, now time.Time) (until time.Time, coming bool) {
	for _, n := range p.nodes {
		if !n.usable() {
			coming = coming || !n.connected && n.failure == nil
			continue
		}
		at := later(tried.next, tried.rests[n])
		if tried.times(n) == 0 && !n.good(k, now) {
			at = later(at, tried.doubts)
		}
		if until.IsZero() || at.Before(until) {
			until = at
		}
	}
	if until.IsZero() { // pick waits for a node
		until = tried.next
	}
	return until, coming
}

// allRefuse reports whether every reachable node has refused writes with a long retry delay, as it does when its disk is
// full.
func (p *pool) allRefuse() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	soon := time.Now().Add(doubtPause)
	return !slices.ContainsFunc(p.nodes, func(n *node) bool { return n.usable() && !soon.Before(n.noWrites) })
}

// release gives a node back after an attempt.
func (p *pool) release(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.underway--
	if n.gone && n.underway == 0 && !p.closed {
		p.closeLocked(n)
	}
}

// maxTried bounds the addresses that an error names.
const maxTried = 16

// tries are the attempts of one call. Not for concurrent use.
type tries struct {
	all   []Attempts
	nodes []*node
	count int
	// next is the end of the backoff, and doubts the time from which unhealthy nodes may be tried. rests has the end of each
	// node's retry delay.
	next, doubts time.Time
	rests        map[*node]time.Time
	failover
}

// includes reports whether an attempt on the node has failed.
func (t *tries) includes(n *node) bool {
	_, ok := t.rests[n]
	return ok
}

// times is how often the call has tried a node.
func (t *tries) times(n *node) int {
	if i := slices.Index(t.nodes, n); i >= 0 {
		return t.all[i].Times
	}
	return 0
}

// failed records an attempt and the node's retry delay. The latest response is stored last, where it determines the call's
// error.
func (t *tries) failed(n *node, err error, after time.Duration) {
	t.count++
	t.note(n, err, 1)
	if t.rests == nil {
		t.rests = map[*node]time.Time{}
	}
	t.record(n, err)
	if t.declined[n] { // the next attempt there waits on the node, and needs no delay
		t.rests[n] = time.Time{}
		return
	}
	now, wait := time.Now(), jitter(after)
	t.next = now.Add(backoff(t.count))
	t.doubts = now.Add(min(wait, doubtPause))
	t.rests[n] = now.Add(wait)
}

// unreachable notes that a node could not be asked.
func (t *tries) unreachable(n *node, err error) {
	if t.times(n) == 0 {
		t.note(n, err, 0)
	}
}

func (t *tries) note(n *node, err error, times int) {
	i := slices.Index(t.nodes, n)
	if i < 0 {
		if len(t.all) == maxTried {
			t.all = t.all[1:]
			t.nodes = t.nodes[1:]
		}
		t.all = append(t.all, Attempts{Address: n.dial})
		t.nodes = append(t.nodes, n)
		i = len(t.all) - 1
	}
	t.all[i].Times += times
	t.all[i].Err = err
}

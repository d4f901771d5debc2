package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// How long a failing node is a last resort. The time doubles with each consecutive failure, with jitter.
const (
	firstEjection = 200 * time.Millisecond
	lastEjection  = 10 * time.Second
	// settleTime is how long a call waits for a new connection when no node is known to be serving.
	settleTime = time.Second
	// notServingGrace is how long a node may be out of service before its event streams move. It outlasts an election.
	notServingGrace = 3 * time.Second
)

// A pool holds the known nodes and selects one for each attempt.
type pool struct {
	cfg     Config
	options []grpc.DialOption
	// lost receives a non-blocking signal when a node becomes unreachable.
	lost chan struct{}
	all  sync.WaitGroup

	mu    sync.Mutex
	nodes []*node
	// leaving are nodes whose address is gone and on which calls still run.
	leaving []*node
	next    int
	// known is true once every host name has been looked up; lookup is the last lookup error.
	known  bool
	lookup error
	closed bool
	// changed is closed and replaced when a node's state improves or the set of nodes changes.
	changed chan struct{}
}

func newPool(cfg Config, options []grpc.DialOption) *pool {
	return &pool{cfg: cfg, options: options, lost: make(chan struct{}, 1), changed: make(chan struct{})}
}

func (p *pool) changeLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// set replaces the set of nodes and keeps existing connections. A removed node gets no new calls, and closes after its
// last one.
func (p *pool) set(endpoints []endpoint, lookup error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	p.known, p.lookup = true, lookup
	var failed error
	var now []*node
	for _, e := range endpoints[:min(len(endpoints), MaxNodes)] {
		if slices.ContainsFunc(now, func(n *node) bool { return n.endpoint == e }) {
			continue
		}
		if i := slices.IndexFunc(p.nodes, func(n *node) bool { return n.endpoint == e }); i >= 0 {
			now = append(now, p.nodes[i])
			continue
		}
		n, err := p.startLocked(e)
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("address %s: %w", e.dial, err))
			continue
		}
		now = append(now, n)
	}
	for _, n := range p.nodes {
		if !slices.Contains(now, n) {
			p.retireLocked(n)
		}
	}
	p.nodes = now
	p.changeLocked()
	return failed
}

func (p *pool) startLocked(e endpoint) (*node, error) {
	target := e.dial
	if p.cfg.Dialer != nil || !strings.HasPrefix(target, "unix:") {
		target = "passthrough:///" + target
	}
	conn, err := grpc.NewClient(target, slices.Concat(p.options, p.cfg.transportOptions(e))...)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	n := &node{endpoint: e, pool: p, conn: conn, stop: stop, done: make(chan struct{}), settling: time.Now().Add(settleTime), calls: newCancelScope(), feed: newCancelScope()}
	p.all.Go(func() { n.run(ctx) })
	return n, nil
}

// retireLocked removes a node. Its event streams move immediately, and its other calls may finish.
func (p *pool) retireLocked(n *node) {
	n.gone = true
	p.leaving = append(p.leaving, n)
	n.feed.end(errNotServing)
	if n.underway == 0 {
		p.closeLocked(n)
	}
}

// closeLocked closes a node that has no calls left to finish.
func (p *pool) closeLocked(n *node) {
	p.leaving = slices.DeleteFunc(p.leaving, func(o *node) bool { return o == n })
	n.stop()
	p.all.Go(func() {
		<-n.done
		_ = n.conn.Close() // fails only if already closed
	})
}

// close ends all nodes and what runs on them, and waits for the last goroutine.
func (p *pool) close() {
	p.mu.Lock()
	if !p.closed {
		p.closed = true
		for _, n := range slices.Concat(p.nodes, p.leaving) {
			n.gone = true
			n.calls.end(ErrClosed)
			n.feed.end(ErrClosed)
			p.closeLocked(n)
		}
		p.nodes = nil
		p.changeLocked()
	}
	p.mu.Unlock()
	p.all.Wait()
}

// reached marks a node as connected, pending its first health status.
func (p *pool) reached(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.connected = true
	n.serving = false
	n.silent = false
	n.failure = nil
	n.notServingSince = time.Time{}
	n.settling = time.Now().Add(settleTime)
	p.changeLocked()
}

// unreachable notes that a node is not connected, and why.
func (p *pool) unreachable(n *node, why error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.connected = false
	n.serving = false
	n.silent = false
	n.failure = why
	n.notServingSince = time.Time{}
	n.settling = time.Time{}
	p.changeLocked()
	select {
	case p.lost <- struct{}{}:
	default:
	}
}

// setServing records a node's health status.
func (p *pool) setServing(n *node, serving bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !serving && n.notServingSince.IsZero() {
		n.notServingSince = time.Now()
	}
	if serving {
		n.notServingSince = time.Time{}
	}
	n.settling = time.Time{}
	n.serving = serving
	if serving {
		p.changeLocked()
	}
}

// doubtful reports whether a response from the node is outstanding.
func (p *pool) doubtful(n *node) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return n.silent || n.underway > 0
}

// markUnresponsive cancels the calls of an unresponsive node, which gets no new ones until it responds.
func (p *pool) markUnresponsive(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.silent = true
	n.calls.end(errSilent)
	n.feed.end(errSilent)
	n.calls = newCancelScope()
	n.feed = newCancelScope()
	p.changeLocked()
}

// markResponsive marks a node as responsive.
func (p *pool) markResponsive(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n.silent {
		n.silent = false
		p.changeLocked()
	}
}

// moveEventStreams moves streams of events from a node that has not served for a while to one that does.
func (p *pool) moveEventStreams(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	graceEnded := !n.notServingSince.IsZero() && now.Sub(n.notServingSince) >= notServingGrace
	canTakeOver := func(o *node) bool { return o != n && o.good(reads, now) }
	if !graceEnded || !slices.ContainsFunc(p.nodes, canTakeOver) {
		return
	}
	n.feed.end(errNotServing)
	n.feed = newCancelScope()
}

// updateHealth updates a node's health from a response.
func (p *pool) updateHealth(n *node, v verdict) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	switch v.node {
	case well:
		n.strikes = 0
		n.ejected = time.Time{}
	case failing:
		if now.Before(n.ejected) {
			return // calls that began together fail together
		}
		n.strikes++
		n.ejected = now.Add(jitter(min(firstEjection<<min(n.strikes-1, 10), lastEjection)))
	case busy:
		n.noWrites = now.Add(jitter(max(v.after, firstEjection)))
	}
}

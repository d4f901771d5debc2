package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
)

// readFreshness remembers the newest read index that was applied here, by when it was asked for (DECISIONS.md D12).
type readFreshness struct {
	mu          sync.Mutex
	requestedAt time.Time
}

// within reports whether a read index asked for no longer ago than staleness has been applied.
func (c *readFreshness) within(staleness time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.requestedAt.IsZero() && elapsed(c.requestedAt, time.Now()) <= staleness
}

// elapsed is how long it is from one moment to a later one: the clock of the process stands still while the machine is suspended, the wall's does not.
func elapsed(from, to time.Time) time.Duration {
	return max(to.Sub(from), to.Round(0).Sub(from.Round(0)))
}

func (c *readFreshness) applied(requestedAt time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if requestedAt.After(c.requestedAt) {
		c.requestedAt = requestedAt
	}
}

// Barrier waits until the state of this node is fresh: it has every write that was acknowledged before the call, when
// staleness is 0, else before that long ago. Take the snapshot to read from after it. While nobody leads it waits, as long
// as ctx lets it. A read that takes what is there needs no barrier; one that needs a revision calls fsm.Machine's WaitRevision. Every error is
// an [*Error]; it says which node the wait was for, and how far that one is behind.
func (n *Node) Barrier(ctx context.Context, staleness time.Duration) error {
	var last error
	for {
		if err := n.checkServing(); err != nil {
			return err
		}
		if staleness > 0 && n.freshness.within(staleness) {
			return nil
		}
		_, moved := n.leaderReady.state() // first: a gate that opens after the question is not missed
		requestedAt := time.Now()
		index, ok := n.localReadIndex()
		if !ok && n.peers != nil {
			index, ok, last = n.batchedReadIndex(ctx)
		}
		if ok {
			return n.waitApplied(ctx, index, requestedAt)
		}
		if err := n.waitForLeader(ctx, moved, last); err != nil {
			return err
		}
	}
}

// batchedReadIndex asks for a read index, here where this node leads, else the leader. The error says why there is none.
func (n *Node) batchedReadIndex(ctx context.Context) (index uint64, ok bool, err error) {
	ctx, cancel := n.whileServing(ctx)
	defer cancel()
	batcher := n.followerBatcher
	if term, _ := n.leaderReady.state(); term != 0 {
		batcher = n.leaderBatcher
	}
	found, err := batcher.join(ctx)
	return found.Index, err == nil, err
}

// localReadIndex is the index that a read has to have applied, where that can be said without asking others: on the only voter. The order
// matters: the commit index first, then that this node still leads in the term whose first entry it has applied, and that there is nobody
// else.
func (n *Node) localReadIndex() (index uint64, ok bool) {
	term, _ := n.leaderReady.state()
	index = n.raft.CommitIndex()
	if term == 0 {
		return index, n.canReadWithoutLeader()
	}
	return index, n.isLeaderIn(term) && (n.peers == nil || n.isSoleMember() || seeded.LeaderSkipsQuorumCheck)
}

func (n *Node) waitApplied(ctx context.Context, index uint64, requestedAt time.Time) error {
	if n.machine.Applied() >= index || seeded.ReadSkipsApplyWait { // as nearly always
		n.freshness.applied(requestedAt)
		return nil
	}
	ctx, cancel := n.whileServing(ctx)
	defer cancel()
	if err := n.machine.WaitApplied(ctx, index); err != nil {
		if gone := n.checkServing(); gone != nil {
			return gone
		}
		return &Error{Kind: Interrupted, NotProposed: true, Err: err}
	}
	n.freshness.applied(requestedAt)
	return nil
}

// readIndexRetryPause is how long a reader waits after a leader gave no read index, unless the leader changes before.
const readIndexRetryPause = 20 * time.Millisecond

// waitForLeader waits until the gate moves, for another leader, or just a little where one is known that did not answer; last says why
// it did not.
func (n *Node) waitForLeader(ctx context.Context, readyChanged <-chan struct{}, last error) error {
	var leader Leader
	var moved <-chan struct{}
	var pause <-chan time.Time
	if n.peers != nil {
		leader, moved = n.knownLeader.get()
	}
	if leader.NodeID != "" {
		pause = time.After(readIndexRetryPause)
	}
	select {
	case <-readyChanged:
	case <-moved:
	case <-pause:
	case <-n.untilFailure.Done():
	case <-n.Fit().Done():
	case <-n.done:
	case <-ctx.Done():
		if leader.NodeID == "" {
			return &Error{Kind: Interrupted, NotProposed: true, Err: n.leaderWaitError(ctx.Err())}
		}
		return &Error{Kind: Interrupted, NotProposed: true, Err: fmt.Errorf("no read index: %w: %w", last, ctx.Err())}
	}
	return nil
}

// whileServing ends a context with the node, when it has failed, and when its rows are no answer any more.
func (n *Node) whileServing(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	gone, failed, notServing := context.AfterFunc(n.ctx, cancel), context.AfterFunc(n.untilFailure, cancel), context.AfterFunc(n.Fit(), cancel)
	return ctx, func() {
		notServing()
		gone()
		failed()
		cancel()
	}
}

// checkRunning says why this node will not answer any more, nil while it may.
func (n *Node) checkRunning() error {
	if err := n.failed(); err != nil {
		return definite(Failed, err)
	}
	if _, closed := n.queue.state(); closed {
		return definite(Stopping, errClosed)
	}
	return nil
}

// checkServing says why this node's rows must not be read, nil while they may.
func (n *Node) checkServing() error {
	if err := n.checkRunning(); err != nil {
		return err
	}
	return n.Unfit()
}

// WaitReady waits until Ready is nil.
func (n *Node) WaitReady(ctx context.Context) error { return n.Barrier(ctx, 0) }

// Ready is nil when this node serves reads, and writes unless Limit says otherwise, else an [*Error] that says why not. A node that
// follows is ready when it knows who leads and has not long ago applied a read index that it had asked for.
func (n *Node) Ready() error {
	if err := n.checkServing(); err != nil {
		return err
	}
	if n.peers != nil {
		return n.readyInCluster()
	}
	if _, ok := n.localReadIndex(); !ok {
		return n.noLeaderError()
	}
	return nil
}

const (
	// readyWithin is how old the newest read index of a node may be that is ready, keepWithin when one that follows asks for another.
	readyWithin     = 10 * time.Second
	refreshAfter    = 3 * time.Second
	refreshInterval = time.Second
)

func (n *Node) readyInCluster() error {
	if n.Identity().Waits() {
		return definite(NoLeader, errNoCluster)
	}
	if term, _ := n.leaderReady.state(); term != 0 && n.isLeaderIn(term) {
		return nil
	}
	leader, _ := n.knownLeader.get()
	switch {
	case n.isSoleMember() && n.canReadWithoutLeader():
		return nil
	case leader.NodeID == "" || leader.NodeID == n.Identity().NodeID:
		return n.noLeaderError()
	case !n.freshness.within(readyWithin):
		return definite(NoLeader, fmt.Errorf("%s has applied up to entry %d, and no read index of the leader, %s, in the last %v", n.Identity().NodeID, n.machine.Applied(), leader.NodeID, readyWithin))
	}
	return nil
}

var errNoCluster = errors.New("this node waits for a cluster to take it in")

// refreshReadIndex asks for a read index now and then while this node follows, so that Ready says the truth, and notes whether anybody leads.
func (n *Node) refreshReadIndex(ctx context.Context) {
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	_, moved := n.knownLeader.get()
	for {
		select {
		case <-ctx.Done():
			return
		case <-moved:
		case <-tick.C:
		}
		var leader Leader
		leader, moved = n.knownLeader.get()
		n.contact.observe(leader.NodeID != "")
		if leader.NodeID == "" || leader.NodeID == n.Identity().NodeID || n.freshness.within(refreshAfter) {
			continue
		}
		one, cancel := context.WithTimeout(ctx, refreshAfter)
		if err := n.Barrier(one, 0); err != nil && ctx.Err() == nil {
			n.logger.Debug("read index", "error", err)
		}
		cancel()
	}
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
)

// readPath is the part of a Node that implements linearizable and bounded-staleness reads with Raft's read index
// protocol: obtain the leader's commit index, confirm that it is still the leader, and wait until the local state
// machine has applied that index.
type readPath struct {
	*raftNode
	life   *lifecycle
	health *health

	// leaderBatcher confirms leadership with a quorum; followerBatcher asks the leader. Both are nil without peers.
	leaderBatcher, followerBatcher *readIndexBatcher
	// heartbeatWanted is signalled when confirmLeadership wants heartbeats sent at once.
	heartbeatWanted chan struct{}
	freshness       readFreshness
	// served counts the read indexes returned to other nodes.
	served atomic.Uint64
}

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
	return n.reads.barrier(ctx, staleness)
}

// barrier implements [Node.Barrier].
func (r *readPath) barrier(ctx context.Context, staleness time.Duration) error {
	var last error
	for {
		if err := r.health.checkServing(); err != nil {
			return err
		}
		if staleness > 0 && r.freshness.within(staleness) {
			return nil
		}
		_, moved := r.leaderReady.state() // first: a gate that opens after the question is not missed
		requestedAt := time.Now()
		index, ok := r.localReadIndex()
		if !ok && r.peers != nil {
			index, ok, last = r.batchedReadIndex(ctx)
		}
		if ok {
			return r.waitApplied(ctx, index, requestedAt)
		}
		if err := r.waitForLeader(ctx, moved, last); err != nil {
			return err
		}
	}
}

// batchedReadIndex asks for a read index, here where this node leads, else the leader. The error says why there is none.
func (r *readPath) batchedReadIndex(ctx context.Context) (index uint64, ok bool, err error) {
	ctx, cancel := r.health.whileServing(ctx)
	defer cancel()
	batcher := r.followerBatcher
	if term, _ := r.leaderReady.state(); term != 0 {
		batcher = r.leaderBatcher
	}
	found, err := batcher.join(ctx)
	return found.Index, err == nil, err
}

// localReadIndex is the index that a read has to have applied, where that can be said without asking others: on the only voter. The order
// matters: the commit index first, then that this node still leads in the term whose first entry it has applied, and that there is nobody
// else.
func (r *readPath) localReadIndex() (index uint64, ok bool) {
	term, _ := r.leaderReady.state()
	index = r.raft.CommitIndex()
	if term == 0 {
		return index, r.canReadWithoutLeader()
	}
	return index, r.isLeaderIn(term) && (r.peers == nil || r.isSoleMember() || seeded.LeaderSkipsQuorumCheck)
}

func (r *readPath) waitApplied(ctx context.Context, index uint64, requestedAt time.Time) error {
	if r.machine.Applied() >= index || seeded.ReadSkipsApplyWait { // as nearly always
		r.freshness.applied(requestedAt)
		return nil
	}
	ctx, cancel := r.health.whileServing(ctx)
	defer cancel()
	if err := r.machine.WaitApplied(ctx, index); err != nil {
		if gone := r.health.checkServing(); gone != nil {
			return gone
		}
		return &Error{Kind: Interrupted, NotProposed: true, Err: err}
	}
	r.freshness.applied(requestedAt)
	return nil
}

// readIndexRetryPause is how long a reader waits after a leader gave no read index, unless the leader changes before.
const readIndexRetryPause = 20 * time.Millisecond

// waitForLeader waits until the gate moves, for another leader, or just a little where one is known that did not answer; last says why
// it did not.
func (r *readPath) waitForLeader(ctx context.Context, readyChanged <-chan struct{}, last error) error {
	var leader Leader
	var moved <-chan struct{}
	var pause <-chan time.Time
	if r.peers != nil {
		leader, moved = r.knownLeader.get()
	}
	if leader.NodeID != "" {
		pause = time.After(readIndexRetryPause)
	}
	select {
	case <-readyChanged:
	case <-moved:
	case <-pause:
	case <-r.life.untilFailure.Done():
	case <-r.health.servingContext().Done():
	case <-r.life.done:
	case <-ctx.Done():
		if leader.NodeID == "" {
			return &Error{Kind: Interrupted, NotProposed: true, Err: r.health.leaderWaitError(ctx.Err())}
		}
		return &Error{Kind: Interrupted, NotProposed: true, Err: fmt.Errorf("no read index: %w: %w", last, ctx.Err())}
	}
	return nil
}

// WaitReady waits until Ready is nil.
func (n *Node) WaitReady(ctx context.Context) error { return n.Barrier(ctx, 0) }

// Ready is nil when this node serves reads, and writes unless Limit says otherwise, else an [*Error] that says why not. A node that
// follows is ready when it knows who leads and has not long ago applied a read index that it had asked for.
func (n *Node) Ready() error { return n.reads.ready() }

// ready implements [Node.Ready].
func (r *readPath) ready() error {
	if err := r.health.checkServing(); err != nil {
		return err
	}
	if r.peers != nil {
		return r.readyInCluster()
	}
	if _, ok := r.localReadIndex(); !ok {
		return r.health.noLeaderError()
	}
	return nil
}

const (
	// readyWithin is how old the newest read index of a node may be that is ready, keepWithin when one that follows asks for another.
	readyWithin     = 10 * time.Second
	refreshAfter    = 3 * time.Second
	refreshInterval = time.Second
)

func (r *readPath) readyInCluster() error {
	if r.clusterIdentity().Waits() {
		return definite(NoLeader, errNoCluster)
	}
	if term, _ := r.leaderReady.state(); term != 0 && r.isLeaderIn(term) {
		return nil
	}
	leader, _ := r.knownLeader.get()
	switch {
	case r.isSoleMember() && r.canReadWithoutLeader():
		return nil
	case leader.NodeID == "" || leader.NodeID == r.nodeID():
		return r.health.noLeaderError()
	case !r.freshness.within(readyWithin):
		return definite(NoLeader, fmt.Errorf("%s has applied up to entry %d, and no read index of the leader, %s, in the last %v", r.nodeID(), r.machine.Applied(), leader.NodeID, readyWithin))
	}
	return nil
}

var errNoCluster = errors.New("this node waits for a cluster to take it in")

// refreshReadIndex asks for a read index now and then while this node follows, so that Ready says the truth, and notes whether anybody leads.
func (r *readPath) refreshReadIndex(ctx context.Context) {
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	_, moved := r.knownLeader.get()
	for {
		select {
		case <-ctx.Done():
			return
		case <-moved:
		case <-tick.C:
		}
		var leader Leader
		leader, moved = r.knownLeader.get()
		r.health.contact.observe(leader.NodeID != "")
		if leader.NodeID == "" || leader.NodeID == r.nodeID() || r.freshness.within(refreshAfter) {
			continue
		}
		one, cancel := context.WithTimeout(ctx, refreshAfter)
		if err := r.barrier(one, 0); err != nil && ctx.Err() == nil {
			r.logger.Debug("read index", "error", err)
		}
		cancel()
	}
}

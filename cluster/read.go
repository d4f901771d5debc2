package cluster

import (
	"cmp"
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
	heartbeats      heartbeatStreak
	roundTrips      roundTrips
	// served counts the read indexes returned to other nodes.
	served atomic.Uint64
}

// readFreshness records when the latest applied read index was requested. Bounded-staleness reads rely on it
// (docs/internals/decisions.md, D12).
type readFreshness struct {
	mu          sync.Mutex
	requestedAt time.Time
}

// within reports whether a read index requested at most staleness ago has been applied.
func (c *readFreshness) within(staleness time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.requestedAt.IsZero() && elapsed(c.requestedAt, time.Now()) <= staleness
}

// elapsed returns the longer of the monotonic and the wall clock duration. The monotonic clock stops while the machine
// is suspended.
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

// Barrier waits until this node has applied every write acknowledged before the call. If staleness is positive, it may
// miss writes acknowledged within that duration. Take the store snapshot after Barrier returns. Without a leader,
// Barrier waits until ctx ends. A stale read needs no barrier, and a read at a minimum revision uses fsm.Machine's
// WaitRevision. Every error is an [*Error], and says which node was waited for and how far it lags.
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
		_, moved := r.leaderReady.state() // first, so that a later change is not missed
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

// batchedReadIndex joins the next read index batch: the leader's if this node is a ready leader, else the follower's.
func (r *readPath) batchedReadIndex(ctx context.Context) (index uint64, ok bool, err error) {
	batcher := r.followerBatcher
	if term, _ := r.leaderReady.state(); term != 0 {
		batcher = r.leaderBatcher
	}
	batch := batcher.join()
	if !r.health.await(ctx, batch.done) {
		return 0, false, cmp.Or(ctx.Err(), context.Canceled)
	}
	return batch.found.Index, batch.err == nil, batch.err
}

// localReadIndex returns a read index if that needs no other node, which is the case on the sole member. The order
// matters: read the commit index first, then check that this node is still the ready leader of the term and still
// alone.
func (r *readPath) localReadIndex() (index uint64, ok bool) {
	term, _ := r.leaderReady.state()
	index = r.raft.CommitIndex()
	if term == 0 {
		return index, r.canReadWithoutLeader()
	}
	if !r.isLeaderIn(term) {
		return index, false
	}
	return index, r.peers == nil || r.isSoleMember() || seeded.LeaderSkipsQuorumCheck
}

// waitApplied waits until the state machine has applied a read index.
func (r *readPath) waitApplied(ctx context.Context, index uint64, requestedAt time.Time) error {
	for r.machine.Applied() < index && !seeded.ReadSkipsApplyWait {
		changed := r.machine.Changed() // before the second check, so that no change is missed
		if r.machine.Applied() < index && !r.health.await(ctx, changed) {
			return r.interruptedError(ctx, index)
		}
	}
	r.freshness.applied(requestedAt)
	return nil
}

// interruptedError explains why a wait for an index has ended: this node does not serve, or lags by so many entries. It
// returns nil if the index was applied meanwhile.
func (r *readPath) interruptedError(ctx context.Context, index uint64) error {
	if gone := r.health.checkServing(); gone != nil {
		return gone
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if lag := r.machine.WaitApplied(ended, index); lag != nil {
		return &Error{Kind: Interrupted, NotProposed: true, Err: lag}
	}
	return nil
}

// readIndexRetryPause is how long a reader waits after a failed read index request, unless the leader changes first.
const readIndexRetryPause = 20 * time.Millisecond

// waitForLeader waits until leadership changes or, if a leader is known, for readIndexRetryPause. last is the error of
// the previous attempt.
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

// WaitReady waits until Ready returns nil.
func (n *Node) WaitReady(ctx context.Context) error { return n.Barrier(ctx, 0) }

// Ready returns nil if this node serves reads and, unless Limit says otherwise, writes. Otherwise it returns an
// [*Error] with the reason. A follower is ready if it knows the leader and has recently applied a read index.
func (n *Node) Ready() error {
	if err := n.reads.ready(); err != nil {
		return err
	}
	return n.health.joinCheck.refusal()
}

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
	// A follower is ready while its latest read index is at most readyWithin old. It requests a new one after
	// refreshAfter, and checks that every refreshInterval.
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
		return definite(NoLeader, fmt.Errorf("%s has applied up to entry %d and has not caught up with a read index from leader %s in the last %v",
			r.nodeID(), r.machine.Applied(), leader.NodeID, readyWithin))
	}
	return nil
}

var errNoCluster = errors.New("this node is waiting to join a cluster")

// refreshReadIndex periodically requests a read index on a follower, which keeps Ready accurate. It also updates
// leaderContact.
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
			r.logger.Debug("read index refresh failed", "error", err)
		}
		cancel()
	}
}

package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A Leader identifies the leader as far as a node knows. The zero value means that there is none.
type Leader struct {
	NodeID string
	// Address is the leader's peer address.
	Address string
}

// A leaderTracker holds the current leader and notifies of changes.
type leaderTracker struct {
	mu     sync.Mutex
	leader Leader
	// changed is closed and replaced whenever leader changes.
	changed chan struct{}
}

func newLeaderTracker() *leaderTracker { return &leaderTracker{changed: make(chan struct{})} }

func (r *leaderTracker) set(l Leader) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leader == l {
		return
	}
	r.leader = l
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *leaderTracker) get() (Leader, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader, r.changed
}

// none reports whether no leader is known.
func (r *leaderTracker) none() bool {
	leader, _ := r.get()
	return leader.NodeID == ""
}

// Leader returns the leader as far as this node knows, and a channel that is closed when that changes.
func (n *Node) Leader() (Leader, <-chan struct{}) { return n.knownLeader.get() }

// LeadingTerm returns the term in which this node is the leader and ready to propose, or 0, and a channel that is
// closed when that changes. Leader-only work should run only while the term stays the same.
func (n *Node) LeadingTerm() (term uint64, changed <-chan struct{}) { return n.leaderReady.state() }

const (
	// leaderBuffer bounds the queued leader observations. One that is dropped is picked up by the next poll.
	leaderBuffer = 64
	leaderPoll   = time.Second
)

// trackLeader keeps knownLeader up to date.
func (n *raftNode) trackLeader(ctx context.Context) {
	changes := make(chan raft.Observation, leaderBuffer)
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		switch data := o.Data.(type) {
		case raft.LeaderObservation:
			return true
		case raft.RaftState:
			if data == raft.Candidate {
				n.config.Events.stood()
			}
		}
		return false
	})
	n.raft.RegisterObserver(observer)
	defer n.raft.DeregisterObserver(observer)
	tick := time.NewTicker(leaderPoll)
	defer tick.Stop()
	last := ""
	for {
		address, id := n.raft.LeaderWithID()
		if now := string(id); now != "" && now != last {
			last = now
			n.config.Events.leaderChanged(now)
		}
		n.knownLeader.set(Leader{NodeID: string(id), Address: string(address)})
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-tick.C:
		}
	}
}

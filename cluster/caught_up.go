package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
)

// A heartbeatStreak is the latest series of heartbeats that a follower received in one term, without a timeout. It is
// measured by the clock, because a process that resumes after a pause serves requests before Raft's timers fire.
type heartbeatStreak struct {
	mu          sync.Mutex
	term        uint64
	first, last time.Time
}

// observeHeartbeat records a heartbeat from the leader of a term.
func (r *readPath) observeHeartbeat(term uint64) {
	s := &r.heartbeats
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if term != s.term || !r.isRecent(s.last) {
		s.term = term
		s.first = now
	}
	s.last = now
}

// isRecent reports whether a contact lies within the heartbeat timeout.
func (r *readPath) isRecent(contact time.Time) bool {
	return elapsed(contact, time.Now()) <= r.config.Timing.Heartbeat
}

// CaughtUp reports whether this node is in contact with its cluster, and has caught up once since that contact began.
// It does not wait. The node may still lag, so only [Node.Barrier] makes a read linearizable.
func (n *Node) CaughtUp() bool { return n.reads.caughtUp() }

// caughtUp implements [Node.CaughtUp].
func (r *readPath) caughtUp() bool {
	if _, alone := r.localReadIndex(); alone || r.peers == nil {
		return alone
	}
	if term, _ := r.leaderReady.state(); term != 0 && r.isLeaderIn(term) {
		return transport.Majority(r.members(), func(id raft.ServerID) bool {
			ack, inTerm := r.peers.transport.LastAck(id, term)
			return string(id) == r.nodeID() || inTerm && r.isRecent(ack.SentAt)
		})
	}
	s := &r.heartbeats
	s.mu.Lock()
	defer s.mu.Unlock()
	return r.isRecent(s.last) && r.freshness.within(min(time.Since(s.first), readyWithin))
}

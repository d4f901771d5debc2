package cluster

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
)

// Fast failover. When the leader's process exits, its connections break at once and its address refuses new ones. Raft
// notices only the missing heartbeats, and followers that have not timed out yet deny their votes, so an election takes
// about two timeouts. Instead, a follower probes the leader whenever an inbound stream closes. If a majority of the
// voters finds the leader's address refusing connections, the one with the most up-to-date log campaigns as if
// leadership had been transferred to it. Without that evidence, as when a machine vanishes, Raft's timers apply.
const (
	// Streams break shortly before the address refuses connections, and the other followers probe at the same time.
	probeAttempts = 10
	probePause    = 20 * time.Millisecond
)

// failover is the part of a Node that detects a dead leader process and starts an early election.
type failover struct {
	*raftNode
	life   *lifecycle
	health *health

	// deadLeader is the leader whose address currently refuses this node's connections, or nil. Peers see it in the
	// node's status.
	deadLeader atomic.Pointer[Leader]
}

// watchLeaderProcess checks the leader whenever an inbound stream closes.
func (f *failover) watchLeaderProcess(ctx context.Context) {
	for {
		select {
		case <-f.peers.transport.InboundClosed():
		case <-ctx.Done():
			return
		}
		f.checkLeader(ctx)
		f.deadLeader.Store(nil) // the finding is valid only during the check
		// A probe closes a stream too, so two nodes that take each other for the leader would probe in a busy loop.
		select {
		case <-time.After(probePause):
		case <-ctx.Done():
			return
		}
	}
}

// checkLeader probes the leader, and campaigns if its process has exited.
func (f *failover) checkLeader(ctx context.Context) {
	term := f.raft.CurrentTerm()
	leader, _ := f.knownLeader.get()
	for range probeAttempts {
		if now, _ := f.knownLeader.get(); now != leader || !f.isFollowingVoter(leader) {
			return
		}
		alive, refused := f.probeLeader(leader)
		if alive {
			return // the closed stream was another node's, or closed for another reason
		}
		if !refused {
			f.deadLeader.Store(nil)
		} else if f.health.quarantined() != nil {
			f.deadLeader.Store(&leader) // this node does not campaign, but another needs its confirmation
		} else if preferred, dead := f.confirmLeaderDead(ctx, leader); dead {
			f.campaign(ctx, leader, term, preferred)
			return
		}
		select {
		case <-time.After(probePause):
		case <-ctx.Done():
			return
		}
	}
}

// isFollowingVoter reports whether this node is a running voter that follows a leader.
func (f *failover) isFollowingVoter(leader Leader) bool {
	self := f.nodeID()
	follows := leader.NodeID != "" && leader.NodeID != self && f.raft.State() == raft.Follower
	if !follows || f.life.failed() != nil {
		return false
	}
	for _, s := range f.members().Servers {
		if string(s.ID) == self {
			return s.Suffrage == raft.Voter
		}
	}
	return false
}

// confirmLeaderDead reports whether a majority of the voters, including this node, finds the leader's address refusing
// connections, and no response contradicts that. preferred counts the voters that are better candidates than this node.
func (f *failover) confirmLeaderDead(ctx context.Context, leader Leader) (preferred int, dead bool) {
	f.deadLeader.Store(&leader)
	ctx, cancel := context.WithTimeout(ctx, f.config.Timing.Heartbeat)
	defer cancel()
	others := f.pollVoters(ctx, nil)
	index, term := f.lastLog()
	found := 1
	for _, v := range others {
		r := v.reply
		if r.NodeId == leader.NodeID || r.LeaderId != leader.NodeID && r.LeaderId != "" {
			return 0, false
		}
		if r.LeaderRefuses {
			found++
		}
		newer := cmp.Or(cmp.Compare(r.LastLogTerm, term), cmp.Compare(r.LastLogIndex, index))
		winsTie := r.NodeId < f.nodeID() && r.Quarantine == ""
		if newer > 0 || newer == 0 && winsTie {
			preferred++
		}
	}
	return preferred, found > (f.otherVoters()+1)/2
}

// probeLeader dials the leader and reports whether it accepted or refused the connection. It may be neither, because an
// exiting process closes its sockets one by one.
func (f *failover) probeLeader(leader Leader) (alive, refused bool) {
	address, ok := f.peers.addresses.find(raft.ServerID(leader.NodeID))
	if !ok {
		return false, false
	}
	c, err := f.peers.port.Streams().Dial(PeerAddress(leader.NodeID, address), transport.DialTimeout)
	if err == nil {
		_ = c.Close() // the handshake is all the probe needs
	}
	return err == nil, errors.Is(err, syscall.ECONNREFUSED)
}

// campaign starts an election, after waiting one heartbeat timeout for each preferred candidate. It does
// nothing once the dead leader's term is over: another voter is campaigning or has won, and would be deposed.
func (f *failover) campaign(ctx context.Context, dead Leader, term uint64, preferred int) {
	turn := time.After(time.Duration(preferred) * f.config.Timing.Heartbeat)
	for {
		now, moved := f.knownLeader.get()
		if now.NodeID != "" && now != dead {
			return
		}
		select {
		case <-turn:
			if f.raft.State() == raft.Follower && f.raft.CurrentTerm() == term {
				f.logger.Info("leader process has exited: starting an election", "leader", dead.NodeID)
				soon, cancel := context.WithTimeout(ctx, f.config.Timing.Heartbeat)
				f.peers.transport.Campaign(soon)
				cancel()
			}
			return
		case <-moved:
		case <-ctx.Done():
			return
		}
	}
}

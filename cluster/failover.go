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

// A leader whose process has ended leaves connections that break at once and an address that refuses others. Raft only sees that heartbeats do
// not come, and followers that have not noticed yet keep their votes: together that takes two timeouts. So a follower to which a stream has broken
// looks: when a majority of the voters finds that the leader's address refuses, the one with most of the log asks for votes as if leadership
// had been transferred to it. Whoever cannot tell, as when a machine has gone, leaves it to the timers of Raft.
const (
	// The streams break a moment before the address refuses, and the others look at the same time.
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

// watchLeaderProcess looks after the leader whenever a stream from another node has broken.
func (f *failover) watchLeaderProcess(ctx context.Context) {
	for {
		select {
		case <-f.peers.transport.InboundClosed():
		case <-ctx.Done():
			return
		}
		f.checkLeader(ctx)
		f.deadLeader.Store(nil) // what was found is of this moment
	}
}

// checkLeader looks whether the process of the leader has ended, and sees to another if so.
func (f *failover) checkLeader(ctx context.Context) {
	leader, _ := f.knownLeader.get()
	for range probeAttempts {
		if now, _ := f.knownLeader.get(); now != leader || !f.mayCampaign(leader) {
			return
		}
		alive, refused := f.probeLeader(leader)
		if alive {
			return // its process lives: the stream was another's, or has ended by itself
		}
		if !refused {
			f.deadLeader.Store(nil)
		} else if preferred, dead := f.confirmLeaderDead(ctx, leader); dead {
			f.campaign(ctx, leader, preferred)
			return
		}
		select {
		case <-time.After(probePause):
		case <-ctx.Done():
			return
		}
	}
}

// mayCampaign reports whether this node follows a leader, and may lead itself.
func (f *failover) mayCampaign(leader Leader) bool {
	self := f.nodeID()
	if leader.NodeID == "" || leader.NodeID == self || f.raft.State() != raft.Follower || f.health.quarantined() != nil || f.life.failed() != nil {
		return false
	}
	for _, s := range f.members().Servers {
		if string(s.ID) == self {
			return s.Suffrage == raft.Voter
		}
	}
	return false
}

// confirmLeaderDead reports whether a majority of the voters, this node being one that does, finds that the process of the leader has ended, and nobody
// knows better. Before counts those voters that should lead rather than this node.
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
		if cmp.Or(cmp.Compare(r.LastLogTerm, term), cmp.Compare(r.LastLogIndex, index), cmp.Compare(f.nodeID(), r.NodeId)) > 0 {
			preferred++
		}
	}
	return preferred, found > (f.otherVoters()+1)/2
}

// probeLeader reports whether the leader answers where it was, or nobody listens there. It may be neither: the streams of a process that ends break one after the other.
func (f *failover) probeLeader(leader Leader) (alive, refused bool) {
	address, ok := f.peers.addresses.find(raft.ServerID(leader.NodeID))
	if !ok {
		return false, false
	}
	c, err := f.peers.port.Streams().Dial(PeerAddress(leader.NodeID, address), transport.DialTimeout)
	if err == nil {
		_ = c.Close() // it has greeted: that is all
	}
	return err == nil, errors.Is(err, syscall.ECONNREFUSED)
}

// campaign asks for votes, after those that should lead rather than this node have had their time.
func (f *failover) campaign(ctx context.Context, dead Leader, preferred int) {
	turn := time.After(time.Duration(preferred) * f.config.Timing.Heartbeat)
	for {
		now, moved := f.knownLeader.get()
		if now.NodeID != "" && now != dead {
			return
		}
		select {
		case <-turn:
			if f.raft.State() == raft.Follower {
				f.logger.Info("the process of the leader has ended: this node asks for votes", "leader", dead.NodeID)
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

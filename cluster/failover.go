package cluster

import (
	"cmp"
	"context"
	"errors"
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

// watchLeaderProcess looks after the leader whenever a stream from another node has broken.
func (n *Node) watchLeaderProcess(ctx context.Context) {
	for {
		select {
		case <-n.peers.transport.InboundClosed():
		case <-ctx.Done():
			return
		}
		n.checkLeader(ctx)
		n.deadLeader.Store(nil) // what was found is of this moment
	}
}

// checkLeader looks whether the process of the leader has ended, and sees to another if so.
func (n *Node) checkLeader(ctx context.Context) {
	leader, _ := n.knownLeader.get()
	for range probeAttempts {
		if now, _ := n.knownLeader.get(); now != leader || !n.mayCampaign(leader) {
			return
		}
		alive, refused := n.probeLeader(leader)
		if alive {
			return // its process lives: the stream was another's, or has ended by itself
		}
		if !refused {
			n.deadLeader.Store(nil)
		} else if preferred, dead := n.confirmLeaderDead(ctx, leader); dead {
			n.campaign(ctx, leader, preferred)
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
func (n *Node) mayCampaign(leader Leader) bool {
	self := n.Identity().NodeID
	if leader.NodeID == "" || leader.NodeID == self || n.raft.State() != raft.Follower || n.Quarantine() != nil || n.failed() != nil {
		return false
	}
	for _, s := range n.members().Servers {
		if string(s.ID) == self {
			return s.Suffrage == raft.Voter
		}
	}
	return false
}

// confirmLeaderDead reports whether a majority of the voters, this node being one that does, finds that the process of the leader has ended, and nobody
// knows better. Before counts those voters that should lead rather than this node.
func (n *Node) confirmLeaderDead(ctx context.Context, leader Leader) (preferred int, dead bool) {
	n.deadLeader.Store(&leader)
	ctx, cancel := context.WithTimeout(ctx, n.config.Timing.Heartbeat)
	defer cancel()
	others := n.pollVoters(ctx, nil)
	index, term := n.lastLog()
	found := 1
	for _, v := range others {
		r := v.reply
		if r.NodeId == leader.NodeID || r.LeaderId != leader.NodeID && r.LeaderId != "" {
			return 0, false
		}
		if r.LeaderRefuses {
			found++
		}
		if cmp.Or(cmp.Compare(r.LastLogTerm, term), cmp.Compare(r.LastLogIndex, index), cmp.Compare(n.Identity().NodeID, r.NodeId)) > 0 {
			preferred++
		}
	}
	return preferred, found > (n.otherVoters()+1)/2
}

// probeLeader reports whether the leader answers where it was, or nobody listens there. It may be neither: the streams of a process that ends break one after the other.
func (n *Node) probeLeader(leader Leader) (alive, refused bool) {
	address, ok := n.peers.addresses.find(raft.ServerID(leader.NodeID))
	if !ok {
		return false, false
	}
	c, err := n.peers.port.Streams().Dial(PeerAddress(leader.NodeID, address), transport.DialTimeout)
	if err == nil {
		_ = c.Close() // it has greeted: that is all
	}
	return err == nil, errors.Is(err, syscall.ECONNREFUSED)
}

// campaign asks for votes, after those that should lead rather than this node have had their time.
func (n *Node) campaign(ctx context.Context, dead Leader, preferred int) {
	turn := time.After(time.Duration(preferred) * n.config.Timing.Heartbeat)
	for {
		now, moved := n.knownLeader.get()
		if now.NodeID != "" && now != dead {
			return
		}
		select {
		case <-turn:
			if n.raft.State() == raft.Follower {
				n.logger.Info("the process of the leader has ended: this node asks for votes", "leader", dead.NodeID)
				soon, cancel := context.WithTimeout(ctx, n.config.Timing.Heartbeat)
				n.peers.transport.Campaign(soon)
				cancel()
			}
			return
		case <-moved:
		case <-ctx.Done():
			return
		}
	}
}

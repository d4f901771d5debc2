package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// A Server is one member of the Raft configuration.
type Server struct {
	NodeID string
	// Address is the peer address in the configuration.
	Address string
	// Voter is false for a non-voter.
	Voter bool
}

// Configuration is the Raft configuration: the members of the cluster.
type Configuration struct {
	Servers []Server
	// Committed is true if this configuration has been applied, at Index. Otherwise it is newer and may never commit.
	Committed bool
	// Index is that of the configuration's log entry if it is committed, else 0.
	Index uint64
}

// Find returns the member with this id.
func (c Configuration) Find(nodeID string) (Server, bool) {
	for _, s := range c.Servers {
		if s.NodeID == nodeID {
			return s, true
		}
	}
	return Server{}, false
}

// Voters returns the number of voters.
func (c Configuration) Voters() int {
	voters := 0
	for _, s := range c.Servers {
		if s.Voter {
			voters++
		}
	}
	return voters
}

// RaftHandle is the subset of Raft that raft-autopilot needs. It cannot propose commands.
type RaftHandle interface {
	AddNonvoter(id raft.ServerID, address raft.ServerAddress, prevIndex uint64, timeout time.Duration) raft.IndexFuture
	AddVoter(id raft.ServerID, address raft.ServerAddress, prevIndex uint64, timeout time.Duration) raft.IndexFuture
	DemoteVoter(id raft.ServerID, prevIndex uint64, timeout time.Duration) raft.IndexFuture
	RemoveServer(id raft.ServerID, prevIndex uint64, timeout time.Duration) raft.IndexFuture
	LastIndex() uint64
	Leader() raft.ServerAddress
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
	GetConfiguration() raft.ConfigurationFuture
	Stats() map[string]string
	LeadershipTransferToServer(id raft.ServerID, address raft.ServerAddress) raft.Future
	State() raft.RaftState
}

// Raft returns this node's Raft instance, for membership changes.
func (n *Node) Raft() RaftHandle { return n.raft }

// Configuration returns the latest configuration that this node knows. It has no servers until the node joins a
// cluster.
func (n *Node) Configuration() (Configuration, error) {
	future := n.raft.GetConfiguration()
	if err := future.Error(); err != nil {
		return Configuration{}, fmt.Errorf("configuration: %w", err)
	}
	latest := future.Configuration()
	c := Configuration{Servers: serversOf(latest)}
	// Raft does not expose the index of its latest configuration, but the store has that of the applied one.
	if sys := n.machine.Store().System(); bytes.Equal(sys.Config, raft.EncodeConfiguration(latest)) {
		c.Committed, c.Index = true, sys.ConfigIndex
	}
	return c, nil
}

func serversOf(c raft.Configuration) []Server {
	servers := make([]Server, len(c.Servers))
	for i, s := range c.Servers {
		servers[i] = Server{NodeID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter}
	}
	return servers
}

// AddVoter adds or promotes a voter, or changes a voter's address. The change is refused unless prevIndex is 0 or the
// Index of the current configuration. It returns the index of the new configuration once that is committed. One change
// runs at a time. On a node that is not the leader, the error is an [*Error] of the kind NoLeader.
func (n *Node) AddVoter(ctx context.Context, nodeID, address string, prevIndex uint64) (uint64, error) {
	return n.changeConfiguration(ctx, "add voter "+nodeID, func(timeout time.Duration) raft.IndexFuture {
		return n.raft.AddVoter(raft.ServerID(nodeID), raft.ServerAddress(address), prevIndex, timeout)
	})
}

// AddNonvoter adds a non-voter or changes its address. Otherwise it is like [Node.AddVoter].
func (n *Node) AddNonvoter(ctx context.Context, nodeID, address string, prevIndex uint64) (uint64, error) {
	return n.changeConfiguration(ctx, "add non-voter "+nodeID, func(timeout time.Duration) raft.IndexFuture {
		return n.raft.AddNonvoter(raft.ServerID(nodeID), raft.ServerAddress(address), prevIndex, timeout)
	})
}

// DemoteVoter turns a voter into a non-voter. Otherwise it is like [Node.AddVoter].
func (n *Node) DemoteVoter(ctx context.Context, nodeID string, prevIndex uint64) (uint64, error) {
	return n.changeConfiguration(ctx, "demote "+nodeID, func(timeout time.Duration) raft.IndexFuture {
		return n.raft.DemoteVoter(raft.ServerID(nodeID), prevIndex, timeout)
	})
}

// RemoveServer removes a member. Otherwise it is like [Node.AddVoter].
func (n *Node) RemoveServer(ctx context.Context, nodeID string, prevIndex uint64) (uint64, error) {
	return n.changeConfiguration(ctx, "remove "+nodeID, func(timeout time.Duration) raft.IndexFuture {
		return n.raft.RemoveServer(raft.ServerID(nodeID), prevIndex, timeout)
	})
}

// changeConfiguration makes one configuration change and waits for it. If ctx ends first, the change may still commit.
func (n *Node) changeConfiguration(ctx context.Context, what string, begin func(timeout time.Duration) raft.IndexFuture) (uint64, error) {
	if err := n.health.checkRunning(); err != nil {
		return 0, err
	}
	if err := n.health.space.Admit(); err != nil { // Raft would act on a change that its log could not store
		return 0, definite(NoRoom, fmt.Errorf("%s: %w", what, err))
	}
	timeout := enqueueTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Millisecond, min(timeout, time.Until(deadline)))
	}
	future := begin(timeout)
	if err := n.waitContext(ctx, future); err != nil {
		if ctx.Err() != nil {
			return 0, &Error{Kind: Interrupted, Err: fmt.Errorf("%s: %w", what, err)}
		}
		return 0, fmt.Errorf("%s: %w", what, changeError(err))
	}
	return future.Index(), nil
}

func changeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrRaftShutdown):
		return applyError(err)
	default:
		return err
	}
}

// LastContact returns when this node last had contact with the leader, or the zero time. It is meaningless on the
// leader. It is for display only: no read depends on it.
func (n *Node) LastContact() time.Time { return n.lastContact() }

// lastContact implements [Node.LastContact].
func (n *raftNode) lastContact() time.Time {
	last := n.raft.LastContact() // does not advance while Raft's main goroutine is busy
	if n.peers != nil {
		if beat := n.peers.transport.LastHeartbeat(); beat.After(last) {
			return beat
		}
	}
	return last
}

// Progress is a member's replication progress as the leader sees it.
type Progress struct {
	NodeID string
	// Match is the last index that the member is known to have, or 0 if that is unknown in this term.
	Match uint64
	// Silence is the age of the latest request that the member acknowledged. If there is none, it is the time since
	// this node became leader.
	Silence time.Duration
}

// Progress returns the progress of the other members. It returns nil on a node that is not the leader.
func (n *Node) Progress() []Progress { return n.progress() }

// progress implements [Node.Progress].
func (n *raftNode) progress() []Progress {
	term := n.raft.CurrentTerm()
	if n.peers == nil || n.raft.State() != raft.Leader {
		return nil
	}
	var all []Progress
	for _, s := range n.members().Servers {
		if string(s.ID) == n.nodeID() {
			continue
		}
		p := Progress{NodeID: string(s.ID)}
		if a, ok := n.peers.transport.LastAck(s.ID, term); ok {
			p.Match, p.Silence = a.Match, time.Since(a.SentAt)
		} else if since := n.ledSince.Load(); since != nil && n.leaderReady.isReady() {
			p.Silence = time.Since(*since)
		}
		all = append(all, p)
	}
	return all
}

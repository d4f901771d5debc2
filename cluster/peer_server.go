package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// peerServer serves the peer service to other nodes. The port has already authenticated them.
type peerServer struct {
	graphgrpc.UnimplementedPeerServiceServer
	node *Node
}

// Status returns this node's status, after a test sync if the request asks for one.
func (s *peerServer) Status(ctx context.Context, request *peerpb.StatusRequest) (*peerpb.StatusReply, error) {
	if !request.GetTestSync() {
		return s.node.peerStatus(), nil
	}
	err := s.node.disk.testSync(ctx)
	if ctx.Err() != nil { // the node may have closed meanwhile
		return nil, ctx.Err()
	}
	if err != nil {
		s.node.logger.Warn("test sync failed", "error", err)
	}
	reply := s.node.peerStatus()
	reply.Synced = err == nil
	return reply, nil
}

func (n *Node) peerStatus() *peerpb.StatusReply {
	meta, sys := n.Identity(), n.machine.Store().System()
	leader, _ := n.knownLeader.get()
	lastIndex, lastTerm := n.lastLog()
	reply := &peerpb.StatusReply{
		NodeId: meta.NodeID, ClusterId: meta.ClusterID, Lineage: meta.Lineage,
		State: n.raft.State().String(), LeaderId: leader.NodeID, Term: n.raft.CurrentTerm(),
		LastLogIndex: lastIndex, LastLogTerm: lastTerm, Committed: n.raft.CommitIndex(),
		Applied: n.machine.Applied(), Revision: uint64(fsm.Revision(sys)),
		LastContact: int64(n.sinceContact()), WallClock: n.config.Clock().UnixNano(), HasRoom: n.health.space.Refusal() == nil,
		FeatureLevel: sys.FeatureLevel, MaxFeatureLevel: fsm.FeatureLevel, Version: n.config.Version,
		Servers: uint32(len(n.members().Servers)), ReadReplica: n.config.Peers != nil && n.config.Peers.ReadReplica,
		Ready: n.Ready() == nil, Stopping: n.life.stopping.Load(), StartId: n.duplicates.startID[:],
		RunningFor: int64(time.Since(n.life.startedAt)), Health: n.healthReply(),
	}
	disk := n.Disk()
	reply.Usage = &peerpb.StatusReply_Usage{DiskFreeBytes: disk.Free, DiskReserveBytes: disk.Reserve}
	if n.config.Totals != nil {
		reply.Usage.Requests, reply.Usage.Errors, reply.Usage.Writes = n.config.Totals()
	}
	if gone := n.failover.deadLeader.Load(); gone != nil && *gone == leader {
		reply.LeaderRefuses = true
	}
	reply.StoreCorrupt = n.Integrity().Corrupt
	if why := n.health.quarantined(); why != nil {
		reply.Quarantine = errors.Unwrap(why).Error()
	}
	if n.peers != nil {
		reply.UnreachableVoters = n.peers.voters.unreachable()
		reply.CommandsForwarded = n.writes.forwarder.forwarded.Load()
		reply.ReadIndexesAsked = n.reads.followerBatcher.requests.Load()
		reply.ReadIndexesAnswered = n.reads.served.Load()
	}
	return reply
}

// OwnPeerStatus returns what this node answers to [Node.PeerStatus].
func (n *Node) OwnPeerStatus() *peerpb.StatusReply { return n.peerStatus() }

// PeerStatus requests another node's status. An empty node id accepts any node at the address.
func (n *Node) PeerStatus(ctx context.Context, nodeID, address string) (*peerpb.StatusReply, error) {
	return n.statusOf(ctx, nodeID, address)
}

// statusOf implements [Node.PeerStatus].
func (n *raftNode) statusOf(ctx context.Context, nodeID, address string) (*peerpb.StatusReply, error) {
	return n.requestStatus(ctx, nodeID, address, &peerpb.StatusRequest{})
}

func (n *raftNode) requestStatus(ctx context.Context, nodeID, address string, request *peerpb.StatusRequest) (*peerpb.StatusReply, error) {
	conn, err := n.connect(nodeID, address)
	if err != nil {
		return nil, err
	}
	reply, err := graphgrpc.NewPeerServiceClient(conn).Status(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("status of %s at %s: %w", nodeID, address, err)
	}
	if nodeID != "" && reply.NodeId != nodeID {
		return nil, fmt.Errorf("status of %s at %s: it is %s: %w", nodeID, address, reply.NodeId, errOtherNode)
	}
	return reply, nil
}

var errOtherNode = errors.New("a different node is at that address")

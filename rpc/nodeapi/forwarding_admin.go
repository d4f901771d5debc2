package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// leaderWaitTimeout is how long an order for the leader waits for one.
const leaderWaitTimeout = 10 * time.Second

// forwardingAdmin answers ClusterService on any member: with what this node knows and can do, or with the answer of the one that can.
type forwardingAdmin struct{ *localAdmin }

// Remove is done by the leader.
func (e *forwardingAdmin) Remove(ctx context.Context, nodeID string) (uint64, error) {
	return callLeader(ctx, e, func() (uint64, error) { return e.localAdmin.Remove(ctx, nodeID) }, func(c graphgrpc.ClusterServiceClient) (uint64, error) {
		reply, err := c.Remove(ctx, &pb.ClusterRemoveRequest{NodeId: nodeID})
		return reply.GetIndex(), err
	})
}

// Promote is done by the leader.
func (e *forwardingAdmin) Promote(ctx context.Context, nodeID string) (uint64, error) {
	return callLeader(ctx, e, func() (uint64, error) { return e.localAdmin.Promote(ctx, nodeID) }, func(c graphgrpc.ClusterServiceClient) (uint64, error) {
		reply, err := c.Promote(ctx, &pb.ClusterPromoteRequest{NodeId: nodeID})
		return reply.GetIndex(), err
	})
}

// Demote is done by the leader.
func (e *forwardingAdmin) Demote(ctx context.Context, nodeID string) (uint64, error) {
	return callLeader(ctx, e, func() (uint64, error) { return e.localAdmin.Demote(ctx, nodeID) }, func(c graphgrpc.ClusterServiceClient) (uint64, error) {
		reply, err := c.Demote(ctx, &pb.ClusterDemoteRequest{NodeId: nodeID})
		return reply.GetIndex(), err
	})
}

// TransferLeader is done by the leader.
func (e *forwardingAdmin) TransferLeader(ctx context.Context, nodeID string) (*pb.ClusterTransferLeaderResponse, error) {
	return callLeader(ctx, e, func() (*pb.ClusterTransferLeaderResponse, error) { return e.localAdmin.TransferLeader(ctx, nodeID) },
		func(c graphgrpc.ClusterServiceClient) (*pb.ClusterTransferLeaderResponse, error) {
			return c.TransferLeader(ctx, &pb.ClusterTransferLeaderRequest{NodeId: nodeID})
		})
}

// Finalize is done by the leader.
func (e *forwardingAdmin) Finalize(ctx context.Context) (*pb.ClusterFinalizeResponse, error) {
	return callLeader(ctx, e, func() (*pb.ClusterFinalizeResponse, error) { return e.localAdmin.Finalize(ctx) },
		func(c graphgrpc.ClusterServiceClient) (*pb.ClusterFinalizeResponse, error) {
			return c.Finalize(ctx, &pb.ClusterFinalizeRequest{})
		})
}

// Jobs are the leader's.
func (e *forwardingAdmin) Jobs(ctx context.Context) (*pb.ClusterJobsResponse, error) {
	return callLeader(ctx, e, func() (*pb.ClusterJobsResponse, error) { return e.localAdmin.Jobs(ctx) },
		func(c graphgrpc.ClusterServiceClient) (*pb.ClusterJobsResponse, error) {
			return c.Jobs(ctx, &pb.ClusterJobsRequest{})
		})
}

// Snapshot is taken by the member named.
func (e *forwardingAdmin) Snapshot(ctx context.Context, nodeID string) (*pb.ClusterSnapshotResponse, error) {
	if e.isLocal(nodeID) {
		return e.localAdmin.Snapshot(ctx, nodeID)
	}
	return callMember(e, nodeID, func(c graphgrpc.ClusterServiceClient) (*pb.ClusterSnapshotResponse, error) {
		return c.Snapshot(ctx, &pb.ClusterSnapshotRequest{NodeId: nodeID})
	})
}

// Digest is that of the member named, or the leader's where a mark is to be made.
func (e *forwardingAdmin) Digest(ctx context.Context, req *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error) {
	here := func() (*pb.ClusterDigestResponse, error) { return e.localAdmin.Digest(ctx, req) }
	there := func(c graphgrpc.ClusterServiceClient) (*pb.ClusterDigestResponse, error) { return c.Digest(ctx, req) }
	switch {
	case req.GetMark():
		return callLeader(ctx, e, here, there)
	case e.isLocal(req.GetNodeId()):
		return here()
	}
	return callMember(e, req.GetNodeId(), there)
}

// isLocal says whether an id is that of this node, which an empty one is.
func (e *forwardingAdmin) isLocal(nodeID string) bool {
	return nodeID == "" || nodeID == e.node.Identity().NodeID
}

// callLeader has an order done by whoever leads, here or there. It waits for a leader, and for the next one when leadership moves
// before the order was taken; one that may have been taken is not repeated.
func callLeader[R any](ctx context.Context, e *forwardingAdmin, here func() (R, error), there func(graphgrpc.ClusterServiceClient) (R, error)) (R, error) {
	began := time.Now()
	patience, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	defer cancel()
	for {
		leader, changed := e.node.Leader()
		var reply R
		err := notLeader()
		switch leader.NodeID {
		case "":
		case e.node.Identity().NodeID:
			reply, err = here()
		default:
			reply, err = callMember(e, leader.NodeID, there)
			err = unknownLeaderAsNotLeader(err)
		}
		if !isNotLeader(err) {
			return reply, err
		}
		select {
		case <-changed:
		case <-time.After(leaderRetryInterval):
		case <-patience.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return reply, ctx.Err()
			}
			return reply, &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: fmt.Errorf("no leader for %v", time.Since(began).Round(time.Millisecond))}
		}
	}
}

// leaderRetryInterval is how long to wait for a leader to become ready, which nobody tells the others.
const leaderRetryInterval = 50 * time.Millisecond

// isNotLeader says whether an order was turned away because the node asked does not lead.
func isNotLeader(err error) bool {
	var log *rpc.LogError
	if errors.As(err, &log) {
		return log.Kind == rpc.NoLeader && log.NotProposed
	}
	s, ok := status.FromError(err)
	return err != nil && ok && s.Code() == codes.Unavailable && reasonOf(s) == "NO_LEADER"
}

// unknownLeaderAsNotLeader is what a node says that hears a leader and has not come to know the members: that passes, and the caller has not named the leader.
func unknownLeaderAsNotLeader(err error) error {
	var member *rpc.MemberError
	if errors.As(err, &member) && member.Reason == rpc.ReasonUnknownMember {
		return notLeader()
	}
	return err
}

// callMember has another member do something.
func callMember[R any](e *forwardingAdmin, nodeID string, ask func(graphgrpc.ClusterServiceClient) (R, error)) (reply R, err error) {
	c, err := e.node.Configuration()
	if err != nil {
		return reply, err
	}
	server, ok := c.Find(nodeID)
	if !ok {
		return reply, unknownMember(nodeID)
	}
	unreachable := func(err error) error {
		return &rpc.MemberError{Reason: rpc.ReasonUnreachable, NodeID: nodeID, Err: fmt.Errorf("%s at %s does not answer %s: %w", nodeID, server.Address, e.node.Identity().NodeID, err)}
	}
	conn, err := e.node.Connect(nodeID, server.Address)
	if err != nil {
		return reply, unreachable(err)
	}
	reply, err = ask(graphgrpc.NewClusterServiceClient(conn))
	if s := status.Convert(err); s.Code() == codes.Unavailable && reasonOf(s) == "" {
		return reply, unreachable(errors.New(s.Message()))
	}
	return reply, err
}

// reasonOf returns the reason code (docs/ERRORS.md) in a peer's status, or "".
func reasonOf(s *status.Status) string {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

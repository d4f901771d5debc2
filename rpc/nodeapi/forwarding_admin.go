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

// leaderWaitTimeout is how long a leader-only request waits for a leader.
const leaderWaitTimeout = 10 * time.Second

// forwardingAdmin serves ClusterService to clients on any member. It handles a request locally if it can, and otherwise
// forwards it over the peer port to the leader or to the member that the request names.
type forwardingAdmin struct{ *localAdmin }

// Remove runs on the leader.
func (a *forwardingAdmin) Remove(ctx context.Context, nodeID string) (uint64, error) {
	return callLeader(ctx, a, func() (uint64, error) { return a.localAdmin.Remove(ctx, nodeID) },
		func(c graphgrpc.ClusterServiceClient) (uint64, error) {
			reply, err := c.Remove(ctx, &pb.ClusterRemoveRequest{NodeId: nodeID})
			return reply.GetIndex(), err
		})
}

// Promote runs on the leader.
func (a *forwardingAdmin) Promote(ctx context.Context, nodeID string) (uint64, error) {
	return callLeader(ctx, a, func() (uint64, error) { return a.localAdmin.Promote(ctx, nodeID) },
		func(c graphgrpc.ClusterServiceClient) (uint64, error) {
			reply, err := c.Promote(ctx, &pb.ClusterPromoteRequest{NodeId: nodeID})
			return reply.GetIndex(), err
		})
}

// Demote runs on the leader.
func (a *forwardingAdmin) Demote(ctx context.Context, nodeID string) (uint64, error) {
	return callLeader(ctx, a, func() (uint64, error) { return a.localAdmin.Demote(ctx, nodeID) },
		func(c graphgrpc.ClusterServiceClient) (uint64, error) {
			reply, err := c.Demote(ctx, &pb.ClusterDemoteRequest{NodeId: nodeID})
			return reply.GetIndex(), err
		})
}

// TransferLeader runs on the leader.
func (a *forwardingAdmin) TransferLeader(ctx context.Context, nodeID string) (*pb.ClusterTransferLeaderResponse, error) {
	return callLeader(ctx, a,
		func() (*pb.ClusterTransferLeaderResponse, error) { return a.localAdmin.TransferLeader(ctx, nodeID) },
		func(c graphgrpc.ClusterServiceClient) (*pb.ClusterTransferLeaderResponse, error) {
			return c.TransferLeader(ctx, &pb.ClusterTransferLeaderRequest{NodeId: nodeID})
		})
}

// Finalize runs on the leader.
func (a *forwardingAdmin) Finalize(ctx context.Context) (*pb.ClusterFinalizeResponse, error) {
	return callLeader(ctx, a, func() (*pb.ClusterFinalizeResponse, error) { return a.localAdmin.Finalize(ctx) },
		func(c graphgrpc.ClusterServiceClient) (*pb.ClusterFinalizeResponse, error) {
			return c.Finalize(ctx, &pb.ClusterFinalizeRequest{})
		})
}

// Jobs runs on the leader.
func (a *forwardingAdmin) Jobs(ctx context.Context) (*pb.ClusterJobsResponse, error) {
	return callLeader(ctx, a, func() (*pb.ClusterJobsResponse, error) { return a.localAdmin.Jobs(ctx) },
		func(c graphgrpc.ClusterServiceClient) (*pb.ClusterJobsResponse, error) {
			return c.Jobs(ctx, &pb.ClusterJobsRequest{})
		})
}

// Snapshot runs on the named member.
func (a *forwardingAdmin) Snapshot(ctx context.Context, nodeID string) (*pb.ClusterSnapshotResponse, error) {
	if a.isLocal(nodeID) {
		return a.localAdmin.Snapshot(ctx, nodeID)
	}
	return callMember(a, nodeID, func(c graphgrpc.ClusterServiceClient) (*pb.ClusterSnapshotResponse, error) {
		return c.Snapshot(ctx, &pb.ClusterSnapshotRequest{NodeId: nodeID})
	})
}

// Compact runs on the named member.
func (a *forwardingAdmin) Compact(ctx context.Context, nodeID string) (*pb.ClusterCompactResponse, error) {
	if a.isLocal(nodeID) {
		return a.localAdmin.Compact(ctx, nodeID)
	}
	return callMember(a, nodeID, func(c graphgrpc.ClusterServiceClient) (*pb.ClusterCompactResponse, error) {
		return c.Compact(ctx, &pb.ClusterCompactRequest{NodeId: nodeID})
	})
}

// Digest runs on the named member, or on the leader if the request asks for a new consistency checkpoint (mark).
func (a *forwardingAdmin) Digest(ctx context.Context, req *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error) {
	local := func() (*pb.ClusterDigestResponse, error) { return a.localAdmin.Digest(ctx, req) }
	remote := func(c graphgrpc.ClusterServiceClient) (*pb.ClusterDigestResponse, error) { return c.Digest(ctx, req) }
	switch {
	case req.GetMark():
		return callLeader(ctx, a, local, remote)
	case a.isLocal(req.GetNodeId()):
		return local()
	}
	return callMember(a, req.GetNodeId(), remote)
}

// isLocal reports whether nodeID names this node. An empty id does.
func (a *forwardingAdmin) isLocal(nodeID string) bool {
	return nodeID == "" || nodeID == a.node.Identity().NodeID
}

// callLeader runs local if this node is the leader, and otherwise remote against the leader. It waits for a leader, and
// retries when the request was refused because leadership had moved. It never retries a request that may have taken
// effect.
func callLeader[R any](ctx context.Context, a *forwardingAdmin, local func() (R, error),
	remote func(graphgrpc.ClusterServiceClient) (R, error)) (R, error) {
	began := time.Now()
	wait, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	defer cancel()
	for {
		leader, changed := a.node.Leader()
		var reply R
		err := notLeader()
		switch leader.NodeID {
		case "":
		case a.node.Identity().NodeID:
			reply, err = local()
		default:
			reply, err = callMember(a, leader.NodeID, remote)
			err = unknownLeaderAsNotLeader(err)
		}
		if !isNotLeader(err) {
			return reply, err
		}
		select {
		case <-changed:
		case <-time.After(leaderRetryInterval):
		case <-wait.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return reply, ctx.Err()
			}
			err := fmt.Errorf("no leader for %v", time.Since(began).Round(time.Millisecond))
			return reply, &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: err}
		}
	}
}

// leaderRetryInterval is the pause between retries. Followers get no notification when a new leader becomes ready.
const leaderRetryInterval = 50 * time.Millisecond

// isNotLeader reports whether a request was refused, without effect, because its receiver is not the leader.
func isNotLeader(err error) bool {
	if log, ok := errors.AsType[*rpc.LogError](err); ok {
		return log.Kind == rpc.NoLeader && log.NotProposed
	}
	s, ok := status.FromError(err)
	if err == nil || !ok {
		return false
	}
	return s.Code() == codes.Unavailable && reasonOf(s) == "NO_LEADER"
}

// unknownLeaderAsNotLeader makes "unknown member" retryable. A joining node learns the leader's id before the cluster
// configuration. That is transient, and the caller did not name that member.
func unknownLeaderAsNotLeader(err error) error {
	if member, ok := errors.AsType[*rpc.MemberError](err); ok && member.Reason == rpc.ReasonUnknownMember {
		return notLeader()
	}
	return err
}

// callMember runs call against another member's ClusterService, over the peer port.
func callMember[R any](a *forwardingAdmin, nodeID string,
	call func(graphgrpc.ClusterServiceClient) (R, error)) (reply R, err error) {
	c, err := a.node.Configuration()
	if err != nil {
		return reply, err
	}
	server, ok := c.Find(nodeID)
	if !ok {
		return reply, unknownMember(nodeID)
	}
	unreachable := func(err error) error {
		err = fmt.Errorf("%s at %s is unreachable from %s: %w", nodeID, server.Address, a.node.Identity().NodeID, err)
		return &rpc.MemberError{Reason: rpc.ReasonUnreachable, NodeID: nodeID, Err: err}
	}
	conn, err := a.node.Connect(nodeID, server.Address)
	if err != nil {
		return reply, unreachable(err)
	}
	reply, err = call(graphgrpc.NewClusterServiceClient(conn))
	if s := status.Convert(err); s.Code() == codes.Unavailable && reasonOf(s) == "" {
		return reply, unreachable(errors.New(s.Message()))
	}
	return reply, err
}

// reasonOf returns the reason code (docs/reference/errors.md) in a peer's status, or "".
func reasonOf(s *status.Status) string {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

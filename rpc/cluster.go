package rpc

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/admin"
)

// Cluster implements ClusterService. Its errors are [*LogError]s, [MemberError]s or context errors.
type Cluster = admin.Cluster

// MaxCPUProfileSeconds bounds the CPU profile of ClusterService.Debug.
const MaxCPUProfileSeconds = admin.MaxCPUProfileSeconds

// MemberReason classifies why an operation on a member failed.
type MemberReason string

// The reasons.
const (
	// ReasonUnknownMember: the cluster has no such member.
	ReasonUnknownMember MemberReason = "UNKNOWN_MEMBER"
	// ReasonUnreachable: the member, or the leader, does not answer.
	ReasonUnreachable MemberReason = "MEMBER_UNREACHABLE"
	// ReasonQuorum: too few healthy voters would remain.
	ReasonQuorum MemberReason = "QUORUM_AT_RISK"
	// ReasonMemberState: the member is not in a state that allows it.
	ReasonMemberState MemberReason = "MEMBER_STATE"
	// ReasonChanging: another membership change is in progress.
	ReasonChanging MemberReason = "CHANGE_UNDER_WAY"
)

// A MemberError says why an operation on a member failed.
type MemberError struct {
	Reason MemberReason
	// NodeID of the member.
	NodeID string
	Err    error
}

func (e *MemberError) Error() string { return e.Err.Error() }

func (e *MemberError) Unwrap() error { return e.Err }

// PeerClusterService returns ClusterService for the peer port, to which members forward the calls that only one node
// can perform. That port has no request chain, so errors are mapped to statuses here.
func PeerClusterService(c Cluster) graphgrpc.ClusterServiceServer {
	return &peerClusterService{admin: admin.ClusterService{Cluster: c}}
}

type peerClusterService struct {
	graphgrpc.UnimplementedClusterServiceServer
	admin admin.ClusterService
}

func (p *peerClusterService) Remove(ctx context.Context, req *pb.ClusterRemoveRequest) (*pb.ClusterChangeResponse, error) {
	return withStatus(p.admin.Remove(ctx, req))
}

func (p *peerClusterService) Promote(ctx context.Context, req *pb.ClusterPromoteRequest) (*pb.ClusterChangeResponse, error) {
	return withStatus(p.admin.Promote(ctx, req))
}

func (p *peerClusterService) Demote(ctx context.Context, req *pb.ClusterDemoteRequest) (*pb.ClusterChangeResponse, error) {
	return withStatus(p.admin.Demote(ctx, req))
}

func (p *peerClusterService) TransferLeader(ctx context.Context, req *pb.ClusterTransferLeaderRequest) (*pb.ClusterTransferLeaderResponse, error) {
	return withStatus(p.admin.TransferLeader(ctx, req))
}

func (p *peerClusterService) Snapshot(ctx context.Context, req *pb.ClusterSnapshotRequest) (*pb.ClusterSnapshotResponse, error) {
	return withStatus(p.admin.Snapshot(ctx, req))
}

func (p *peerClusterService) Compact(ctx context.Context, req *pb.ClusterCompactRequest) (*pb.ClusterCompactResponse, error) {
	return withStatus(p.admin.Compact(ctx, req))
}

func (p *peerClusterService) Digest(ctx context.Context, req *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error) {
	return withStatus(p.admin.Digest(ctx, req))
}

func (p *peerClusterService) Finalize(ctx context.Context, req *pb.ClusterFinalizeRequest) (*pb.ClusterFinalizeResponse, error) {
	return withStatus(p.admin.Finalize(ctx, req))
}

func (p *peerClusterService) Expect(ctx context.Context, req *pb.ClusterExpectRequest) (*pb.ClusterExpectResponse, error) {
	return withStatus(p.admin.Expect(ctx, req))
}

func (p *peerClusterService) Debug(ctx context.Context, req *pb.ClusterDebugRequest) (*pb.ClusterDebugResponse, error) {
	return withStatus(p.admin.Debug(ctx, req))
}

func (p *peerClusterService) Jobs(ctx context.Context, req *pb.ClusterJobsRequest) (*pb.ClusterJobsResponse, error) {
	return withStatus(p.admin.Jobs(ctx, req))
}

func (p *peerClusterService) SetJob(ctx context.Context, req *pb.ClusterSetJobRequest) (*pb.ClusterSetJobResponse, error) {
	return withStatus(p.admin.SetJob(ctx, req))
}

// withStatus maps an error to a status, as the chain does on the public port.
func withStatus[R any](reply R, err error) (R, error) {
	st, _ := toStatus(err)
	return reply, st
}

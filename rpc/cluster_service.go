package rpc

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Cluster implements ClusterService. It answers from this node's view, or forwards the call to the node that can
// perform it. Node ids have been checked for their form. Errors are [*LogError]s, [MemberError]s or context errors.
type Cluster interface {
	Status(context.Context) (*pb.ClusterStatusResponse, error)
	Members(context.Context) (*pb.ClusterMembersResponse, error)
	Health(context.Context) (*pb.ClusterHealthResponse, error)
	// Remove, Promote and Demote return the log index of the new configuration.
	Remove(ctx context.Context, nodeID string) (uint64, error)
	Promote(ctx context.Context, nodeID string) (uint64, error)
	Demote(ctx context.Context, nodeID string) (uint64, error)
	// TransferLeader transfers leadership to a voter, to the most suitable one if nodeID is empty.
	TransferLeader(ctx context.Context, nodeID string) (*pb.ClusterTransferLeaderResponse, error)
	// Snapshot and Digest apply to the node that received the call if the node id is empty.
	Snapshot(ctx context.Context, nodeID string) (*pb.ClusterSnapshotResponse, error)
	Digest(context.Context, *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error)
	Finalize(context.Context) (*pb.ClusterFinalizeResponse, error)
	Jobs(context.Context) (*pb.ClusterJobsResponse, error)
	SetJob(context.Context, *pb.ClusterSetJobRequest) error
}

// A compactor is a [Cluster] that implements ClusterService.Compact. An empty node id means the node that was called.
type compactor interface {
	Compact(ctx context.Context, nodeID string) (*pb.ClusterCompactResponse, error)
}

// A sizeSetter is a [Cluster] that implements ClusterService.Expect.
type sizeSetter interface {
	Expect(context.Context, *pb.ClusterExpectRequest) (*pb.ClusterExpectResponse, error)
}

// A debugger is a [Cluster] that implements ClusterService.Debug.
type debugger interface {
	Debug(context.Context, *pb.ClusterDebugRequest) (*pb.ClusterDebugResponse, error)
}

// A failureLister is a [Cluster] that lists the jobs that are failing on this node.
type failureLister interface{ LocalFailures() []*pb.ClusterJob }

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

// maxNodeIDBytes is the longest node id that a request may name.
const maxNodeIDBytes = 128

// checkNodeID refuses an empty or overlong node id.
func checkNodeID(id string) error {
	switch {
	case id == "":
		return graph.Invalidf("node_id", "is empty; Members lists the node ids")
	case len(id) > maxNodeIDBytes:
		return graph.Invalidf("node_id", "has %d bytes, at most %d", len(id), maxNodeIDBytes)
	}
	return nil
}

// checkOptionalNodeID is checkNodeID for calls in which an empty id selects a default node.
func checkOptionalNodeID(id string) error {
	if id == "" {
		return nil
	}
	return checkNodeID(id)
}

// clusterService implements ClusterService.
type clusterService struct {
	graphgrpc.UnimplementedClusterServiceServer
	cluster Cluster
}

func (a *clusterService) Status(ctx context.Context, _ *pb.ClusterStatusRequest) (*pb.ClusterStatusResponse, error) {
	return a.cluster.Status(ctx)
}

func (a *clusterService) Members(ctx context.Context, _ *pb.ClusterMembersRequest) (*pb.ClusterMembersResponse, error) {
	return a.cluster.Members(ctx)
}

func (a *clusterService) Health(ctx context.Context, _ *pb.ClusterHealthRequest) (*pb.ClusterHealthResponse, error) {
	return a.cluster.Health(ctx)
}

func (a *clusterService) Remove(ctx context.Context, req *pb.ClusterRemoveRequest) (*pb.ClusterChangeResponse, error) {
	return changeMembership(ctx, req.GetNodeId(), a.cluster.Remove)
}

func (a *clusterService) Promote(ctx context.Context, req *pb.ClusterPromoteRequest) (*pb.ClusterChangeResponse, error) {
	return changeMembership(ctx, req.GetNodeId(), a.cluster.Promote)
}

func (a *clusterService) Demote(ctx context.Context, req *pb.ClusterDemoteRequest) (*pb.ClusterChangeResponse, error) {
	return changeMembership(ctx, req.GetNodeId(), a.cluster.Demote)
}

func changeMembership(ctx context.Context, nodeID string, apply func(context.Context, string) (uint64, error)) (*pb.ClusterChangeResponse, error) {
	if err := checkNodeID(nodeID); err != nil {
		return nil, err
	}
	index, err := apply(ctx, nodeID)
	if err != nil {
		return nil, err
	}
	return &pb.ClusterChangeResponse{Index: index}, nil
}

func (a *clusterService) TransferLeader(ctx context.Context, req *pb.ClusterTransferLeaderRequest) (*pb.ClusterTransferLeaderResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	return a.cluster.TransferLeader(ctx, req.GetNodeId())
}

func (a *clusterService) Snapshot(ctx context.Context, req *pb.ClusterSnapshotRequest) (*pb.ClusterSnapshotResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	return a.cluster.Snapshot(ctx, req.GetNodeId())
}

func (a *clusterService) Compact(ctx context.Context, req *pb.ClusterCompactRequest) (*pb.ClusterCompactResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	c, ok := a.cluster.(compactor)
	if !ok {
		return a.UnimplementedClusterServiceServer.Compact(ctx, req)
	}
	return c.Compact(ctx, req.GetNodeId())
}

func (a *clusterService) Digest(ctx context.Context, req *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	if req.GetMark() && (req.GetNodeId() != "" || req.GetRevision() != 0) {
		return nil, graph.Invalidf("mark", "cannot be combined with node_id and revision: the leader creates a consistency checkpoint at a new revision")
	}
	return a.cluster.Digest(ctx, req)
}

func (a *clusterService) Finalize(ctx context.Context, _ *pb.ClusterFinalizeRequest) (*pb.ClusterFinalizeResponse, error) {
	return a.cluster.Finalize(ctx)
}

// maxIntendedVoters is far above any useful size of a Raft group.
const maxIntendedVoters = 99

func (a *clusterService) Expect(ctx context.Context, req *pb.ClusterExpectRequest) (*pb.ClusterExpectResponse, error) {
	if req.GetVoters() < 1 || req.GetVoters() > maxIntendedVoters {
		return nil, graph.Invalidf("voters", "is %d, must be 1 to %d", req.GetVoters(), maxIntendedVoters)
	}
	if c, ok := a.cluster.(sizeSetter); ok {
		return c.Expect(ctx, req)
	}
	return a.UnimplementedClusterServiceServer.Expect(ctx, req)
}

// MaxCPUProfileSeconds bounds the CPU profile of ClusterService.Debug.
const MaxCPUProfileSeconds = 60

func (a *clusterService) Debug(ctx context.Context, req *pb.ClusterDebugRequest) (*pb.ClusterDebugResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	if seconds := req.GetCpuProfileSeconds(); seconds > MaxCPUProfileSeconds {
		return nil, graph.Invalidf("cpu_profile_seconds", "is %d, at most %d", seconds, MaxCPUProfileSeconds)
	}
	if c, ok := a.cluster.(debugger); ok {
		return c.Debug(ctx, req)
	}
	return a.UnimplementedClusterServiceServer.Debug(ctx, req)
}

func (a *clusterService) Jobs(ctx context.Context, req *pb.ClusterJobsRequest) (*pb.ClusterJobsResponse, error) {
	if c, ok := a.cluster.(failureLister); ok && req.GetLocalFailures() {
		return &pb.ClusterJobsResponse{Jobs: c.LocalFailures()}, nil
	}
	return a.cluster.Jobs(ctx)
}

func (a *clusterService) SetJob(ctx context.Context, req *pb.ClusterSetJobRequest) (*pb.ClusterSetJobResponse, error) {
	if req.GetName() == "" || len(req.GetName()) > graph.MaxPluginNameBytes {
		return nil, graph.Invalidf("name", "has %d bytes, must be 1 to %d; Jobs lists the names", len(req.GetName()), graph.MaxPluginNameBytes)
	}
	if _, known := pb.ClusterJob_Mode_name[int32(req.GetMode())]; !known || req.GetMode() == pb.ClusterJob_MODE_UNSPECIFIED {
		return nil, graph.Invalidf("mode", "%v is not a valid job mode", req.GetMode())
	}
	if req.GetName() == "chores" { // it is listed, but has no mode
		return nil, &graph.Error{Kind: graph.NotFound, Reason: "UNKNOWN_JOB", ResourceType: "job", ResourceName: req.Name,
			Message: "the job chores (garbage collection) always runs: it cannot be paused, resumed or turned off"}
	}
	return &pb.ClusterSetJobResponse{}, a.cluster.SetJob(ctx, req)
}

// PeerClusterService returns ClusterService for the peer port, to which members forward the calls that only one node
// can perform. That port has no request chain, so errors are mapped to statuses here.
func PeerClusterService(c Cluster) graphgrpc.ClusterServiceServer {
	return &peerClusterService{admin: clusterService{cluster: c}}
}

type peerClusterService struct {
	graphgrpc.UnimplementedClusterServiceServer
	admin clusterService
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

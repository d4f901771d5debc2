// Package admin serves the calls that operate a cluster: members, plugins, encryption, the model registry and health checks.
//
// It validates a request and passes it to an interface that the program provides. It does not read the graph.
package admin

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Cluster implements ClusterService. It answers from this node's view, or forwards the call to the node that can
// perform it. Node ids have been checked for their form. Errors are *rpc.LogErrors, *rpc.MemberErrors or context errors.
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
	// Snapshot, Compact, Debug and Digest apply to the node that received the call if the node id is empty.
	Snapshot(ctx context.Context, nodeID string) (*pb.ClusterSnapshotResponse, error)
	Compact(ctx context.Context, nodeID string) (*pb.ClusterCompactResponse, error)
	Debug(context.Context, *pb.ClusterDebugRequest) (*pb.ClusterDebugResponse, error)
	Digest(context.Context, *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error)
	Expect(context.Context, *pb.ClusterExpectRequest) (*pb.ClusterExpectResponse, error)
	Finalize(context.Context) (*pb.ClusterFinalizeResponse, error)
	Jobs(context.Context) (*pb.ClusterJobsResponse, error)
	SetJob(context.Context, *pb.ClusterSetJobRequest) error
	// LocalFailures lists the jobs that are failing on this node.
	LocalFailures() []*pb.ClusterJob
	// ReportJob records the result of an attempt of a background job on this node. nil means that it succeeded or stopped.
	ReportJob(job string, err error)
}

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

// ClusterService implements the gRPC service of that name.
type ClusterService struct {
	graphgrpc.UnimplementedClusterServiceServer
	Cluster Cluster
}

func (a *ClusterService) Status(ctx context.Context, _ *pb.ClusterStatusRequest) (*pb.ClusterStatusResponse, error) {
	return a.Cluster.Status(ctx)
}

func (a *ClusterService) Members(ctx context.Context, _ *pb.ClusterMembersRequest) (*pb.ClusterMembersResponse, error) {
	return a.Cluster.Members(ctx)
}

func (a *ClusterService) Health(ctx context.Context, _ *pb.ClusterHealthRequest) (*pb.ClusterHealthResponse, error) {
	return a.Cluster.Health(ctx)
}

func (a *ClusterService) Remove(ctx context.Context, req *pb.ClusterRemoveRequest) (*pb.ClusterChangeResponse, error) {
	return changeMembership(ctx, req.GetNodeId(), a.Cluster.Remove)
}

func (a *ClusterService) Promote(ctx context.Context, req *pb.ClusterPromoteRequest) (*pb.ClusterChangeResponse, error) {
	return changeMembership(ctx, req.GetNodeId(), a.Cluster.Promote)
}

func (a *ClusterService) Demote(ctx context.Context, req *pb.ClusterDemoteRequest) (*pb.ClusterChangeResponse, error) {
	return changeMembership(ctx, req.GetNodeId(), a.Cluster.Demote)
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

func (a *ClusterService) TransferLeader(ctx context.Context, req *pb.ClusterTransferLeaderRequest) (*pb.ClusterTransferLeaderResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	return a.Cluster.TransferLeader(ctx, req.GetNodeId())
}

func (a *ClusterService) Snapshot(ctx context.Context, req *pb.ClusterSnapshotRequest) (*pb.ClusterSnapshotResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	return a.Cluster.Snapshot(ctx, req.GetNodeId())
}

func (a *ClusterService) Compact(ctx context.Context, req *pb.ClusterCompactRequest) (*pb.ClusterCompactResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	return a.Cluster.Compact(ctx, req.GetNodeId())
}

func (a *ClusterService) Digest(ctx context.Context, req *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	if req.GetMark() && (req.GetNodeId() != "" || req.GetRevision() != 0) {
		return nil, graph.Invalidf("mark", "cannot be combined with node_id and revision: the leader creates a consistency checkpoint at a new revision")
	}
	return a.Cluster.Digest(ctx, req)
}

func (a *ClusterService) Finalize(ctx context.Context, _ *pb.ClusterFinalizeRequest) (*pb.ClusterFinalizeResponse, error) {
	return a.Cluster.Finalize(ctx)
}

// maxIntendedVoters is far above any useful size of a Raft group.
const maxIntendedVoters = 99

func (a *ClusterService) Expect(ctx context.Context, req *pb.ClusterExpectRequest) (*pb.ClusterExpectResponse, error) {
	if req.GetVoters() < 1 || req.GetVoters() > maxIntendedVoters {
		return nil, graph.Invalidf("voters", "is %d, must be 1 to %d", req.GetVoters(), maxIntendedVoters)
	}
	return a.Cluster.Expect(ctx, req)
}

// MaxCPUProfileSeconds bounds the CPU profile of ClusterService.Debug.
const MaxCPUProfileSeconds = 60

func (a *ClusterService) Debug(ctx context.Context, req *pb.ClusterDebugRequest) (*pb.ClusterDebugResponse, error) {
	if err := checkOptionalNodeID(req.GetNodeId()); err != nil {
		return nil, err
	}
	if seconds := req.GetCpuProfileSeconds(); seconds > MaxCPUProfileSeconds {
		return nil, graph.Invalidf("cpu_profile_seconds", "is %d, at most %d", seconds, MaxCPUProfileSeconds)
	}
	return a.Cluster.Debug(ctx, req)
}

func (a *ClusterService) Jobs(ctx context.Context, req *pb.ClusterJobsRequest) (*pb.ClusterJobsResponse, error) {
	if req.GetLocalFailures() {
		return &pb.ClusterJobsResponse{Jobs: a.Cluster.LocalFailures()}, nil
	}
	return a.Cluster.Jobs(ctx)
}

func (a *ClusterService) SetJob(ctx context.Context, req *pb.ClusterSetJobRequest) (*pb.ClusterSetJobResponse, error) {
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
	return &pb.ClusterSetJobResponse{}, a.Cluster.SetJob(ctx, req)
}

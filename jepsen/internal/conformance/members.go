package conformance

import (
	"context"
	"regexp"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	clusterStatus   = graphgrpc.ClusterService_Status_FullMethodName
	clusterMembers  = graphgrpc.ClusterService_Members_FullMethodName
	clusterHealth   = graphgrpc.ClusterService_Health_FullMethodName
	clusterRemove   = graphgrpc.ClusterService_Remove_FullMethodName
	clusterPromote  = graphgrpc.ClusterService_Promote_FullMethodName
	clusterDemote   = graphgrpc.ClusterService_Demote_FullMethodName
	transferLeader  = graphgrpc.ClusterService_TransferLeader_FullMethodName
	clusterSnapshot = graphgrpc.ClusterService_Snapshot_FullMethodName
	clusterCompact  = graphgrpc.ClusterService_Compact_FullMethodName
	clusterDebug    = graphgrpc.ClusterService_Debug_FullMethodName
	clusterDigest   = graphgrpc.ClusterService_Digest_FullMethodName
	clusterFinalize = graphgrpc.ClusterService_Finalize_FullMethodName
	clusterExpect   = graphgrpc.ClusterService_Expect_FullMethodName
	clusterJobs     = graphgrpc.ClusterService_Jobs_FullMethodName
	clusterSetJob   = graphgrpc.ClusterService_SetJob_FullMethodName
)

var digestShape = regexp.MustCompile(`^[0-9a-f]{64}$`)

// memberCases apply to a cluster of any size, and do not change its membership.
func memberCases() []Case {
	return []Case{
		{Name: "the_leader_is_a_member_that_votes", Section: "cluster", Run: leaderIsAVoter, Calls: []string{clusterStatus, clusterMembers, clusterHealth}},
		{Name: "every_member_tells_its_digest", Section: "cluster", Run: membersTellDigests, Calls: []string{clusterMembers, clusterDigest}},
		{Name: "a_snapshot_of_a_member_reaches_what_was_written", Section: "cluster", Run: snapshotReaches, Calls: []string{clusterSnapshot}},
		{Name: "a_member_reports_its_diagnostics", Section: "cluster", Run: memberReportsDiagnostics, Calls: []string{clusterDebug}},
		{Name: "the_leader_runs_the_jobs", Section: "cluster", Run: leaderRunsJobs, Calls: []string{clusterJobs, clusterStatus, clusterSetJob}},
		{Name: "finalizing_twice_changes_nothing", Section: "cluster", Run: finalizeTwice, Calls: []string{clusterFinalize}},
		{Name: "the_intended_size_is_at_least_one", Section: "cluster", Run: intendedSizeIsPositive, Calls: []string{clusterExpect}},
		{Name: "who_is_no_member_cannot_be_changed", Section: "cluster", Run: strangersAreNoMembers,
			Calls: []string{clusterRemove, clusterPromote, clusterDemote, transferLeader, clusterSnapshot, clusterCompact, clusterDigest}},
	}
}

// retryUntilAnswered retries a call: on a busy machine, a member may time out on another, or there may be no leader.
func retryUntilAnswered[Q, A any](t *testing.T, method func(context.Context, Q, ...grpc.CallOption) (A, error), question Q) (answer A) {
	t.Helper()
	eventually(t, "the members answer", func() bool {
		var err error
		if answer, err = method(t.Context(), question); err != nil {
			t.Logf("%T: %v", question, err)
		}
		return err == nil
	})
	return answer
}

func leaderIsAVoter(t *testing.T, e *Env) {
	client := graphgrpc.NewClusterServiceClient(e.Conn)
	var status *graphpb.ClusterStatusResponse
	eventually(t, "somebody leads", func() bool {
		status = retryUntilAnswered(t, client.Status, &graphpb.ClusterStatusRequest{})
		return status.GetLeader() != ""
	})
	hasIDs := status.GetClusterId() != "" && status.GetAnsweredBy() != ""
	if !hasIDs || status.GetTerm() == 0 || status.GetRevision() == 0 {
		t.Errorf("status is %v", status)
	}
	found := false
	for _, m := range retryUntilAnswered(t, client.Members, &graphpb.ClusterMembersRequest{}).GetMembers() {
		if m.GetId() == status.GetLeader() {
			found = true
			wantEqual(t, "role of the leader", graphpb.ClusterMember_ROLE_VOTER, m.GetRole())
		}
	}
	if !found {
		t.Errorf("leader %q is none of the members %v", status.GetLeader(), status.GetMembers())
	}
	if h := retryUntilAnswered(t, client.Health, &graphpb.ClusterHealthRequest{}); h.GetVoters() < 1 || h.GetVotersWell() < 1 {
		t.Errorf("health is %v", h)
	}
}

func membersTellDigests(t *testing.T, e *Env) {
	client := graphgrpc.NewClusterServiceClient(e.Conn)
	for _, m := range retryUntilAnswered(t, client.Members, &graphpb.ClusterMembersRequest{}).GetMembers() {
		d := retryUntilAnswered(t, client.Digest, &graphpb.ClusterDigestRequest{NodeId: m.GetId(), MinRevision: 1})
		if !digestShape.MatchString(d.GetDigest()) || d.GetRevision() == 0 || d.GetNodeId() != m.GetId() {
			t.Errorf("digest of %s is %v", m.GetId(), d)
		}
	}
}

func snapshotReaches(t *testing.T, e *Env) {
	_ = must(e.Graph.CreateSession(t.Context(), &graphpb.CreateSessionRequest{}))(t)
	client := graphgrpc.NewClusterServiceClient(e.Conn)
	s := retryUntilAnswered(t, client.Snapshot, &graphpb.ClusterSnapshotRequest{})
	if s.GetIndex() == 0 || s.GetFirstLogIndex() > s.GetIndex()+1 {
		t.Errorf("snapshot is %v", s)
	}
}

func memberReportsDiagnostics(t *testing.T, e *Env) {
	client := graphgrpc.NewClusterServiceClient(e.Conn)
	var names []string
	for _, f := range retryUntilAnswered(t, client.Debug, &graphpb.ClusterDebugRequest{}).GetFiles() {
		if len(f.GetContent()) > 0 {
			names = append(names, f.GetName())
		}
	}
	wantEqual(t, "files", []string{"status.json", "settings.yaml", "goroutines.txt", "heap.pprof", "metrics.txt"}, names)
	refusal(client.Debug(t.Context(), &graphpb.ClusterDebugRequest{CpuProfileSeconds: 61}))(t, codes.InvalidArgument)
}

func leaderRunsJobs(t *testing.T, e *Env) {
	client := graphgrpc.NewClusterServiceClient(e.Conn)
	jobs := retryUntilAnswered(t, client.Jobs, &graphpb.ClusterJobsRequest{})
	if len(jobs.GetJobs()) == 0 || jobs.GetJobs()[0].GetName() == "" || jobs.GetJobs()[0].GetNodeId() == "" {
		t.Errorf("jobs are %v", jobs)
	}
	_ = retryUntilAnswered(t, client.Status, &graphpb.ClusterStatusRequest{})
	refusal(client.SetJob(t.Context(), &graphpb.ClusterSetJobRequest{Name: "nothing", Mode: graphpb.ClusterJob_MODE_PAUSED}))(t, codes.NotFound)
	refusal(client.SetJob(t.Context(), &graphpb.ClusterSetJobRequest{Name: "nothing"}))(t, codes.InvalidArgument)
}

func intendedSizeIsPositive(t *testing.T, e *Env) {
	client := graphgrpc.NewClusterServiceClient(e.Conn)
	refusal(client.Expect(t.Context(), &graphpb.ClusterExpectRequest{}))(t, codes.InvalidArgument)
}

func finalizeTwice(t *testing.T, e *Env) {
	client := graphgrpc.NewClusterServiceClient(e.Conn)
	first := retryUntilAnswered(t, client.Finalize, &graphpb.ClusterFinalizeRequest{})
	second := retryUntilAnswered(t, client.Finalize, &graphpb.ClusterFinalizeRequest{})
	wantEqual(t, "feature level", first.GetFeatureLevel(), second.GetFeatureLevelBefore())
	wantEqual(t, "feature level", first.GetFeatureLevel(), second.GetFeatureLevel())
}

func strangersAreNoMembers(t *testing.T, e *Env) {
	const nobody = "nobody-00000000"
	client := graphgrpc.NewClusterServiceClient(e.Conn)
	refusal(client.Remove(t.Context(), &graphpb.ClusterRemoveRequest{NodeId: nobody}))(t, codes.NotFound)
	refusal(client.Promote(t.Context(), &graphpb.ClusterPromoteRequest{NodeId: nobody}))(t, codes.NotFound)
	refusal(client.Demote(t.Context(), &graphpb.ClusterDemoteRequest{NodeId: nobody}))(t, codes.NotFound)
	refusal(client.TransferLeader(t.Context(), &graphpb.ClusterTransferLeaderRequest{NodeId: nobody}))(t, codes.NotFound)
	refusal(client.Snapshot(t.Context(), &graphpb.ClusterSnapshotRequest{NodeId: nobody}))(t, codes.NotFound)
	refusal(client.Compact(t.Context(), &graphpb.ClusterCompactRequest{NodeId: nobody}))(t, codes.NotFound)
	refusal(client.Digest(t.Context(), &graphpb.ClusterDigestRequest{NodeId: nobody}))(t, codes.NotFound)
	refusal(client.Remove(t.Context(), &graphpb.ClusterRemoveRequest{}))(t, codes.InvalidArgument)
}

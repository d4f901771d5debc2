package apitest

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// clusterCall is one call of ClusterService, with an optional node id.
type clusterCall struct {
	name string
	// wants a node id.
	wants bool
	call  func(context.Context, graphgrpc.ClusterServiceClient, string) error
}

// clusterCallsOf returns all of them.
func clusterCallsOf() []clusterCall {
	type client = graphgrpc.ClusterServiceClient
	return []clusterCall{
		{"status", false, func(ctx context.Context, c client, _ string) error {
			_, err := c.Status(ctx, &pb.ClusterStatusRequest{})
			return err
		}},
		{"members", false, func(ctx context.Context, c client, _ string) error {
			_, err := c.Members(ctx, &pb.ClusterMembersRequest{})
			return err
		}},
		{"health", false, func(ctx context.Context, c client, _ string) error {
			_, err := c.Health(ctx, &pb.ClusterHealthRequest{})
			return err
		}},
		{"remove ", true, func(ctx context.Context, c client, id string) error {
			_, err := c.Remove(ctx, &pb.ClusterRemoveRequest{NodeId: id})
			return err
		}},
		{"promote ", true, func(ctx context.Context, c client, id string) error {
			_, err := c.Promote(ctx, &pb.ClusterPromoteRequest{NodeId: id})
			return err
		}},
		{"demote ", true, func(ctx context.Context, c client, id string) error {
			_, err := c.Demote(ctx, &pb.ClusterDemoteRequest{NodeId: id})
			return err
		}},
		{"transfer ", false, func(ctx context.Context, c client, id string) error {
			_, err := c.TransferLeader(ctx, &pb.ClusterTransferLeaderRequest{NodeId: id})
			return err
		}},
		{"snapshot ", false, func(ctx context.Context, c client, id string) error {
			_, err := c.Snapshot(ctx, &pb.ClusterSnapshotRequest{NodeId: id})
			return err
		}},
		{"compact ", false, func(ctx context.Context, c client, id string) error {
			_, err := c.Compact(ctx, &pb.ClusterCompactRequest{NodeId: id})
			return err
		}},
		{"digest ", false, func(ctx context.Context, c client, id string) error {
			_, err := c.Digest(ctx, &pb.ClusterDigestRequest{NodeId: id})
			return err
		}},
		{"debug ", false, func(ctx context.Context, c client, id string) error {
			_, err := c.Debug(ctx, &pb.ClusterDebugRequest{NodeId: id})
			return err
		}},
		{"finalize", false, func(ctx context.Context, c client, _ string) error {
			_, err := c.Finalize(ctx, &pb.ClusterFinalizeRequest{})
			return err
		}},
		{"expect", false, func(ctx context.Context, c client, _ string) error {
			_, err := c.Expect(ctx, &pb.ClusterExpectRequest{Voters: 3})
			return err
		}},
		{"jobs", false, func(ctx context.Context, c client, _ string) error {
			_, err := c.Jobs(ctx, &pb.ClusterJobsRequest{})
			return err
		}},
		{"job ", true, func(ctx context.Context, c client, name string) error {
			_, err := c.SetJob(ctx, &pb.ClusterSetJobRequest{Name: name, Mode: pb.ClusterJob_MODE_PAUSED})
			return err
		}},
	}
}

func TestClusterServiceAsksTheCluster(t *testing.T) {
	t.Parallel()
	fake := &fixture.Cluster{}
	r := start(t, func(c *rpc.Config) { c.Cluster = fake })
	client := graphgrpc.NewClusterServiceClient(r.conn)
	calls := clusterCallsOf()
	if len(calls) != len(graphgrpc.ClusterService_ServiceDesc.Methods) {
		t.Errorf("%d calls are tested, there are %d", len(calls), len(graphgrpc.ClusterService_ServiceDesc.Methods))
	}
	for _, c := range calls {
		if err := c.call(r.ctx(), client, "n1"); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		want := c.name
		if strings.HasSuffix(want, " ") {
			want += "n1"
		}
		if got := fake.Asked[len(fake.Asked)-1]; got != want {
			t.Errorf("asked for %q, want %q", got, want)
		}
		if err := c.call(r.ctx(), client, strings.Repeat("n", 129)); strings.HasSuffix(c.name, " ") != (status.Code(err) == codes.InvalidArgument) {
			t.Errorf("%s of a long name: %v", c.name, err)
		}
		if err := c.call(r.ctx(), client, ""); c.wants != (status.Code(err) == codes.InvalidArgument) {
			t.Errorf("%s of nobody: %v", c.name, err)
		}
	}
}

func TestEveryMemberReasonHasACode(t *testing.T) {
	t.Parallel()
	want := map[rpc.MemberReason]codes.Code{
		rpc.ReasonUnknownMember: codes.NotFound, rpc.ReasonUnreachable: codes.Unavailable, rpc.ReasonQuorum: codes.FailedPrecondition,
		rpc.ReasonMemberState: codes.FailedPrecondition, rpc.ReasonChanging: codes.Aborted,
	}
	fake := &fixture.Cluster{}
	r := start(t, func(c *rpc.Config) { c.Cluster = fake })
	text := read(t, "../../../docs", "reference", "errors.md")
	for reason, code := range want {
		fake.Err = &rpc.MemberError{Reason: reason, NodeID: "n1", Err: errors.New("no")}
		_, err := graphgrpc.NewClusterServiceClient(r.conn).Remove(r.ctx(), &pb.ClusterRemoveRequest{NodeId: "n1"})
		st := status.Convert(err)
		var told, resource string
		for _, d := range st.Details() {
			switch d := d.(type) {
			case *errdetails.ErrorInfo:
				told = d.GetReason()
			case *errdetails.ResourceInfo:
				resource = d.GetResourceType() + " " + d.GetResourceName()
			}
		}
		if st.Code() != code || told != string(reason) || resource != "member n1" || st.Message() != "no" {
			t.Errorf("%s: %v, %q, %q", reason, err, told, resource)
		}
		if !strings.Contains(text, "`"+string(reason)+"`") {
			t.Errorf("reason %s is not documented", reason)
		}
	}
}

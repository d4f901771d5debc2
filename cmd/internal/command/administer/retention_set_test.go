package administer

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// olderArchives ignores a proposed policy, as 0.6.0 does. Its SetPolicy panics.
type olderArchives struct{ graphgrpc.ArchiveServiceClient }

func (olderArchives) ListPolicies(context.Context, *pb.ListRetentionPoliciesRequest, ...grpc.CallOption) (*pb.ListRetentionPoliciesResponse, error) {
	return &pb.ListRetentionPoliciesResponse{}, nil
}

func (olderArchives) ListDue(context.Context, *pb.ListDueSessionsRequest, ...grpc.CallOption) (*pb.ListDueSessionsResponse, error) {
	return &pb.ListDueSessionsResponse{Sessions: []*pb.DueSession{
		{Policy: "a", AutoDelete: true},
		{Policy: "b", AutoDelete: true, Archived: true},
		{Policy: "c", Archived: true, Hold: "case 12"},
	}}, nil
}

func TestDryRunFailsOnAnOlderServer(t *testing.T) {
	err := previewPolicy(t.Context(), &cli.Call{Archives: olderArchives{}}, &pb.RetentionPolicy{Name: "a"})
	if err == nil || !strings.Contains(err.Error(), "too old for --dry-run") {
		t.Errorf("got %v", err)
	}
}

func TestForecastCountsOnlyDeletedSessions(t *testing.T) {
	sweep, err := forecastSweep(t.Context(), &cli.Call{Archives: olderArchives{}}, nil)
	got := sweep.describe("deletes")
	if err != nil || !strings.Contains(got, "2 sessions, 1 of them archived (policy a, b); no backup") {
		t.Errorf("got %q, %v", got, err)
	}
}

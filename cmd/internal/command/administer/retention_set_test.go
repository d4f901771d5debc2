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

// dueArchives lists three sessions that are due.
type dueArchives struct{ graphgrpc.ArchiveServiceClient }

func (dueArchives) ListDue(context.Context, *pb.ListDueSessionsRequest, ...grpc.CallOption) (*pb.ListDueSessionsResponse, error) {
	return &pb.ListDueSessionsResponse{Sessions: []*pb.DueSession{
		{Policy: "a", AutoDelete: true},
		{Policy: "b", AutoDelete: true, Archived: true},
		{Policy: "c", Archived: true, Hold: "case 12"},
	}}, nil
}

func TestForecastCountsOnlyDeletedSessions(t *testing.T) {
	sweep, err := forecastSweep(t.Context(), &cli.Call{Archives: dueArchives{}}, nil)
	got := sweep.describe("deletes")
	if err != nil || !strings.Contains(got, "2 sessions, 1 of them archived (policy a, b); no backup") {
		t.Errorf("got %q, %v", got, err)
	}
}

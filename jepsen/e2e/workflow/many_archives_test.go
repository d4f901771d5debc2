//go:build unix

package workflow_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// evicted is the state of an archive whose records have left the graph.
const evicted = "removed"

// archiveAll archives sessions until all are archived, which it reports, or a limit other than 0 has passed. A failed sweep
// fails the test, but is repeated, so that a long run still has a result.
func archiveAll(t *testing.T, node *cluster.Node, run *manyRun, limit time.Duration) (done bool) {
	t.Helper()
	const maxSweeps = 5
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if limit > 0 {
		defer time.AfterFunc(limit, cancel).Stop() // a deadline could expire in the server first, and look like a failure
	}
	run.Runs++
	for range maxSweeps {
		stopClock := run.startClock()
		err := sweep(ctx, t, node)
		stopClock()
		if err != nil && ctx.Err() == nil {
			t.Errorf("the sweep failed: %v", err)
		}
		run.Archived = countEvicted(t, node)
		run.save()
		t.Logf("%d of %d sessions archived in %s; %s", run.Archived, run.Sessions, run.Took.Round(time.Second), usageOf(node))
		if run.Archived == run.Sessions || ctx.Err() != nil {
			return run.Archived == run.Sessions
		}
	}
	t.Fatalf("%d sweeps have not archived all sessions", maxSweeps)
	return false
}

// sweep calls ArchiveIdle, and logs its progress once a minute.
func sweep(ctx context.Context, t *testing.T, node *cluster.Node) error {
	stream, err := graphgrpc.NewArchiveServiceClient(dial(t, node)).ArchiveIdle(ctx, &pb.ArchiveIdleRequest{})
	if err != nil {
		return err
	}
	began := time.Now()
	var logged time.Time
	for {
		p, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if p.Problem != "" {
			t.Errorf("session %s: %s", p.SessionId, p.Problem)
		}
		if time.Since(logged) >= time.Minute {
			t.Logf("%d archived after %s; %s", p.Archived, since(began), usageOf(node))
			logged = time.Now()
		}
	}
}

func countEvicted(t *testing.T, node *cluster.Node) (count int) {
	t.Helper()
	archives := graphgrpc.NewArchiveServiceClient(dial(t, node))
	request := &pb.ListArchivesRequest{Limit: 1000}
	for {
		page, err := archives.List(t.Context(), request)
		if err != nil {
			t.Errorf("list archives: %v", err)
		}
		for _, archive := range page.GetArchives() {
			if archive.State == evicted {
				count++
			}
		}
		request.PageToken = page.GetNextPageToken()
		if request.PageToken == "" {
			return count
		}
	}
}

// takeSample exports evenly spaced sessions: one in 25, and at most about 1,000.
func takeSample(t *testing.T, node *cluster.Node, ids []string) map[string][]byte {
	t.Helper()
	transfer := graphgrpc.NewGraphTransferServiceClient(dial(t, node))
	sample := map[string][]byte{}
	for part := range slices.Chunk(ids, max(25, len(ids)/1000)) {
		records := exportSession(t, transfer, part[0])
		if len(records.Nodes) != 3 || len(records.Edges) != 3 {
			t.Fatalf("want three nodes and three edges, got %v", records)
		}
		sample[part[0]] = graph.Encode(records)
	}
	return sample
}

// exportSession returns the nodes and edges of a session, sorted by id. It clears their revisions, which a restore changes.
func exportSession(t *testing.T, transfer graphgrpc.GraphTransferServiceClient, id string) *pb.ExportResponse {
	t.Helper()
	all := &pb.ExportResponse{}
	stream, err := transfer.Export(t.Context(), &pb.ExportRequest{SessionIds: []string{id}})
	for err == nil {
		var part *pb.ExportResponse
		part, err = stream.Recv()
		all.Nodes = append(all.Nodes, part.GetNodes()...)
		all.Edges = append(all.Edges, part.GetEdges()...)
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("export %s: %v", id, err)
	}
	for _, node := range all.Nodes {
		node.Revision = 0
	}
	for _, edge := range all.Edges {
		edge.Revision = 0
	}
	slices.SortFunc(all.Nodes, func(a, b *pb.Node) int { return strings.Compare(a.Id, b.Id) })
	slices.SortFunc(all.Edges, func(a, b *pb.Edge) int { return strings.Compare(a.Id, b.Id) })
	return all
}

// restoreSample restores the sessions of a sample, and checks that they are unchanged.
func restoreSample(t *testing.T, node *cluster.Node, sample map[string][]byte) {
	t.Helper()
	conn := dial(t, node)
	archives := graphgrpc.NewArchiveServiceClient(conn)
	transfer := graphgrpc.NewGraphTransferServiceClient(conn)
	for id, encoded := range sample {
		want := &pb.ExportResponse{}
		err := proto.Unmarshal(encoded, want)
		if err != nil {
			t.Fatal(err)
		}
		(&stage{t: t}).until("the evicted records are deleted", func() bool {
			_, err = archives.Restore(t.Context(), &pb.RestoreSessionRequest{SessionId: id})
			return status.Code(err) != codes.FailedPrecondition
		})
		if got := exportSession(t, transfer, id); err != nil || !proto.Equal(got, want) {
			t.Errorf("restore %s: error %v\ngot  %v\nwant %v", id, err, got, want)
		}
	}
}

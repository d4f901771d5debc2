package search

import (
	"fmt"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// Only an index with many segments is read by several goroutines, so the race detector needs this test to see them.
func TestConcurrentReadersFindTheMatchesOfEverySegment(t *testing.T) {
	const segments = 3 * minSegmentsPerReader
	g := txntest.New(t, Consumer(1)) // too small a step for any merge
	for i := range segments {
		title := fmt.Sprintf("refund %d failed in app/billing/gen.py with sha256:9f86d081884c7d659a2feaa0c55ad01", i)
		create := &logpb.CreateSession{Session: &pb.Session{Id: txn.NewID(), IsActive: true, Metadata: map[string]string{"title": title}}}
		command := &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: create}}
		txntest.Must(g.ProposeInternal(t.Context(), graph.DefaultTenant, command))(t)
		if got := countSegments(t, g); got != i+1 {
			t.Fatalf("%d segments, want %d", got, i+1)
		}
	}
	service := &Service{Graph: g, Clock: g.Clock, Scanning: make(chan struct{}, 1), Counts: NewCountCache(1 << 20)}
	for _, q := range []string{"refund", "refunds", "refu*", `"failed in"`, "app/billing/gen.py", "app/bill*", "sha256:9f86d081884c"} {
		req := &pb.SearchRequest{Q: q, Limit: 2 * segments, Types: []pb.NodeType{sessionType}}
		if reply := txntest.Must(service.Search(t.Context(), req))(t); len(reply.Hits) != segments {
			t.Errorf("%s has %d hits, want %d", q, len(reply.Hits), segments)
		}
	}
}

// countSegments waits for the indexer first.
func countSegments(t *testing.T, g *txntest.Graph) int {
	t.Helper()
	snapshot, rows, err := g.OpenDerived(t.Context(), Name)
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	return len(txntest.Must(openIndex(rows.Tx))(t).segments)
}

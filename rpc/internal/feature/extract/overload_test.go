package extract

import (
	"context"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

func TestExtractionRepeatsAQueryThatWasShed(t *testing.T) {
	h := start(t)
	h.put(&pb.PutMemoryRequest{Text: "Keeps bees"})
	queries := 0
	h.memories.Search.Embed = func(context.Context, string, bool) (search.QueryVector, error) {
		queries++
		if queries <= 2 {
			return nil, search.ErrOverloaded
		}
		return nil, nil
	}
	r := &run{Extractor: h.node()}
	request := &pb.RecallRequest{Q: "bees", Namespace: []string{"users", "ada"}, MemoriesOnly: true}
	reply := txntest.Must(r.recallByMeaning(t.Context(), request))(t)
	if queries != 3 || len(reply.Warnings) > 0 || len(reply.Items) != 1 {
		t.Errorf("after %d queries, got %v", queries, reply)
	}
}

//test:norace-file

package rpc

import (
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

func TestAPhraseOfCommonWordsReadsABoundedNumberOfNodes(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.addTexts([]string{"red apple, in a longer text that ranks last"})
	request, stored := &pb.SearchRequest{Q: `"red apple"`}, 0
	nodesRead := func(size int) (count int) {
		for ; stored < size; stored += 600 {
			r.addTexts(slices.Repeat([]string{"apple red"}, 600))
		}
		r.searchAll(&pb.SearchRequest{Q: "pear"}) // waits for the index
		_, rows, err := r.server.engine.OpenDerived(t.Context(), search.Name)
		if err != nil {
			t.Fatal(err)
		}
		defer rows.Close()
		options := search.Options{Bounded: true, Accept: func(*pb.Node) bool { count++; return true }}
		if _, _, err := search.Search(t.Context(), rows, request, options); err != nil {
			t.Fatal(err)
		}
		return count
	}
	small := nodesRead(1200)
	if first := must[*pb.SearchResponse](t)(r.trySearch(request)); len(first.Hits) > 0 || len(first.Warnings) != 1 || first.NextPageToken == "" {
		t.Errorf("the first page is %v, want only a warning and a token", first)
	}
	r.wantSnippets(request, "[red apple], in a longer text that ranks last")
	if large := nodesRead(12_000); small == 0 || large > small {
		t.Errorf("read %d nodes of 1,200 and %d of 12,000, want no more", small, large)
	}
}

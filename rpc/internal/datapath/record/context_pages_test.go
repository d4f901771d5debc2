package record_test

import (
	"fmt"
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// longCall records a call with a system prompt in the middle of its input, and returns its response and its texts.
func (r *rig) longCall(messages int) (responseID string, texts []string) {
	var input []any
	for i := range messages {
		role := []string{"user", "assistant"}[i%2]
		if i == 45 {
			role = "system"
		}
		texts = append(texts, fmt.Sprint(messages, "/", i))
		input = append(input, obj{"role": role, "content": texts[i]})
	}
	return r.Record(obj{"input": input, "output": "done"}).ResponseId, texts
}

// readPages returns the texts of a context from a token on.
func (r *rig) readPages(req *pb.GetContextRequest) (texts []string) {
	for {
		page := txntest.Must(r.service.GetContext(r.t.Context(), req))(r.t)
		for _, m := range page.Messages {
			texts = append(texts, m.Fields["content"].GetStringValue())
		}
		if page.NextPageToken == "" {
			return texts
		}
		req.PageToken = page.NextPageToken
	}
}

func TestPagesOfAContextCostLittleMoreInALongOne(t *testing.T) {
	r := start(t)
	perMessage := func(messages int) float64 {
		id, want := r.longCall(messages)
		read := func(size int32) {
			if got := r.readPages(&pb.GetContextRequest{ResponseId: id, PageSize: size}); !slices.Equal(got, want) {
				t.Fatalf("pages of %d have %q", size, got)
			}
		}
		for size := int32(1); messages == 100 && size < 100; size *= 4 {
			read(size)
		}
		return testing.AllocsPerRun(1, func() { read(20) }) / float64(messages)
	}
	short, long := perMessage(100), perMessage(1000)
	t.Logf("allocations for each message: %.0f of 100, %.0f of 1,000", short, long)
	if long > 2*short {
		t.Error("ten times the messages cost more than twice as much")
	}
}

func TestATokenWithOnlyAnIndexContinuesAContext(t *testing.T) {
	r := start(t)
	id, want := r.longCall(100)
	snap := txntest.Must(r.BeginRead(t.Context()))(t)
	token := snap.PageTokens(&pb.GetContextRequest{ResponseId: id}).Sign(30, 0)
	snap.Close()
	if got := r.readPages(&pb.GetContextRequest{ResponseId: id, PageSize: 20, PageToken: token}); !slices.Equal(got, want[30:]) {
		t.Errorf("got %q", got)
	}
}

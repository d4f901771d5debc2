package apitest

import (
	"context"
	"maps"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// rewriteCounter counts the purges for which a member would rewrite its store: those beyond its last purged index.
type rewriteCounter struct {
	*company
	purgedIndex map[string]uint64
	rewrites    map[string]int
}

func (c *rewriteCounter) Purge(ctx context.Context, m erasure.Member, index uint64) (bool, error) {
	done, err := c.company.Purge(ctx, m, index)
	if done && index > c.purgedIndex[m.ID] {
		c.purgedIndex[m.ID] = index
		c.rewrites[m.ID]++
	}
	return done, err
}

func TestPendingErasuresShareOnePurge(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	counter := &rewriteCounter{company: f.company, purgedIndex: map[string]uint64{}, rewrites: map[string]int{}}
	f.worker.Members = counter
	var sessions, erasures []string
	for range 5 {
		sessions = append(sessions, f.session().Id)
	}
	for _, id := range sessions {
		erasures = append(erasures, must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: id})).ErasureId)
	}
	for _, id := range erasures {
		if e := f.work(id, f.worker.Graph, isDone); len(e.Members) != 3 {
			t.Errorf("erasure %s lists %d members, want 3", id, len(e.Members))
		}
	}
	if want := map[string]int{"n1": 1, "n2": 1, "n3": 1}; !maps.Equal(counter.rewrites, want) {
		t.Errorf("store rewrites = %v, want %v", counter.rewrites, want)
	}
}

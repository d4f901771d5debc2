package record

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Cost plans a call without committing it. It returns the nodes and the index ranges that the plan read, and the messages
// that were recognized.
func Cost(ctx context.Context, e *txn.Engine, cache *request.Cache, req *pb.RecordCallRequest) (reads, recognized int, err error) {
	tenant, _ := e.Digester(ctx)
	c, _, err := cache.For(tenant).ReadRequest(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	t, err := e.Begin(ctx, nil)
	if err != nil {
		return 0, 0, err
	}
	err = t.View(func(snap *txn.Snapshot) error {
		p := newPlanner(t, snap)
		err := p.call(c, &Result{})
		reads = p.draft.Reads()
		return err
	})
	return reads, c.InputLength() - len(c.Input), err
}

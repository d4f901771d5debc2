package record

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Plain returns a service that parses and matches every message.
func Plain(g Graph) *Service { return &Service{Graph: g, matchAll: true} }

// Cost plans a call without committing it. It returns the nodes and the index ranges that the plan read, and the messages
// that were recognized.
func (s *Service) Cost(ctx context.Context, req *pb.RecordCallRequest) (reads, recognized int, err error) {
	tenant, _ := s.Graph.Digester(ctx)
	c, _, err := s.Cache.For(tenant).ReadRequest(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	t, err := s.Graph.Begin(ctx, "", nil)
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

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
	c, _, err := s.Cache.For(tenant).readRequest(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	t, err := s.Graph.Begin(ctx, "", nil)
	if err != nil {
		return 0, 0, err
	}
	err = t.View(func(snap *txn.Snapshot) error {
		p := newPlanner(t, snap)
		err := p.call(c)
		reads = len(p.Nodes) - len(p.pending) + len(p.reads)
		return err
	})
	return reads, c.inputLength() - len(c.Input), err
}

// Bytes returns the estimated memory of what the cache holds.
func (c *Cache) Bytes() (n int) {
	for _, pieces := range []map[Hash]*piece{c.young, c.old} {
		for _, p := range pieces {
			n += p.bytes()
		}
	}
	return n
}

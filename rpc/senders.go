package rpc

import (
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/senders"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// Senders has a node's counts of ingestion. It exists before the [Server], because the peer port opens first.
type Senders struct {
	table *tally.Table
	peers senders.Peers
}

// NewSenders serves a node's counts on its peer port. peers returns a connection to that port of each other member, by
// node id, or nil for a member to which none could be made.
func NewSenders(peerPort grpc.ServiceRegistrar, peers func() (map[string]grpc.ClientConnInterface, error)) *Senders {
	s := &Senders{table: tally.NewTable(time.Now), peers: peers}
	senders.RegisterPeer(peerPort, s.table)
	return s
}

// registerSenders registers SenderService, and returns the table that it reads.
func (s *Server) registerSenders(services grpc.ServiceRegistrar) *tally.Table {
	if s.cfg.Senders == nil {
		s.cfg.Senders = &Senders{table: tally.NewTable(time.Now)}
	}
	own := s.cfg.Senders
	graphgrpc.RegisterSenderServiceServer(services, &senders.Service{Graph: s.engine, Table: own.table, NodeID: s.cfg.NodeID, Peers: own.peers})
	s.metrics.Registry().MustRegister(senders.NewCollector(s.engine, own.table))
	return own.table
}

// forgetDeletedSenders drops the counts of deleted tenants.
func (s *Server) forgetDeletedSenders() {
	s.cfg.Senders.table.Forget(func(id graph.Tenant) bool {
		_, err := s.tenants.RowByID(id)
		return errors.Is(err, graph.NotFound)
	})
}

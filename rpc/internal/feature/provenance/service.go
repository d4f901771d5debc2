package provenance

import (
	"cmp"
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	BeginRead(context.Context) (*txn.Snapshot, error)
	TimeRead() func()
}

// Service implements ProvenanceService.
type Service struct {
	graphgrpc.UnimplementedProvenanceServiceServer
	Graph Graph
}

// Provenance returns the sources of a node, or the nodes that were derived from it.
func (s *Service) Provenance(ctx context.Context, req *pb.ProvenanceRequest) (*pb.ProvenanceResponse, error) {
	query, err := NewQuery(req)
	if err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	view := recorded.WithFacts(st.Graph)
	start, err := recorded.FindNode(view, req.GetNodeId())
	if err != nil {
		return nil, err
	}
	if start == nil {
		return nil, stored.NotFound("node", "Node", req.GetNodeId())
	}
	if query.filter == nil {
		return query.Walk(view, start)
	}
	lookup := st.NewLookup()
	lookupErr := lookup.MatchMasked(query.filter, view)
	reply, err := query.Walk(view, start)
	if err := cmp.Or(err, lookupErr()); err != nil {
		return nil, err
	}
	reply.Warnings = append(reply.Warnings, lookup.Warnings()...)
	return reply, nil
}

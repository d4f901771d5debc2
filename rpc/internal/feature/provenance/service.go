package provenance

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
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
	// Memory bounds the long walks.
	Memory *admission.HeavyWork
}

const (
	// shortWalkRows is how many rows a walk reads before it needs a share of the memory budget.
	shortWalkRows = 5000
	// memoryPerRow is about what a walk keeps of each row, in bytes.
	memoryPerRow = 256
)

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
	view := recorded.WithRemnants(st.Graph)
	start, err := recorded.FindNode(view, req.GetNodeId())
	if err != nil {
		return nil, err
	}
	if start == nil {
		return nil, stored.NotFound("node", "Node", req.GetNodeId())
	}
	if query.filter == nil {
		return s.walk(ctx, st.Tenant, query, view, start)
	}
	lookup := st.NewLookup()
	lookupErr := lookup.MatchMasked(query.filter, view)
	reply, err := s.walk(ctx, st.Tenant, query, view, start)
	if err := cmp.Or(err, lookupErr()); err != nil {
		return nil, err
	}
	reply.Warnings = append(reply.Warnings, lookup.Warnings()...)
	return reply, nil
}

// walk first tries a short walk. If that needs more rows, it waits for a share of memory and starts over, so that it holds
// no memory while it waits.
func (s *Service) walk(ctx context.Context, t graph.Tenant, q Query, v graph.View, start *pb.Node) (*pb.ProvenanceResponse, error) {
	reply, needsMore, err := q.walk(v, start, shortWalkRows)
	if err != nil || !needsMore {
		return reply, err
	}
	maxBytes := s.Memory.Limit() * 3 / 4 // the rest is for the search of a small erasure
	rows := min(maxRows, maxBytes/memoryPerRow)
	release, err := s.Memory.Reserve(ctx, t, rows*memoryPerRow)
	if err != nil {
		return nil, err
	}
	defer release()
	reply, _, err = q.walk(v, start, rows)
	return reply, err
}

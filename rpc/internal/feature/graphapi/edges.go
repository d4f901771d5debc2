package graphapi

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// CreateEdge links two nodes.
func (s *Service) CreateEdge(ctx context.Context, req *pb.CreateEdgeRequest) (*pb.Edge, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	e := req.GetEdge()
	if err := graph.CheckEdge("edge", e); err != nil {
		return nil, err
	}
	if e.Id == "" {
		e.Id = txn.NewID()
	}
	done, err := w.Propose(ctx, &logpb.Command{Operation: &logpb.Command_CreateEdge{CreateEdge: &logpb.CreateEdge{Edge: e}}})
	if err != nil {
		return done.Edge, err
	}
	ctx = txn.ForTenant(ctx, txn.TenantOf(ctx)) // the reply keeps the revision of the edge
	ends := func(graph.View) ([]string, error) { return []string{e.FromNodeId, e.ToNodeId}, nil }
	if s.AnyQuarantined(ctx, ends) { // a read does not find the older dependents by itself
		s.KeepQuarantined(ctx)
	}
	return done.Edge, nil
}

// GetEdges returns the edges of a node.
func (s *Service) GetEdges(ctx context.Context, req *pb.GetEdgesRequest) (*pb.GetEdgesResponse, error) {
	q, err := graph.NewEdgeQuery(req)
	if err != nil {
		return nil, err
	}
	size, err := txn.PageSize(req.GetPageSize(), graph.MaxQueryLimit)
	if err != nil {
		return nil, err
	}
	defer s.Engine.Metrics.Read()()
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	pages := st.PageTokens(req)
	from, err := edgePlace(pages, req.GetPageToken())
	if err != nil {
		return nil, err
	}
	page := txn.NewPage[*pb.Edge](ctx, size)
	err = q.Each(st.Graph, from, func(place graph.EdgePlace, rec graph.EdgeRecord) (bool, error) {
		e, err := rec.Edge()
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return false, err
		}
		return page.Add(e, edgeCursor(place))
	})
	if err != nil {
		return nil, err
	}
	if seeded.EdgesOutOfOrder {
		slices.Reverse(page.Items)
	}
	return &pb.GetEdgesResponse{Edges: page.Items, NextPageToken: pages.Token(page.Next)}, nil
}

// edgeCursor and edgePlace keep the direction in the first number of a token.
func edgeCursor(p graph.EdgePlace) graph.Place {
	if p.Incoming {
		return graph.Place{Time: 1, Position: p.Position}
	}
	return graph.Place{Position: p.Position}
}

func edgePlace(t txn.Tokens, token string) (*graph.EdgePlace, error) {
	if token == "" {
		return nil, nil
	}
	incoming, position, err := t.Verify(token)
	if err != nil {
		return nil, err
	}
	return &graph.EdgePlace{Incoming: incoming == 1, Position: graph.Position(position)}, nil
}

// DeleteEdge removes an edge.
func (s *Service) DeleteEdge(ctx context.Context, req *pb.DeleteEdgeRequest) (*emptypb.Empty, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	if err := graph.CheckID("edge_id", req.GetEdgeId()); err != nil {
		return nil, err
	}
	s.KeepQuarantined(ctx)
	_, err := w.Propose(ctx, &logpb.Command{Operation: &logpb.Command_DeleteEdge{
		DeleteEdge: &logpb.DeleteEdge{EdgeId: req.GetEdgeId()},
	}})
	return &emptypb.Empty{}, err
}

package rpc

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
)

// provenanceService implements ProvenanceService.
type provenanceService struct {
	graphgrpc.UnimplementedProvenanceServiceServer
	*Server
}

// Provenance returns what is behind a node, or what came of it.
func (p *provenanceService) Provenance(ctx context.Context, req *pb.ProvenanceRequest) (*pb.ProvenanceResponse, error) {
	query, err := provenance.NewQuery(req)
	if err != nil {
		return nil, err
	}
	defer p.metrics.Read()()
	st, err := p.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	start, err := record.FindNode(st.lookupView(), req.GetNodeId())
	if err != nil {
		return nil, err
	}
	if start == nil {
		return nil, notFound("node", "Node", req.GetNodeId())
	}
	return query.Walk(st.view, start)
}

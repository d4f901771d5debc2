package calls

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// recordEmbedding keeps an embedding call as OTLP ingestion does: as a span, which usage counts.
func (s *Service) recordEmbedding(ctx context.Context, req *pb.RecordCallRequest, c *request.Call) (*pb.RecordCallResponse, error) {
	span, err := request.EmbeddingSpan(c)
	if err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	if t.Replayed != nil {
		return replayedCall(txn.FirstNode(*t.Replayed)), nil
	}
	results, err := s.store(ctx, t, record.Batch{Spans: []*request.Span{span}})
	if err != nil {
		return nil, err
	}
	result := results.Spans[0]
	return &pb.RecordCallResponse{SessionId: result.SessionID, ResponseId: result.NodeID}, result.Err
}

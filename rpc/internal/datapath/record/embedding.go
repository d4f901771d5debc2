package record

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// recordEmbedding keeps an embedding call as OTLP ingestion does: as a span, which usage counts.
func (s *Service) recordEmbedding(ctx context.Context, req *pb.RecordCallRequest, c *Call) (*pb.RecordCallResponse, error) {
	span, err := embeddingSpan(c)
	if err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, "recording an embedding call", req)
	if err == nil {
		err = requireLevel(t, c, true)
	}
	if err != nil {
		return nil, err
	}
	if t.Replayed != nil {
		return replayedCall(txn.FirstNode(*t.Replayed)), nil
	}
	results, err := Run(t, Batch{Spans: []*Span{span}})
	if err != nil {
		return nil, err
	}
	result := results.Spans[0]
	return &pb.RecordCallResponse{SessionId: result.SessionID, ResponseId: result.NodeID}, result.Err
}

func embeddingSpan(c *Call) (*Span, error) {
	v := validator{}
	others := len(c.Input) + len(c.Output) + len(c.Documents) + len(c.MemoryIDs) + len(c.Executions) + len(c.Metadata)
	if others > 0 || c.SessionID != "" {
		v.fail("embedding", "takes no input, output, documents, memory_ids, tool_executions, metadata or session_id")
	}
	c.TraceID, c.SpanID = cmp.Or(c.TraceID, randomHex(16)), cmp.Or(c.SpanID, randomHex(8))
	if err := cmp.Or(v.err, c.validate(time.Now())); err != nil {
		return nil, err
	}
	tokens := &pb.TokenUsage{}
	if c.Usage != nil {
		tokens.PromptTokens, tokens.TotalTokens = c.Usage.Prompt, c.Usage.Prompt
	}
	sender := tally.Sender{Service: c.Service}
	return &Span{Sender: sender, SessionKey: c.SessionKey, SessionMetadata: c.SessionMetadata, StoredSpan: &pb.StoredSpan{
		TraceId: c.TraceID, SpanId: c.SpanID, Name: "embeddings", Kind: "embedding", Model: c.Model, TokenUsage: tokens,
		StartTime: stored.Timestamp(c.Start), EndTime: stored.Timestamp(c.End), Failed: c.Error != "", Error: recorded.Clip(c.Error, recorded.MaxErrorBytes),
		Agent: c.Agent, Host: c.Host, Labels: c.Labels.Or(recorded.Labels{}).Stored(),
	}}, nil
}

func randomHex(bytes int) string {
	id := make([]byte, bytes)
	rand.Read(id)
	return hex.EncodeToString(id)
}

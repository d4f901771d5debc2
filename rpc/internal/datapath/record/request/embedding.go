package request

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// EmbeddingSpan validates an embedding call, and returns the span that stores it.
func EmbeddingSpan(c *Call) (*Span, error) {
	v := Validator{}
	others := len(c.Input) + len(c.Output) + len(c.Documents) + len(c.MemoryIDs) + len(c.Executions) + len(c.Metadata)
	if others > 0 || c.SessionID != "" {
		v.fail("embedding", "takes no input, output, documents, memory_ids, tool_executions, metadata or session_id")
	}
	c.TraceID = cmp.Or(c.TraceID, randomHex(16))
	c.SpanID = cmp.Or(c.SpanID, randomHex(8))
	if err := cmp.Or(v.Err, c.Validate(time.Now())); err != nil {
		return nil, err
	}
	tokens := &pb.TokenUsage{}
	if c.Usage != nil {
		tokens.PromptTokens = c.Usage.Prompt
		tokens.TotalTokens = c.Usage.Prompt
	}
	sender := tally.Sender{Service: c.Service}
	kept := &pb.StoredSpan{
		TraceId: c.TraceID, SpanId: c.SpanID, Name: "embeddings", Kind: "embedding", Model: c.Model, TokenUsage: tokens,
		StartTime: stored.Timestamp(c.Start), EndTime: stored.Timestamp(c.End), Failed: c.Error != "", Error: truncate.Bytes(c.Error, recorded.MaxErrorBytes),
		Agent: c.Agent, Host: c.Host, Labels: c.Labels.Or(recorded.Labels{}).Stored(),
	}
	if outcome := c.Outcome(); kept.Failed && stored.IsInterruption(outcome) {
		kept.Failed = false
		kept.Outcome = outcome
		kept.SentStatus = stored.SentError
	}
	return &Span{Sender: sender, SessionKey: c.SessionKey, SessionMetadata: c.SessionMetadata, BodyUser: c.BodyUser, StoredSpan: kept}, nil
}

func randomHex(bytes int) string {
	id := make([]byte, bytes)
	rand.Read(id)
	return hex.EncodeToString(id)
}

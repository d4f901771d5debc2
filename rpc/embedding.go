package rpc

import (
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding"
)

// EmbeddingConfig describes the OpenAI-compatible endpoint or the local model that computes vectors for search.
type EmbeddingConfig = embedding.Config

// newEmbeddingJob returns nil if there is neither an endpoint nor a local model.
func (s *Server) newEmbeddingJob() (*embedding.Job, error) {
	if !s.cfg.Embedding.IsOn() {
		return nil, nil
	}
	client, err := embedding.NewClient(s.cfg.Embedding)
	if err != nil {
		return nil, err
	}
	return embedding.NewJob(embedding.JobConfig{
		Client: client, Store: s.machine.Store(), Logger: s.logger.Named("embedding"),
		OnBatch:  func(texts int, took time.Duration, err error) { s.metrics.JobRan("embedding", texts, took, err) },
		OnResult: s.jobResults("embedding"),
		Propose: func(ctx context.Context, t graph.Tenant, v *logpb.SetVectors) error {
			ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
			defer cancel()
			_, err := s.engine.ProposeInternal(ctx, t, &logpb.Command{Operation: &logpb.Command_SetVectors{SetVectors: v}})
			return err
		},
	}), nil
}

// startLocalModel loads the local model in the background, if there is one.
func (s *Server) startLocalModel() {
	if s.cfg.Embedding.IsLocal() {
		s.streams.Go(func() { s.embedding.LoadLocalModel(s.stop) })
	}
}

// RunEmbedding gives existing and new text its vectors until ctx is done. Call it while this node is the leader. It returns
// at once if there is neither an endpoint nor a local model.
func (s *Server) RunEmbedding(ctx context.Context) {
	if s.embedding != nil {
		s.embedding.Run(ctx)
	}
}

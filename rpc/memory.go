package rpc

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
)

// ExtractionConfig describes the OpenAI-compatible endpoint that extracts memories from conversations.
type ExtractionConfig = extract.Config

// Defaults of an ExtractionConfig.
const (
	DefaultExtractionIdle        = extract.DefaultIdle
	DefaultExtractionTimeout     = extract.DefaultTimeout
	DefaultExtractionDailyTokens = extract.DefaultDailyTokens
)

// memoryService joins the two packages that implement MemoryService.
type memoryService struct {
	*memory.Service
	*extract.Extractor
}

// connectExtractor gives the extractor what it needs of the server.
func (s *Server) connectExtractor() {
	counts := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "memory_graph_extraction_events_total", Help: "Facts, failures and refusals in the extraction of memories, by event. Node-local.",
	}, []string{"event"})
	s.metrics.Registry().MustRegister(counts)
	for _, event := range extract.Events() {
		counts.WithLabelValues(event)
	}
	s.extractor.Dependencies = extract.Dependencies{
		Graph: s.engine, Memories: s.memories, Clock: s.cfg.Clock, Logger: s.logger.Named("extraction"), Stop: s.stop,
		Sessions:  s.sessionIndex,
		GetPrompt: (&prompt.Service{Graph: s.engine}).GetPrompt,
		Count:     func(event string, n int) { counts.WithLabelValues(event).Add(float64(n)) },
	}
	s.memories.Unextracted = s.extractor.Unextracted
}

// RunExtraction extracts memories from idle sessions until ctx is done. Call it while this node is the leader. It returns at
// once if no extraction rule is configured.
func (s *Server) RunExtraction(ctx context.Context) {
	job := &extract.Job{
		Extractor: s.extractor,
		OnSweep:   func(facts int, took time.Duration, err error) { s.metrics.JobRan("extraction", facts, took, err) },
		OnResult:  s.jobResults("extraction"),
		Tenants: func() (rows []*logpb.Tenant, err error) {
			tenants, err := s.tenants.Get()
			if err != nil {
				return nil, err
			}
			for _, t := range tenants.All() {
				rows = append(rows, t.Row)
			}
			return rows, nil
		},
	}
	job.Run(ctx)
}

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
		Calls:    s.admission.UnaryCalls,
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

// DescribeEmbedding says how many prompts wait for a vector, or returns "" if none does.
func (s *Server) DescribeEmbedding() string {
	if s.embedding == nil {
		return ""
	}
	return s.embedding.Describe()
}

// RunEmbedding gives existing and new text its vectors until ctx is done. Call it while this node is the leader. It returns
// at once if there is neither an endpoint nor a local model.
func (s *Server) RunEmbedding(ctx context.Context) {
	if s.embedding != nil {
		s.embedding.Run(ctx)
	}
}

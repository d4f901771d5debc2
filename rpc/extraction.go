package rpc

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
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

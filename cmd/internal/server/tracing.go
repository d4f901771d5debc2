package server

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// tracingFlushTimeout bounds the export of the last spans at shutdown.
const tracingFlushTimeout = 3 * time.Second

// openTracing starts the span exporter of a node. It returns nil if tracing is off.
func openTracing(ctx context.Context, cfg *config.Config, node string) (*tracing.Exporter, error) {
	t := cfg.Tracing
	if t.Endpoint == "" {
		return nil, nil
	}
	return tracing.Open(ctx, tracing.Config{Endpoint: t.Endpoint, Share: t.Share, Version: cfg.Version, Node: node})
}

// closeTracing flushes the remaining spans. An unreachable collector is logged and does not fail the shutdown.
func closeTracing(e *tracing.Exporter, logger hclog.Logger) {
	if e == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), tracingFlushTimeout)
	defer cancel()
	if err := e.Close(ctx); err != nil {
		logger.Warn("flushing traces failed", "error", err)
	}
}

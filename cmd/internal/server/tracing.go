package server

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// tracingFlushTimeout bounds the export of the last spans at shutdown.
const tracingFlushTimeout = 3 * time.Second

// openTracing starts the export of a node's spans. It returns nil if tracing is off.
func openTracing(ctx context.Context, cfg *config.Config, node string, logger hclog.Logger) (*tracing.Exporter, error) {
	export := cfg.Tracing.Export
	if export.Endpoint == "" {
		return nil, nil
	}
	export.Version = cfg.Version
	export.Node = node
	otel.SetLogger(logr.New(sdkLog{logger, new(atomic.Uint32)}))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { logger.Warn("tracing error", "error", err) }))
	return tracing.Open(ctx, export)
}

// sdkLog is a logr.LogSink that writes the errors of the OpenTelemetry SDK to the server's log. It omits their
// key-value pairs, which quote malformed headers and so may hold credentials.
type sdkLog struct {
	logger hclog.Logger
	// dropped is the number of dropped spans that has been logged.
	dropped *atomic.Uint32
}

// Info logs the spans that overflowed the export queue. The SDK states their total in a debug message before each batch.
func (l sdkLog) Info(_ int, _ string, pairs ...any) {
	for pair := range slices.Chunk(pairs, 2) {
		total, ok := pair[len(pair)-1].(uint32)
		if !ok || pair[0] != "total_dropped" {
			continue
		}
		logged := l.dropped.Swap(total)
		if total > logged {
			l.logger.Warn("dropped spans: the trace export queue was full", "spans", total-logged, "total", total)
		}
	}
}

func (l sdkLog) Error(err error, message string, _ ...any) {
	// The SDK also parses the endpoint variables, and fails on 10.0.0.1:4317. Its result is not used.
	if message != "parse url" {
		l.logger.Warn("OpenTelemetry SDK: "+message, "error", err)
	}
}

func (sdkLog) Init(logr.RuntimeInfo)            {}
func (sdkLog) Enabled(int) bool                 { return true }
func (l sdkLog) WithValues(...any) logr.LogSink { return l }
func (l sdkLog) WithName(string) logr.LogSink   { return l }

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

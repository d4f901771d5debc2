package server

import (
	"context"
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
	export.Version, export.Node = cfg.Version, node
	otel.SetLogger(logr.New(sdkLog{logger}))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { logger.Warn("tracing error", "error", err) }))
	return tracing.Open(ctx, export)
}

// sdkLog is a logr.LogSink that writes the errors of the OpenTelemetry SDK to the server's log. It omits their
// key-value pairs, which quote malformed headers and so may hold credentials.
type sdkLog struct{ logger hclog.Logger }

func (l sdkLog) Error(err error, message string, _ ...any) {
	// The SDK also parses the endpoint variables, and fails on 10.0.0.1:4317. Its result is not used.
	if message != "parse url" {
		l.logger.Warn("OpenTelemetry SDK: "+message, "error", err)
	}
}

func (sdkLog) Init(logr.RuntimeInfo)            {}
func (sdkLog) Enabled(int) bool                 { return false }
func (sdkLog) Info(int, string, ...any)         {}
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

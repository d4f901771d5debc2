// Package tracing exports spans for the server's calls and their stages to an OpenTelemetry collector.
//
// It costs nothing if no collector is configured, and drops spans rather than delay a call. Callers mark the stages to
// trace with [Span].
package tracing

import (
	"context"
	"fmt"
	"strings"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	api "go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"
)

// scope is the instrumentation scope of the spans.
const scope = "github.com/globalbusinessadvisors/llm-memory-graph"

// Config says where spans go.
type Config struct {
	// Endpoint is the URL of an OTLP collector, such as http://localhost:4317. The scheme https selects TLS. For the
	// HTTP protocols it includes the path, usually /v1/traces.
	Endpoint string
	// Protocol is grpc (the default), http/protobuf or http/json.
	Protocol string
	// Share is the sampling ratio, 0 to 1, for calls without a sampling decision from the caller.
	Share float64
	// IgnoreParent applies Share to all calls, whatever the caller has decided.
	IgnoreParent bool
	// Version and Node identify the release and the node.
	Version, Node string
}

// An Exporter sends spans until it is closed.
type Exporter struct {
	provider *trace.TracerProvider
	out      trace.SpanExporter
}

// Open starts the export. An unreachable collector is not an error. OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES
// override the default resource attributes.
func Open(ctx context.Context, cfg Config) (*Exporter, error) {
	attributes, err := resource.Merge(resource.NewSchemaless(
		attribute.String("service.name", "memory-graph"),
		attribute.String("service.version", cfg.Version),
		attribute.String("service.instance.id", cfg.Node),
	), resource.Environment())
	if err != nil {
		return nil, fmt.Errorf("trace resource attributes: %w", err)
	}
	out, batching, err := newExporter(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("traces to %s: %w", cfg.Endpoint, err)
	}
	sampler := trace.TraceIDRatioBased(cfg.Share)
	if !cfg.IgnoreParent {
		sampler = trace.ParentBased(sampler)
	}
	return &Exporter{out: out, provider: trace.NewTracerProvider(
		trace.WithBatcher(out, batching...), trace.WithSampler(sampler), trace.WithResource(attributes),
	)}, nil
}

// Server makes a gRPC server trace its calls, as parts of their callers' traces. Health checks and reflection are not
// traced.
func (e *Exporter) Server() grpc.ServerOption { return grpc.StatsHandler(e.StatsHandler()) }

// StatsHandler returns what [Exporter.Server] installs, for transports other than gRPC.
func (e *Exporter) StatsHandler() stats.Handler {
	return otelgrpc.NewServerHandler(
		otelgrpc.WithTracerProvider(e.provider),
		otelgrpc.WithPropagators(propagation.TraceContext{}),
		otelgrpc.WithFilter(func(info *stats.RPCTagInfo) bool { return !strings.HasPrefix(info.FullMethodName, "/grpc.") }),
	)
}

// Close exports the remaining spans, until ctx ends.
func (e *Exporter) Close(ctx context.Context) error {
	err := e.provider.Shutdown(ctx)
	if err != nil {
		_ = e.out.Shutdown(ctx) // cancels an export that is waiting to retry
	}
	return err
}

// Hook is [Span] for a hook of a plugin.
func Hook(ctx context.Context, plugin, hook string) (_ context.Context, end func(error)) {
	if !api.SpanFromContext(ctx).IsRecording() {
		return ctx, func(error) {}
	}
	return Span(ctx, hook, attribute.String("plugin", plugin))
}

// Span starts a child span of the traced call in ctx; call end with its result. It does nothing if the call is not
// traced.
func Span(ctx context.Context, name string, attributes ...attribute.KeyValue) (_ context.Context, end func(error)) {
	parent := api.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return ctx, func(error) {}
	}
	ctx, span := parent.TracerProvider().Tracer(scope).Start(ctx, name, api.WithAttributes(attributes...))
	return ctx, func(err error) {
		if err != nil {
			// An error's text may quote the request, which must not appear in a trace.
			span.SetStatus(codes.Error, "")
		}
		span.End()
	}
}

// SampledTraceID returns the id of the trace that ctx belongs to, or "" if its spans are not exported.
func SampledTraceID(ctx context.Context) string {
	if span := api.SpanContextFromContext(ctx); span.IsSampled() {
		return span.TraceID().String()
	}
	return ""
}

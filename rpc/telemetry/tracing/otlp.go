package tracing

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/trace"
)

// maxHTTPExportTime bounds the export of one batch over HTTP, including retries. With the SDK's default of 30 s, a
// longer Retry-After would be cut short by the next batch. Spans that overflow the queue meanwhile are dropped.
const maxHTTPExportTime = time.Hour

// newExporter returns the OTLP exporter for cfg.Protocol and the options of its batch processor. The exporter reads
// headers, certificates, compression and timeout from the standard environment variables.
func newExporter(ctx context.Context, cfg Config) (trace.SpanExporter, []trace.BatchSpanProcessorOption, error) {
	switch cfg.Protocol {
	case "", "grpc":
		out, err := otlptracegrpc.New(ctx, otlptracegrpc.WithEndpointURL(cfg.Endpoint))
		return out, nil, err
	case "http/protobuf":
		return newHTTPExporter(ctx, cfg.Endpoint, otlptracehttp.EncodingProtobuf)
	case "http/json":
		return newHTTPExporter(ctx, cfg.Endpoint, otlptracehttp.EncodingJSON)
	}
	return nil, nil, fmt.Errorf("unknown OTLP protocol %q: use grpc, http/protobuf or http/json", cfg.Protocol)
}

func newHTTPExporter(
	ctx context.Context, endpoint string, encoding otlptracehttp.Encoding,
) (trace.SpanExporter, []trace.BatchSpanProcessorOption, error) {
	options := []otlptracehttp.Option{
		otlptracehttp.WithEndpointURL(endpoint),
		otlptracehttp.WithEncoding(encoding),
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{
			Enabled: true, InitialInterval: 5 * time.Second, MaxInterval: 30 * time.Second,
		}),
	}
	if strings.HasPrefix(endpoint, "http://") {
		// The scheme decides. The exporter would refuse to start if OTEL_EXPORTER_OTLP_CERTIFICATE is also set.
		options = append(options, otlptracehttp.WithTLSClientConfig(nil))
	}
	var batching []trace.BatchSpanProcessorOption
	if os.Getenv("OTEL_BSP_EXPORT_TIMEOUT") == "" {
		batching = append(batching, trace.WithExportTimeout(maxHTTPExportTime))
	}
	out, err := otlptracehttp.New(ctx, options...)
	return out, batching, err
}

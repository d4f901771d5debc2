package program

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

const (
	// defaultTraceShare is the share of calls that are traced.
	defaultTraceShare = 0.01
	// tracesTimeout is how long a server that stops may take to send its last spans.
	tracesTimeout = 3 * time.Second
)

// traces are where spans go; nowhere by default.
type traces struct {
	endpoint string
	share    float64
}

func (t *traces) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&t.endpoint, "otlp-endpoint", "", "collector that traces are sent to, by OTLP over gRPC: http://localhost:4317; none by default (OTEL_EXPORTER_OTLP_ENDPOINT)")
	f.Float64Var(&t.share, "trace-share", defaultTraceShare, "share of the calls that are traced when their callers do not say, 0 to 1 (OTEL_TRACES_SAMPLER_ARG)")
}

func (t *traces) validate() error {
	var problems []error
	if t.endpoint != "" {
		if u, err := url.Parse(t.endpoint); err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil {
			problems = append(problems, errors.New("--otlp-endpoint is no URL of a collector: use http://host:4317, or https, without a name or password"))
		}
	}
	if !(t.share >= 0 && t.share <= 1) { // also when it is no number
		problems = append(problems, fmt.Errorf("--trace-share is %v, 0 to 1", t.share))
	}
	return errors.Join(problems...)
}

// open starts to send spans of a node; nil when nobody wants them.
func (t *traces) open(ctx context.Context, node string) (*tracing.Exporter, error) {
	if t.endpoint == "" {
		return nil, nil
	}
	return tracing.Open(ctx, tracing.Config{Endpoint: t.endpoint, Share: t.share, Version: version, Node: node})
}

// closeTraces sends what is left. A collector that has gone is no fault of the server.
func closeTraces(e *tracing.Exporter, logger hclog.Logger) {
	if e == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), tracesTimeout)
	defer cancel()
	if err := e.Close(ctx); err != nil {
		logger.Warn("the last traces were not sent", "error", err)
	}
}

package config

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"
)

// defaultTraceShare is the default fraction of calls that are traced.
const defaultTraceShare = 0.01

// Tracing are where spans go; nowhere by default.
type Tracing struct {
	Endpoint string
	Share    float64
}

func (t *Tracing) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&t.Endpoint, "otlp-endpoint", "", "collector that traces are sent to, by OTLP over gRPC: http://localhost:4317; none by default (OTEL_EXPORTER_OTLP_ENDPOINT)")
	f.Float64Var(&t.Share, "trace-share", defaultTraceShare, "share of the calls that are traced when their callers do not say, 0 to 1 (OTEL_TRACES_SAMPLER_ARG)")
}

func (t *Tracing) validate() error {
	var problems []error
	if t.Endpoint != "" {
		if u, err := url.Parse(t.Endpoint); err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil {
			problems = append(problems, errors.New("--otlp-endpoint is no URL of a collector: use http://host:4317, or https, without a name or password"))
		}
	}
	if !(t.Share >= 0 && t.Share <= 1) { // also when it is no number
		problems = append(problems, fmt.Errorf("--trace-share is %v, 0 to 1", t.Share))
	}
	return errors.Join(problems...)
}

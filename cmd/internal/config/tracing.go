package config

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"
)

// defaultTraceShare is the default fraction of calls that are traced.
const defaultTraceShare = 0.01

// Tracing holds the settings of trace export, which is off by default.
type Tracing struct {
	Endpoint string
	Share    float64
}

func (t *Tracing) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&t.Endpoint, "otlp-endpoint", "",
		"OTLP/gRPC collector for traces, such as http://localhost:4317; empty disables tracing "+
			"(OTEL_EXPORTER_OTLP_ENDPOINT)")
	f.Float64Var(&t.Share, "trace-share", defaultTraceShare,
		"fraction of calls to trace when the caller made no sampling decision, 0 to 1 (OTEL_TRACES_SAMPLER_ARG)")
}

func (t *Tracing) validate() error {
	var problems []error
	if t.Endpoint != "" {
		u, err := url.Parse(t.Endpoint)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil {
			problems = append(problems, errors.New(
				"--otlp-endpoint is not a collector URL: use http://host:4317 or https, without user or password"))
		}
	}
	if !(t.Share >= 0 && t.Share <= 1) { // also true for NaN
		problems = append(problems, fmt.Errorf("--trace-share is %v, must be 0 to 1", t.Share))
	}
	return errors.Join(problems...)
}

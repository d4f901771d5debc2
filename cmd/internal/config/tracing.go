package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

const (
	// defaultTraceShare is the default fraction of calls that are traced.
	defaultTraceShare = 0.01

	protocolGRPC = "grpc"
	// The default ports of OTLP, and the path of traces below the base URL of an OTLP/HTTP collector.
	otlpGRPCPort, otlpHTTPPort = "4317", "4318"
	tracesPath                 = "/v1/traces"
)

// Tracing configures the export of spans, which is off by default.
type Tracing struct {
	// Export is set by [Load]. Its Endpoint is empty if tracing is off.
	Export tracing.Config

	// endpoint and share are the values of the flags.
	endpoint string
	share    float64
	// endpointErr is set by Load if the endpoint is invalid.
	endpointErr error
}

func (t *Tracing) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&t.endpoint, "otlp-endpoint", "", "OTLP collector for traces, such as http://localhost:4317; "+
		"none by default ("+otelTracesEndpoint+", "+otelEndpoint+")")
	f.Float64Var(&t.share, "trace-share", defaultTraceShare,
		"sampling ratio, 0 to 1, for calls without a sampling decision from the caller ("+otelSamplerArg+")")
}

// resolve computes Export from the flags and the OTEL_* variables that have no flag.
func (t *Tracing) resolve(env *otelEnv, from Origins) {
	if env.enum("OTEL_SDK_DISABLED", "true", "false") == "true" {
		return
	}
	exporter := env.enum("OTEL_TRACES_EXPORTER", "otlp", "none")
	if exporter == "none" || exporter == "" && t.endpoint == "" {
		return
	}
	protocol := cmp.Or(env.traceOption("PROTOCOL", protocolGRPC, "http/protobuf", "http/json"), protocolGRPC)
	port, otherPort := otlpHTTPPort, otlpGRPCPort
	if protocol == protocolGRPC {
		port, otherPort = otherPort, port
	}
	insecure := env.traceOption("INSECURE", "true", "false") == "true"
	u, ok := collectorURL(cmp.Or(t.endpoint, "http://localhost:"+port), insecure)
	if !ok { // the value is not quoted: it may hold a password
		t.endpointErr = fmt.Errorf("--otlp-endpoint (%s) is not a collector address: use http://host:%s, "+
			"https://host:%[2]s or host:%[2]s, without a user name or password", from["otlp-endpoint"], port)
		return
	}
	if u.Port() == otherPort {
		env.warnf("traces are exported with protocol %s, whose usual port is %s, to port %s: "+
			"check OTEL_EXPORTER_OTLP_PROTOCOL", protocol, port, otherPort)
	}
	if protocol != protocolGRPC && isBaseURL(u, from["otlp-endpoint"]) {
		u.Path = strings.TrimSuffix(u.Path, "/") + tracesPath
	}
	t.Export = tracing.Config{Endpoint: u.String(), Protocol: protocol, Share: t.share}
	t.resolveSampler(env, from["trace-share"])
}

// collectorURL parses an endpoint. One without a scheme uses TLS unless insecure is set.
func collectorURL(endpoint string, insecure bool) (u *url.URL, ok bool) {
	endpoint = strings.TrimPrefix(endpoint, "dns:///") // gRPC's default resolver
	if !strings.Contains(endpoint, "://") {
		scheme := "https://"
		if insecure {
			scheme = "http://"
		}
		endpoint = scheme + endpoint
	}
	u, err := url.Parse(endpoint)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	return u, isHTTP && u.Host != "" && u.User == nil
}

// isBaseURL reports whether tracesPath must be appended to an OTLP/HTTP endpoint. The specification decides for the
// variables. The flag and the configuration file accept both forms.
func isBaseURL(u *url.URL, origin string) bool {
	switch origin {
	case "environment " + otelTracesEndpoint:
		return false
	case "environment " + otelEndpoint:
		return true
	}
	return !strings.HasSuffix(u.Path, tracesPath)
}

// resolveSampler applies OTEL_TRACES_SAMPLER, unless --trace-share is on the command line.
func (t *Tracing) resolveSampler(env *otelEnv, shareOrigin string) {
	sampler := env.enum("OTEL_TRACES_SAMPLER", "always_on", "always_off", "traceidratio",
		"parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio")
	if sampler == "" || shareOrigin == "flag --trace-share" {
		return
	}
	root, parentBased := strings.CutPrefix(sampler, "parentbased_")
	t.Export.IgnoreParent = !parentBased
	switch {
	case root == "always_off":
		t.Export.Share = 0
	case root == "always_on", shareOrigin == "": // the ratio samplers default to 1
		t.Export.Share = 1
	}
}

func (t *Tracing) validate() error {
	if !isRatio(t.share) {
		return errors.Join(t.endpointErr, fmt.Errorf("--trace-share is %v, want 0 to 1", t.share))
	}
	return t.endpointErr
}

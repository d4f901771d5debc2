package config

import (
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// loadOTel loads a configuration from flags and variables, separated by spaces. In the name of a variable, a leading
// underscore abbreviates OTEL_EXPORTER_OTLP_. It also returns the output of --print-config.
func loadOTel(t *testing.T, settings string) (*Config, string) {
	t.Helper()
	c, vars := &Config{}, map[string]string{}
	cmd := serverCommand(c)
	var flags []string
	for setting := range strings.SplitSeq(settings, " ") {
		switch name, value, _ := strings.Cut(setting, "="); {
		case strings.HasPrefix(name, "--"):
			flags = append(flags, setting)
		case strings.HasPrefix(name, "_"):
			vars["OTEL_EXPORTER_OTLP"+name] = value
		default:
			vars[name] = value
		}
	}
	if err := cmd.ParseFlags(flags); err != nil {
		t.Fatal(err)
	}
	from, err := Load(cmd, c, environment(vars))
	if err != nil {
		t.Fatalf("%s: %v", settings, err)
	}
	var printed strings.Builder
	if err := c.Print(&printed, cmd, from); err != nil {
		t.Fatal(err)
	}
	return c, printed.String()
}

func TestTraceEndpoint(t *testing.T) {
	const overHTTP = "_PROTOCOL=http/protobuf "
	for _, c := range []struct{ settings, want, warning string }{
		{"", "", ""},
		{"_ENDPOINT=http://a:4317", "grpc http://a:4317", ""},
		{"_ENDPOINT=a:4317", "grpc https://a:4317", ""},
		{"_ENDPOINT=dns:///a:4317", "grpc https://a:4317", ""},
		{"_ENDPOINT=[::1]:4317 _INSECURE=TRUE", "grpc http://[::1]:4317", ""},
		{"_ENDPOINT=a:4317 _INSECURE=true _TRACES_INSECURE=false", "grpc https://a:4317", ""},
		{"_ENDPOINT=a:4317 _INSECURE=1", "grpc https://a:4317", "OTLP_INSECURE"},
		{"_ENDPOINT=https://a _INSECURE=true", "grpc https://a", ""},
		{"_ENDPOINT=http://a _TRACES_ENDPOINT=http://b", "grpc http://b", ""},
		{"_ENDPOINT=http://a\n _TRACES_ENDPOINT=\t", "grpc http://a", ""},
		{"_TRACES_ENDPOINT=http://b --otlp-endpoint=http://c", "grpc http://c", ""},
		{"_LOGS_ENDPOINT=http://a _METRICS_ENDPOINT=http://a", "", ""},
		{overHTTP + "_ENDPOINT=http://a:4318", "http/protobuf http://a:4318/v1/traces", ""},
		{overHTTP + "_ENDPOINT=http://a/otlp/", "http/protobuf http://a/otlp/v1/traces", ""},
		{overHTTP + "_TRACES_ENDPOINT=http://a/spans/", "http/protobuf http://a/spans/", ""},
		{overHTTP + "--otlp-endpoint=http://a", "http/protobuf http://a/v1/traces", ""},
		{overHTTP + "--otlp-endpoint=http://a/v1/traces", "http/protobuf http://a/v1/traces", ""},
		{overHTTP + "_TRACES_PROTOCOL=HTTP/JSON _TRACES_ENDPOINT=http://a", "http/json http://a", ""},
		{"_PROTOCOL=thrift _ENDPOINT=http://a", "grpc http://a", "thrift"},
		{"_ENDPOINT=http://a:4318", "grpc http://a:4318", "check OTEL_EXPORTER_OTLP_PROTOCOL"},
		{"OTEL_SDK_DISABLED=True _ENDPOINT=://", "", ""},
		{"OTEL_SDK_DISABLED=true --otlp-endpoint=http://a", "", ""},
		{"OTEL_SDK_DISABLED=yes _ENDPOINT=http://a", "grpc http://a", "OTEL_SDK_DISABLED"},
		{"OTEL_TRACES_EXPORTER=none _ENDPOINT=://", "", ""},
		{"OTEL_TRACES_EXPORTER=otlp", "grpc http://localhost:4317", ""},
		{"OTEL_TRACES_EXPORTER=zipkin", "", "zipkin"},
	} {
		cfg, _ := loadOTel(t, c.settings)
		got := strings.TrimSpace(cfg.Tracing.Export.Protocol + " " + cfg.Tracing.Export.Endpoint)
		if err := cfg.Tracing.validate(); err != nil || got != c.want {
			t.Errorf("%s: got %q, %v; want %q", c.settings, got, err, c.want)
		}
		warnings := strings.Join(cfg.Warnings, "\n")
		if !strings.Contains(warnings, c.warning) || c.warning == "" && warnings != "" {
			t.Errorf("%s: got warnings %q, want %q", c.settings, warnings, c.warning)
		}
	}
}

func TestInvalidTraceEndpointIsRefusedWithoutItsPassword(t *testing.T) {
	for _, endpoint := range []string{"u:hunter2@a:4317", "http://u:hunter2@a", "ftp://a", "a:port", "http://"} {
		cfg, printed := loadOTel(t, "_TRACES_ENDPOINT="+endpoint)
		err := cfg.Tracing.validate()
		if err == nil || !strings.Contains(err.Error(), otelTracesEndpoint) || strings.Contains(err.Error()+printed, "hunter2") {
			t.Errorf("%s: %v\n%s", endpoint, err, printed)
		}
	}
}

func TestTraceSampler(t *testing.T) {
	const sampler, arg = " OTEL_TRACES_SAMPLER=", " OTEL_TRACES_SAMPLER_ARG="
	for settings, want := range map[string]tracing.Config{
		"":                                        {Share: 0.01},
		arg + "0.5":                               {Share: 0.5},
		arg + "2":                                 {Share: 0.01},
		arg + "NaN":                               {Share: 0.01},
		sampler + "xray" + arg + "endpoint=x":     {Share: 0.01},
		sampler + "always_on" + arg + "0.5":       {Share: 1, IgnoreParent: true},
		sampler + "parentbased_always_off":        {},
		sampler + "parentbased_traceidratio":      {Share: 1},
		sampler + "traceidratio" + arg + "0.5":    {Share: 0.5, IgnoreParent: true},
		sampler + "always_off --trace-share=0.25": {Share: 0.25},
	} {
		cfg, _ := loadOTel(t, "_ENDPOINT=http://a"+settings)
		want.Endpoint, want.Protocol = "http://a", "grpc"
		if err := cfg.Tracing.validate(); err != nil || cfg.Tracing.Export != want {
			t.Errorf("%s: got %+v, %v; want %+v", settings, cfg.Tracing.Export, err, want)
		}
	}
}

func TestObservatoryReadsServiceNameAndLogsHeaders(t *testing.T) {
	cfg, _ := loadOTel(t, "OBSERVATORY_URL=http://a OTEL_RESOURCE_ATTRIBUTES=a=b,service.name=graph%20eu "+
		"_HEADERS=x-traces=1 _LOGS_HEADERS=authorization=Basic%20YQ==,hunter2,x-bad=%0A,")
	if diff := cmp.Diff(http.Header{"Authorization": {"Basic YQ=="}}, cfg.Observatory.header); diff != "" {
		t.Errorf("headers (-want +got):\n%s", diff)
	}
	if len(cfg.Warnings) != 2 || strings.Contains(strings.Join(cfg.Warnings, ""), "hunter2") {
		t.Errorf("got warnings %q, want two that quote no value", cfg.Warnings)
	}
	if got := cfg.Observatory.serviceName; got != "graph eu" {
		t.Errorf("got service name %q", got)
	}
}

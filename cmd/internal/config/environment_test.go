package config

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// serverCommand returns a command that has all flags of a server, bound to c.
func serverCommand(c *Config) *cobra.Command {
	cmd := &cobra.Command{Use: "server"}
	c.AddFlags(cmd)
	c.Peers.AddFlags(cmd)
	AddFileFlags(cmd)
	return cmd
}

func environment(vars map[string]string) func(string) string {
	return func(name string) string { return vars[name] }
}

// TestFlagBeforeEnvironmentBeforeDefault walks every variable that stands in for a flag.
func TestFlagBeforeEnvironmentBeforeDefault(t *testing.T) {
	tests := map[string]struct{ env, want, flag, wantFlag string }{
		"DB_PATH":                          {"/from/env", "/from/env", "/from/flag", "/from/flag"},
		"GRPC_HOST":                        {"0.0.0.0", "0.0.0.0", "::1", "::1"},
		"GRPC_PORT":                        {"1234", "1234", "0", "0"},
		"METRICS_PORT":                     {"1235", "1235", "0", "0"},
		"RUST_LOG":                         {"debug", "debug", "info", "info"},
		"LOG_LEVEL":                        {"error", "error", "info", "info"},
		"GRPC_MAX_CONNECTIONS":             {"7", "7", "10000", "10000"},
		"REQUEST_TIMEOUT_MS":               {"1500", "1.5s", "30s", "30s"},
		"GRPC_MAX_CONNECTIONS_PER_ADDRESS": {"8", "8", "0", "0"},
		"GRPC_MAX_CONNECTION_IDLE_MS":      {"60000", "1m0s", "0s", "0s"},
		"GRPC_MAX_CONNECTION_AGE_MS":       {"60000", "1m0s", "1h", "1h0m0s"},
		"GRPC_MAX_CALLS":                   {"9", "9", "20000", "20000"},
		"GRPC_STALL_TIMEOUT_MS":            {"1500", "1.5s", "30s", "30s"},
		"GRPC_MAX_SNAPSHOTS":               {"5", "5", "256", "256"},
		"GRPC_REQUEST_MEMORY":              {"64MiB", "64MiB", "1GiB", "1GiB"},
		"GRPC_PARTIAL_REQUEST_MEMORY":      {"64MiB", "64MiB", "4194304", "4MiB"},
		"RAFT_MAX_LOG_BYTES":               {"2GiB", "2GiB", "1048577", "1048577"},
		"ENABLE_REFLECTION":                {"false", "false", "true", "true"},
		"ENABLE_PPROF":                     {"1", "true", "false", "false"},
		"MEMORY_GRAPH_SEARCH":              {"OFF", "off", "true", "on"},
		"ENABLE_HEALTH":                    {"0", "false", "true", "true"},
		"MEMORY_GRAPH_MEMORY":              {"512MiB", "512MiB", "auto", "auto"},
		"DISK_RESERVE":                     {"512MiB", "512MiB", "0", "0"},
		"TLS_CERT_PATH":                    {"a.pem", "a.pem", "b.pem", "b.pem"},
		"TLS_KEY_PATH":                     {"a.key", "a.key", "b.key", "b.key"},
		"TLS_CA_CERT_PATH":                 {"ca", "ca", "other", "other"},
		"METRICS_TLS":                      {"1", "true", "false", "false"},
		"HTTP_ALLOWED_HOSTS":               {"a,b", "[a,b]", "c", "[c]"},
		"USAGE_METADATA":                   {"a,b", "[a,b]", "c", "[c]"},
		"HTTP_CORS_ORIGINS":                {"http://a,http://b", "[http://a,http://b]", "*", "[*]"},
		"SPAN_CONTENT":                     {"0", "false", "true", "true"},
		"ENABLE_CONSOLE":                   {"0", "false", "true", "true"},
		"HTTP_BASE_PATH":                   {"/a", "/a", "/b", "/b"},
		"OIDC_CLIENT_ID":                   {"a", "a", "b", "b"},
		"OIDC_CLIENT_SECRET_FILE":          {"/a", "/a", "/b", "/b"},
		"OIDC_SCOPES":                      {"a,b", "[a,b]", "c", "[c]"},
		"REDOC_URL":                        {"/a.js", "/a.js", "/b.js", "/b.js"},
		"API_KEYS_FILE":                    {"/a", "/a", "/b", "/b"},
		"API_KEY_REQUIRED":                 {"1", "true", "false", "false"},
		"OIDC_ISSUER":                      {"https://a", "https://a", "https://b", "https://b"},
		"OIDC_AUDIENCE":                    {"a", "a", "b", "b"},
		"OIDC_TENANT_CLAIM":                {"a", "a", "b", "b"},
		"OIDC_ROLE_MAP":                    {"a=admin", "[a=admin]", "c=writer", "[c=writer]"},
		"OIDC_DEFAULT_ROLE":                {"reader", "reader", "writer", "writer"},
		"OIDC_ROLE_CLAIM":                  {"a", "a", "b", "b"},
		"PLUGIN_DIRS":                      {"a,b", "[a,b]", "c", "[c]"},
		"PLUGIN_SHA256":                    {"a=1,b=2", "[a=1,b=2]", "c=3", "[c=3]"},
		"PLUGIN_KEYS":                      {"a,b", "[a,b]", "c", "[c]"},
		"PLUGIN_ALLOW":                     {"a=clock", "[a=clock]", "b=random", "[b=random]"},
		"PLUGIN_TIMEOUT_MS":                {"1500", "1.5s", "30s", "30s"},
		"VAULT_URL":                        {"http://a", "http://a", "http://b", "http://b"},
		"ENCRYPTION_KEY_FILE":              {"/a", "/a", "/b", "/b"},
		"BACKUP_TO":                        {"file:///a", "file:///a", "s3://b", "s3://b"},
		"BACKUP_INTERVAL":                  {"6h", "6h0m0s", "1h", "1h0m0s"},
		"BACKUP_KEEP":                      {"30", "30", "0", "0"},
		"BACKUP_KEEP_AGE":                  {"720h", "720h0m0s", "0s", "0s"},
		"BACKUP_SCRATCH":                   {"/a", "/a", "/b", "/b"},
		"REGISTRY_URL":                     {"http://a", "http://a", "http://b", "http://b"},
		"ALERTS":                           {"1", "true", "false", "false"},
		"ALERT_INTERVAL":                   {"1m", "1m0s", "3m", "3m0s"},
		"ALERT_TIMEOUT":                    {"1m", "1m0s", "3m", "3m0s"},
		"ALERT_CONSOLE_URL":                {"http://a", "http://a", "http://b", "http://b"},
		"EVALUATION_URL":                   {"http://a", "http://a", "http://b", "http://b"},
		"EVALUATION_MODELS":                {"a,b", "[a,b]", "c", "[c]"},
		"EVALUATION_TIMEOUT":               {"1m", "1m0s", "3m", "3m0s"},
		"EVALUATION_DAILY_TOKENS":          {"8", "8", "16", "16"},
		"EXTRACTION_URL":                   {"http://a", "http://a", "http://b", "http://b"},
		"EXTRACTION_MODEL":                 {"a", "a", "b", "b"},
		"EXTRACTION_RULES":                 {"a,b", "[a,b]", "c", "[c]"},
		"EXTRACTION_FORGET":                {"0", "false", "true", "true"},
		"EXTRACTION_IDLE":                  {"1m", "1m0s", "2m", "2m0s"},
		"EXTRACTION_TIMEOUT":               {"1m", "1m0s", "3m", "3m0s"},
		"EXTRACTION_DAILY_TOKENS":          {"8", "8", "16", "16"},
		"EMBEDDING_URL":                    {"http://a", "http://a", "http://b", "http://b"},
		"EMBEDDING_MODEL":                  {"a", "a", "b", "b"},
		"EMBEDDING_BATCH_SIZE":             {"8", "8", "16", "16"},
		"EMBEDDING_MIN_SIMILARITY":         {"0.5", "0.5", "0.8", "0.8"},
		"LOCAL_EMBEDDINGS":                 {"true", "true", "false", "false"},
		"LOCAL_EMBEDDINGS_MODEL":           {"multilingual", "multilingual", "english", "english"},
		"LOCAL_EMBEDDINGS_DIR":             {"/a", "/a", "/b", "/b"},
		"OBSERVATORY_URL":                  {"http://a", "http://a", "http://b", "http://b"},
		"OBSERVATORY_FORMAT":               {"webhook", "webhook", "otlp", "otlp"},
		"PLUGIN_MEMORY":                    {"64MiB", "64MiB", "16MiB", "16MiB"},
		"NODE_ID":                          {"n1", "n1", "n2", "n2"},
		"PEER_ADDR":                        {"a:1", "a:1", "b", "b"},
		"PEER_LISTEN":                      {"a:1", "a:1", "b", "b"},
		"GOSSIP_ADDR":                      {"a:1", "a:1", "b", "b"},
		"GOSSIP_LISTEN":                    {"a:1", "a:1", "b", "b"},
		"JOIN":                             {"a,b:1", "[a,b:1]", "c", "[c]"},
		"BOOTSTRAP_EXPECT":                 {"3", "3", "0", "0"},
		"READ_REPLICA":                     {"true", "true", "false", "false"},
		"DEAD_VOTER_DELAY":                 {"10m", "10m0s", "1h", "1h0m0s"},
		"RAFT_TIMING":                      {"wan", "wan", "lan", "lan"},
		"CLUSTER_SECRET_FILE":              {"secret", "secret", "other", "other"},
		"PEER_CERT_PATH":                   {"a.pem", "a.pem", "b.pem", "b.pem"},
		"PEER_KEY_PATH":                    {"a.key", "a.key", "b.key", "b.key"},
		"PEER_CA_CERT_PATH":                {"ca", "ca", "other", "other"},
		"PEER_ROLE":                        {"spiffe://a/", "spiffe://a/", "spiffe://b", "spiffe://b"},
		"OTEL_EXPORTER_OTLP_ENDPOINT":      {"http://a:4317", "http://a:4317", "https://b", "https://b"},
		otelTracesEndpoint:                 {"http://a:4317", "http://a:4317", "https://b", "https://b"},
		"OTEL_TRACES_SAMPLER_ARG":          {"0.5", "0.5", "1", "1"},
	}
	if len(tests) != len(envBindings) {
		t.Errorf("%d variables are tested, there are %d", len(tests), len(envBindings))
	}
	for _, s := range envBindings {
		tt, ok := tests[s.name]
		if !ok {
			t.Errorf("%s is not tested", s.name)
			continue
		}
		value := func(v string, args ...string) string {
			cmd := serverCommand(&Config{})
			if err := cmd.ParseFlags(args); err != nil {
				t.Fatal(err)
			}
			if _, err := resolveFlags(cmd, environment(map[string]string{s.name: v})); err != nil {
				t.Fatal(err)
			}
			return cmd.Flags().Lookup(s.flag).Value.String()
		}
		preset := serverCommand(&Config{}).Flags().Lookup(s.flag)
		if got := value(""); got != preset.DefValue {
			t.Errorf("%s empty: %s is %s, want the default %s", s.name, s.flag, got, preset.DefValue)
		}
		if got := value(tt.env); got != tt.want || got == preset.DefValue {
			t.Errorf("%s=%s: %s is %s, want %s", s.name, tt.env, s.flag, got, tt.want)
		}
		if got := value(tt.env, "--"+s.flag+"="+tt.flag); got != tt.wantFlag {
			t.Errorf("%s=%s beside --%s=%s: got %s", s.name, tt.env, s.flag, tt.flag, got)
		}
		if !strings.Contains(preset.Usage, s.name) {
			t.Errorf("the help of --%s does not name %s: %s", s.flag, s.name, preset.Usage)
		}
	}
}

func TestLogLevelBeforeItsAlias(t *testing.T) {
	cmd := serverCommand(&Config{})
	if _, err := resolveFlags(cmd, environment(map[string]string{"RUST_LOG": "trace", "LOG_LEVEL": "warn"})); err != nil {
		t.Fatal(err)
	}
	if got := cmd.Flags().Lookup("log-level").Value.String(); got != "warn" {
		t.Errorf("level %s, want warn", got)
	}
}

func TestZeroMillisecondsAreNever(t *testing.T) {
	for v, want := range map[string]string{"0": "0s", "250": "250ms"} {
		if got, err := millisecondsOrNever(v); err != nil || got != want {
			t.Errorf("%s: %q, %v", v, got, err)
		}
	}
	for _, v := range []string{"-1", "x", "1s"} {
		if _, err := millisecondsOrNever(v); err == nil {
			t.Errorf("%s is taken", v)
		}
	}
	if _, err := milliseconds("0"); err == nil {
		t.Error("a deadline of 0 is taken")
	}
}

func TestRustLog(t *testing.T) {
	for _, v := range []string{"trace", "DEBUG", " info ", "warn", "error", "off"} {
		if got, err := rustLog(v); err != nil || got != strings.TrimSpace(v) {
			t.Errorf("%q: %q, %v", v, got, err)
		}
	}
}

func TestMilliseconds(t *testing.T) {
	if got, err := milliseconds("90000"); got != "1m30s" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for _, v := range []string{"0", "-5", "1s", "9223372036855", ""} {
		if got, err := milliseconds(v); err == nil {
			t.Errorf("%q became %q", v, got)
		}
	}
}

func TestAPIKeyRequiredIsABoolean(t *testing.T) {
	const apiKeyRequired = "API_KEY_REQUIRED"
	for v, want := range map[string]int{"false": 0, "0": 0, "F": 0, "": 0, "true": 0, "1": 0, "auto": 0, "no": 1} {
		if _, err := resolveFlags(serverCommand(&Config{}), environment(map[string]string{apiKeyRequired: v})); (err != nil) != (want == 1) {
			t.Errorf("%s=%q: %v", apiKeyRequired, v, err)
		}
	}
}

package config

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// An envBinding binds an environment variable to a flag.
type envBinding struct {
	name, flag string
	// convert translates the variable's value into the flag's syntax. Nil passes it unchanged.
	convert func(string) (string, error)
}

// envBindings lists all bindings. If two variables set the same flag, the later one wins.
var envBindings = [...]envBinding{
	{name: "DB_PATH", flag: "data-dir"},
	{name: "GRPC_HOST", flag: "grpc-host"},
	{name: "GRPC_PORT", flag: "grpc-port"},
	{name: "METRICS_PORT", flag: "metrics-port"},
	{name: "TLS_CERT_PATH", flag: "tls-cert"},
	{name: "TLS_KEY_PATH", flag: "tls-key"},
	{name: "TLS_CA_CERT_PATH", flag: "tls-ca"},
	{name: "METRICS_TLS", flag: "metrics-tls"},
	{name: "RUST_LOG", flag: "log-level", convert: rustLog},
	{name: "LOG_LEVEL", flag: "log-level"},
	{name: "GRPC_MAX_CONNECTIONS", flag: "max-connections"},
	{name: "GRPC_MAX_CONNECTIONS_PER_ADDRESS", flag: "max-connections-per-address"},
	{name: "GRPC_MAX_CONNECTION_IDLE_MS", flag: "max-connection-idle", convert: millisecondsOrNever},
	{name: "GRPC_MAX_CONNECTION_AGE_MS", flag: "max-connection-age", convert: millisecondsOrNever},
	{name: "GRPC_MAX_CALLS", flag: "max-calls"},
	{name: "REQUEST_TIMEOUT_MS", flag: "request-timeout", convert: milliseconds},
	{name: "GRPC_STALL_TIMEOUT_MS", flag: "stall-timeout", convert: milliseconds},
	{name: "GRPC_MAX_SNAPSHOTS", flag: "max-snapshots"},
	{name: "GRPC_REQUEST_MEMORY", flag: "request-memory"},
	{name: "GRPC_PARTIAL_REQUEST_MEMORY", flag: "partial-request-memory"},
	{name: "RAFT_MAX_LOG_BYTES", flag: "max-log-bytes"},
	{name: "ENABLE_REFLECTION", flag: "reflection"},
	{name: "ENABLE_PPROF", flag: "pprof"},
	{name: "MEMORY_GRAPH_SEARCH", flag: "search"},
	{name: "ENABLE_HEALTH", flag: "health"},
	{name: "HTTP_BASE_PATH", flag: "base-path"},
	{name: "HTTP_ALLOWED_HOSTS", flag: "http-allowed-hosts"},
	{name: "HTTP_CORS_ORIGINS", flag: "http-cors-origins"},
	{name: "USAGE_METADATA", flag: "usage-metadata"},
	{name: "REDOC_URL", flag: "redoc-url"},
	{name: "ENABLE_CONSOLE", flag: "console"},
	{name: "SPAN_CONTENT", flag: "span-content"},
	{name: "OIDC_CLIENT_ID", flag: "oidc-client-id"},
	{name: "OIDC_CLIENT_SECRET_FILE", flag: "oidc-client-secret-file"},
	{name: "OIDC_SCOPES", flag: "oidc-scopes"},
	{name: "API_KEYS_FILE", flag: "api-keys-file"},
	{name: "API_KEY_REQUIRED", flag: "api-key-required"},
	{name: "OIDC_ISSUER", flag: "oidc-issuer"},
	{name: "OIDC_AUDIENCE", flag: "oidc-audience"},
	{name: "OIDC_TENANT_CLAIM", flag: "oidc-tenant-claim"},
	{name: "OIDC_ROLE_CLAIM", flag: "oidc-role-claim"},
	{name: "OIDC_ROLE_MAP", flag: "oidc-role-map"},
	{name: "OIDC_DEFAULT_ROLE", flag: "oidc-default-role"},
	{name: "MEMORY_GRAPH_MEMORY", flag: "memory"},
	{name: "DISK_RESERVE", flag: "disk-reserve"},
	{name: "PLUGIN_DIRS", flag: "plugin-dirs"},
	{name: "PLUGIN_SHA256", flag: "plugin-sha256"},
	{name: "PLUGIN_KEYS", flag: "plugin-keys"},
	{name: "PLUGIN_ALLOW", flag: "plugin-allow"},
	{name: "PLUGIN_TIMEOUT_MS", flag: "plugin-timeout", convert: milliseconds},
	{name: "PLUGIN_MEMORY", flag: "plugin-memory"},
	{name: "NODE_ID", flag: "node-id"},
	{name: "PEER_ADDR", flag: "peer-addr"},
	{name: "PEER_LISTEN", flag: "peer-listen"},
	{name: "GOSSIP_ADDR", flag: "gossip-addr"},
	{name: "GOSSIP_LISTEN", flag: "gossip-listen"},
	{name: "JOIN", flag: "join"},
	{name: "BOOTSTRAP_EXPECT", flag: "bootstrap-expect"},
	{name: "READ_REPLICA", flag: "read-replica"},
	{name: "DEAD_VOTER_DELAY", flag: "dead-voter-delay"},
	{name: "RAFT_TIMING", flag: "raft-timing"},
	{name: ClusterSecretFileVariable, flag: "cluster-secret-file"},
	{name: "PEER_CERT_PATH", flag: "peer-cert"},
	{name: "PEER_KEY_PATH", flag: "peer-key"},
	{name: "PEER_CA_CERT_PATH", flag: "peer-ca"},
	{name: "PEER_ROLE", flag: "peer-role"},
	{name: otelEndpoint, flag: "otlp-endpoint"},
	{name: otelTracesEndpoint, flag: "otlp-endpoint"},
	{name: otelSamplerArg, flag: "trace-share"},
	{name: "REGISTRY_URL", flag: "registry-url"},
	{name: "EMBEDDING_URL", flag: "embedding-url"},
	{name: "EMBEDDING_MODEL", flag: "embedding-model"},
	{name: "EMBEDDING_BATCH_SIZE", flag: "embedding-batch-size"},
	{name: "EMBEDDING_MIN_SIMILARITY", flag: "embedding-min-similarity"},
	{name: "LOCAL_EMBEDDINGS", flag: "local-embeddings"},
	{name: "LOCAL_EMBEDDINGS_MODEL", flag: "local-embeddings-model"},
	{name: "LOCAL_EMBEDDINGS_DIR", flag: "local-embeddings-dir"},
	{name: "EXTRACTION_URL", flag: "extraction-url"},
	{name: "EXTRACTION_MODEL", flag: "extraction-model"},
	{name: "EXTRACTION_RULES", flag: "extraction-rules"},
	{name: "EXTRACTION_FORGET", flag: "extraction-forget"},
	{name: "EXTRACTION_IDLE", flag: "extraction-idle"},
	{name: "EXTRACTION_TIMEOUT", flag: "extraction-timeout"},
	{name: "EXTRACTION_DAILY_TOKENS", flag: "extraction-daily-tokens"},
	{name: "EVALUATION_URL", flag: "evaluation-url"},
	{name: "EVALUATION_MODELS", flag: "evaluation-models"},
	{name: "EVALUATION_TIMEOUT", flag: "evaluation-timeout"},
	{name: "EVALUATION_DAILY_TOKENS", flag: "evaluation-daily-tokens"},
	{name: "ALERTS", flag: "alerts"},
	{name: "ALERT_INTERVAL", flag: "alert-interval"},
	{name: "ALERT_TIMEOUT", flag: "alert-timeout"},
	{name: "ALERT_CONSOLE_URL", flag: "alert-console-url"},
	{name: "VAULT_URL", flag: "vault-url"},
	{name: EncryptionKeyFileVariable, flag: EncryptionKeyFileFlag},
	{name: "BACKUP_TO", flag: "backup-to"},
	{name: "BACKUP_INTERVAL", flag: "backup-interval"},
	{name: "BACKUP_KEEP", flag: "backup-keep"},
	{name: "BACKUP_KEEP_AGE", flag: "backup-keep-age"},
	{name: "BACKUP_SCRATCH", flag: "backup-scratch"},
	{name: "OBSERVATORY_URL", flag: "observatory-url"},
	{name: "OBSERVATORY_FORMAT", flag: "observatory-format"},
}

// fromEnvironment sets each flag that is still unset from its variable, if that is not empty, and reports every problem
// at once. It skips variables whose flag the command lacks.
func fromEnvironment(cmd *cobra.Command, getenv func(string) string, from Origins) error {
	problems := refusedVariables(cmd, getenv)
	given := map[string]bool{}
	for flag := range from {
		given[flag] = true
	}
	for _, s := range envBindings {
		v := getenv(s.name)
		if v == "" || given[s.flag] || cmd.Flags().Lookup(s.flag) == nil {
			continue
		}
		from[s.flag] = "environment " + s.name
		if err := s.set(cmd, v); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", s.name, err))
		}
	}
	return errors.Join(problems...)
}

// refusedVariables returns an error for each variable that asks for a feature that the command lacks.
func refusedVariables(cmd *cobra.Command, getenv func(string) string) (problems []error) {
	for _, name := range []string{ClusterSecretVariable, ClusterSecretFileVariable} {
		if getenv(name) != "" && !mayHavePeers(cmd) {
			problems = append(problems,
				fmt.Errorf("%s is set, but this node has no peers: unset it, or use `memory-graph server`", name))
		}
	}
	return problems
}

func (s envBinding) set(cmd *cobra.Command, v string) (err error) {
	if s.convert != nil {
		if v, err = s.convert(v); err != nil {
			return err
		}
	}
	return cmd.Flags().Set(s.flag, v)
}

// rustLog accepts a plain level in RUST_LOG. It refuses a per-module directive instead of ignoring it.
func rustLog(v string) (string, error) {
	if _, err := parseLevel(v); err != nil {
		return "", fmt.Errorf("%q is not supported: use a single level (trace, debug, info, warn, error or off)", v)
	}
	return strings.TrimSpace(v), nil
}

// millisecondsOrNever is like milliseconds, but also accepts 0.
func millisecondsOrNever(v string) (string, error) {
	if v == "0" {
		return "0s", nil
	}
	return milliseconds(v)
}

func milliseconds(v string) (string, error) {
	ms, err := strconv.ParseInt(v, 10, 64)
	if err != nil || ms < 1 || ms > math.MaxInt64/int64(time.Millisecond) {
		return "", fmt.Errorf("%q is not a positive number of milliseconds", v)
	}
	return (time.Duration(ms) * time.Millisecond).String(), nil
}

package compat

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// serverVariables holds a value other than the default for each variable of `server` and `dev`. They are only passed to
// --print-config, which starts nothing. The rows are probed separately, because some variables set the same flag.
var serverVariables = []string{
	`DB_PATH=db GRPC_HOST=127.0.0.7 GRPC_PORT=11 METRICS_PORT=12 LOG_LEVEL=debug GRPC_MAX_CONNECTIONS=14
	GRPC_MAX_CONNECTIONS_PER_ADDRESS=13 GRPC_MAX_CONNECTION_IDLE_MS=15000 GRPC_MAX_CONNECTION_AGE_MS=16000
	GRPC_MAX_CALLS=17 REQUEST_TIMEOUT_MS=18000 GRPC_STALL_TIMEOUT_MS=19000 GRPC_MAX_SNAPSHOTS=20
	GRPC_REQUEST_MEMORY=121MiB GRPC_PARTIAL_REQUEST_MEMORY=122MiB RAFT_MAX_LOG_BYTES=123MiB ENABLE_REFLECTION=false
	ENABLE_HEALTH=false DISK_RESERVE=124MiB PLUGIN_DIRS=a,b PLUGIN_SHA256=a=00 PLUGIN_KEYS=a.pub PLUGIN_ALLOW=a=clock
	PLUGIN_TIMEOUT_MS=250 PLUGIN_MEMORY=26MiB NODE_ID=n7 PEER_ADDR=127.0.0.7:27 PEER_LISTEN=127.0.0.7:28
	GOSSIP_ADDR=127.0.0.7:29 GOSSIP_LISTEN=127.0.0.7:30 JOIN=127.0.0.7:31,127.0.0.7:32 BOOTSTRAP_EXPECT=3
	READ_REPLICA=true RAFT_TIMING=wan CLUSTER_SECRET_FILE=secret PEER_CERT_PATH=cert.pem PEER_KEY_PATH=key.pem
	PEER_CA_CERT_PATH=ca.pem PEER_ROLE=spiffe://a/ OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.7:33
	OTEL_TRACES_SAMPLER_ARG=0.34 REGISTRY_URL=http://127.0.0.7:35 VAULT_URL=http://127.0.0.7:36 BACKUP_TO=file:///none
	BACKUP_INTERVAL=37h BACKUP_KEEP=38 BACKUP_KEEP_AGE=39h BACKUP_SCRATCH=scratch OBSERVATORY_URL=http://127.0.0.7:40
	OBSERVATORY_FORMAT=webhook`,
	`TLS_CERT_PATH=tls.pem TLS_KEY_PATH=tls.key TLS_CA_CERT_PATH=tls-ca.pem METRICS_TLS=true ENABLE_PPROF=true
	MEMORY_GRAPH_SEARCH=off HTTP_ALLOWED_HOSTS=a.test HTTP_CORS_ORIGINS=https://a.test USAGE_METADATA=team
	REDOC_URL=http://127.0.0.7:41/redoc.js ENABLE_CONSOLE=false API_KEYS_FILE=keys API_KEY_REQUIRED=true
	OIDC_ISSUER=https://127.0.0.7:42 OIDC_AUDIENCE=graph OIDC_TENANT_CLAIM=org OIDC_ROLE_CLAIM=groups
	OIDC_CLIENT_ID=console OIDC_CLIENT_SECRET_FILE=oidc OIDC_SCOPES=email MEMORY_GRAPH_MEMORY=543MiB
	OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://127.0.0.7:44 EMBEDDING_URL=http://127.0.0.7:45 EMBEDDING_MODEL=m
	EMBEDDING_BATCH_SIZE=46 EMBEDDING_MIN_SIMILARITY=0.47 ENCRYPTION_KEY_FILE=data.key`,
	`HTTP_BASE_PATH=/graph SPAN_CONTENT=false OIDC_ROLE_MAP=staff=reader OIDC_DEFAULT_ROLE=reader
	EXTRACTION_URL=http://127.0.0.7:48 EXTRACTION_MODEL=m EXTRACTION_RULES=users EXTRACTION_IDLE=49m
	EXTRACTION_TIMEOUT=50s EXTRACTION_DAILY_TOKENS=51 EXTRACTION_FORGET=true
	DEAD_VOTER_DELAY=52s MEMORY_GRAPH_DEFAULT_DATA_DIR=image MEMORY_GRAPH_DEFAULT_HOST=127.0.0.8`,
	`EVALUATION_URL=http://127.0.0.7:53 EVALUATION_MODELS=m,n EVALUATION_TIMEOUT=54s EVALUATION_DAILY_TOKENS=55`,
	`LOCAL_EMBEDDINGS=true LOCAL_EMBEDDINGS_DIR=model ALERTS=true ALERT_CONSOLE_URL=https://a.test ALERT_INTERVAL=56m
	ALERT_TIMEOUT=57s ALERT_URL=http://127.0.0.7:58 ALERT_SECRET=k`,
	`API_KEYS=k EVALUATION_API_KEY=k EXTRACTION_API_KEY=k EMBEDDING_API_KEY=k ENCRYPTION_KEY=k`,
	`RUST_LOG=trace CLUSTER_SECRET=k REGISTRY_API_KEY=k VAULT_API_KEY=k ARCHIVE_KEY=k OBSERVATORY_API_KEY=k`,
}

// configLine splits a line of --print-config into the setting and the comment that names its origin.
var configLine = regexp.MustCompile(`(?m)^(?:# )?(\S+: .*?) +# (.*)$`)

// observeSettings lists the environment variables and configuration keys that have an effect on the program.
func observeSettings(t *testing.T, p program) []string {
	observed := slices.Concat(observeServerSettings(t, p, "server"), observeServerSettings(t, p, "dev"), observeS3(t, p))

	absent := filepath.Join(t.TempDir(), "absent")
	for _, command := range []string{"check", "cluster recover --dry-run"} {
		_, err := p.with("DB_PATH="+absent).try(t, strings.Fields(command)...)
		if err != nil && strings.Contains(err.Error(), absent) {
			observed = append(observed, command+" reads DB_PATH")
		}
	}
	node := p.startNode(t, t.TempDir(), "--in-memory")
	if _, err := p.at(node.Address()).try(t, "health"); err == nil {
		observed = append(observed, "health reads MEMORY_GRAPH_ADDRESS")
	}
	observed = append(observed, observeClientSettings(t, p.at(node.Address()))...)
	observed = append(observed, observeModelSettings(t, p, node.Address())...)
	observed = append(observed, observeModelHub(t, p)...)
	for command, s := range sites {
		if status, _, _ := request(t, "GET", startSite(t, p, command)+"/metrics", ""); status == http.StatusUnauthorized {
			observed = append(observed, command+" reads "+s.keyVariable)
		}
	}
	if *writeBaselines { // a new variable needs a probe
		help, all := p.run(t, "server", "--help"), strings.Join(observed, "\n")
		for _, name := range regexp.MustCompile(`\b[A-Z]+(_[A-Z0-9]+)+\b`).FindAllString(help, -1) {
			if !strings.Contains(all, " "+name) {
				t.Errorf("server --help names %s, which serverVariables lacks", name)
			}
		}
	}
	return observed
}

// observeClientSettings gives each variable a value that fails a command which succeeds without it.
func observeClientSettings(t *testing.T, client program) (observed []string) {
	client.run(t, "session", "list")
	absent := filepath.Join(t.TempDir(), "absent")
	for name, value := range map[string]string{
		"MEMORY_GRAPH_TENANT": "absent", "MEMORY_GRAPH_API_KEY": "two\nlines", "MEMORY_GRAPH_API_KEY_FILE": absent,
		"MEMORY_GRAPH_TLS": "maybe", "MEMORY_GRAPH_TLS_CA": absent, "MEMORY_GRAPH_TLS_CERT": absent,
		"MEMORY_GRAPH_TLS_KEY": absent, "MEMORY_GRAPH_TLS_SERVER_NAME": "a.test",
	} {
		if _, err := client.with(name+"="+value).try(t, "session", "list"); err != nil {
			observed = append(observed, "session list reads "+name)
		}
	}
	return observed
}

// observeModelSettings replays a call against a fake endpoint, which answers only to its key.
func observeModelSettings(t *testing.T, p program, address string) (observed []string) {
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+siteKey {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"choices": [{"finish_reason": "stop", "message": {"role": "assistant", "content": "Yes."}}]}`)
	}))
	defer endpoint.Close()
	api{address: address}.post(t, "/v1/calls", `{"call_id": "rain", "model": "m-1", "input": "Is it raining?", "output": "No."}`)
	client := p.at(address).with("MEMORY_GRAPH_MODEL_URL=" + endpoint.URL)
	for name, value := range map[string]string{
		"MEMORY_GRAPH_MODEL_KEY":      siteKey,
		"MEMORY_GRAPH_MODEL_KEY_FILE": writeFile(t, filepath.Join(t.TempDir(), "key"), siteKey),
	} {
		if _, err := client.with(name+"="+value).try(t, "replay", "rain"); err == nil {
			observed = append(observed, "replay reads MEMORY_GRAPH_MODEL_URL", "replay reads "+name)
		}
	}
	return observed
}

// observeModelHub starts a server that lacks the local embedding model, and expects it to ask a fake hub.
func observeModelHub(t *testing.T, p program) (observed []string) {
	var isAsked atomic.Bool
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		isAsked.Store(true)
		w.WriteHeader(http.StatusNotFound)
	}))
	defer hub.Close()
	// A program that ignored the variable would contact Hugging Face, so its proxy is a fake too.
	proxy := httptest.NewServer(http.NotFoundHandler())
	defer proxy.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cmd := p.with("HF_ENDPOINT="+hub.URL, "HTTPS_PROXY="+proxy.URL).command(ctx, "dev", "--in-memory",
		"--grpc-port", "0", "--metrics-port", "0", "--local-embeddings", "--local-embeddings-dir", t.TempDir())
	must(t, cmd.Start())
	if eventually(t, stepTimeout, isAsked.Load) {
		observed = append(observed, "dev reads HF_ENDPOINT")
	}
	cancel()
	_ = cmd.Wait() // it was killed
	return observed
}

// observeServerSettings ignores the exit status of --print-config, which prints the settings even if they conflict.
func observeServerSettings(t *testing.T, p program, command string) (observed []string) {
	for _, row := range serverVariables {
		variables := strings.Fields(row)
		config, _ := p.with(variables...).try(t, command, "--print-config")
		for _, m := range configLine.FindAllStringSubmatch(config, -1) {
			for _, variable := range variables {
				if name, _, _ := strings.Cut(variable, "="); slices.Contains(strings.Fields(m[2]), name) {
					observed = append(observed, fmt.Sprintf("%s reads %s as %s", command, variable, m[1]))
				}
			}
		}
	}
	// The printed configuration is itself a configuration file that has every key.
	file := writeFile(t, filepath.Join(t.TempDir(), "all.yaml"), p.run(t, command, "--print-config"))
	config, _ := p.with("MEMORY_GRAPH_CONFIG="+file).try(t, command, "--print-config")
	for _, m := range configLine.FindAllStringSubmatch(config, -1) {
		if key, _, _ := strings.Cut(m[1], ":"); strings.Contains(m[2], file) {
			observed = append(observed, command+" reads MEMORY_GRAPH_CONFIG key "+key)
		}
	}
	return observed
}

// observeS3 looks for the AWS variables in a request to a fake endpoint.
func observeS3(t *testing.T, p program) (observed []string) {
	p = p.with("AWS_REGION=test-region", "AWS_ACCESS_KEY_ID=test-id", "AWS_SESSION_TOKEN=test-token", "AWS_SECRET_ACCESS_KEY=k")
	// A program that ignored the endpoint would contact AWS, so first check offline that it rejects a malformed one.
	validate := []string{"server", "--print-config", "--backup-to", "s3://bucket/prefix"}
	p.run(t, validate...)
	if _, err := p.with("AWS_ENDPOINT_URL=::").try(t, validate...); err == nil {
		return nil
	}
	if _, err := p.with("AWS_ENDPOINT_URL_S3=::").try(t, validate...); err != nil {
		observed = append(observed, "server reads AWS_ENDPOINT_URL_S3")
	}
	headers := make(chan string, 1)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case headers <- fmt.Sprint(r.Header):
		default:
		}
		w.WriteHeader(http.StatusForbidden)
	}))
	defer endpoint.Close()
	_, err := p.with("AWS_ENDPOINT_URL="+endpoint.URL).try(t, "backup", "list", "s3://bucket/prefix")
	if len(headers) == 0 {
		t.Fatalf("the endpoint received no request: %v", err)
	}
	sent := <-headers
	for variable, evidence := range map[string]string{
		"AWS_ENDPOINT_URL": "", "AWS_REGION": "/test-region/", "AWS_ACCESS_KEY_ID": "test-id/",
		"AWS_SESSION_TOKEN": "test-token", "AWS_SECRET_ACCESS_KEY": "Signature=",
	} {
		if strings.Contains(sent, evidence) {
			observed = append(observed, "backup list reads "+variable)
		}
	}
	return observed
}

func TestSettingsGuardReportsIgnoredVariables(t *testing.T) {
	ignored := []string{"GRPC_MAX_CALLS", "DB_PATH", "AWS_SESSION_TOKEN", "VAULT_API_KEY", "MEMORY_GRAPH_CONFIG"}
	p := altered(t, "unset "+strings.Join(ignored, " ")+`; exec "$real" "$@"`)
	got := strings.Join(missing(baseline(t, "settings"), observeSettings(t, p)), "\n")
	for _, name := range ignored {
		if !strings.Contains(got, " reads "+name) {
			t.Errorf("%s is ignored, but not reported in:\n%s", name, got)
		}
	}
}

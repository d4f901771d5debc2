//go:build linux

package operations

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// monitored is a cluster with every integration, and its Prometheus.
type monitored struct {
	*cluster.Cluster
	prometheus prometheus
	// config is a settings file that every node reads when it starts.
	config string
	// spans has a key "TRACE_ID NAME" for each span that the nodes have exported.
	spans sync.Map
}

func TestMonitoringIntegration(t *testing.T) {
	needTools(t)
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")
	m := startMonitored(t)
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for i, node := range m.Nodes {
		conn := must(m.Dial(node.Address()))(t)
		load.Go(func() {
			defer conn.Close()
			generateLoad(ctx, graphgrpc.NewCallServiceClient(conn), graphgrpc.NewMemoryGraphServiceClient(conn), uint64(i)<<32)
		})
	}
	m.prometheus.await(t, "count(up == 1) == 3")
	t.Run("every dashboard expression returns data", m.testDashboards)
	t.Run("a refused recording raises an alert", m.testRefusal)
	t.Run("every metric of a rule exists", m.testRuleMetrics)
	t.Run("a request is in metrics, log and trace", m.testOneRequest)
	stop() // on a busy machine, verifying a growing backup would soon take longer than the interval
	t.Run("alerts fire and clear", m.testAlerts)
}

func startMonitored(t *testing.T) *monitored {
	program, dir := binary(t), t.TempDir()
	m := &monitored{config: filepath.Join(dir, "config.yaml")}
	m.setDiskReserve(t, "1MiB")
	otlp := httptest.NewServer(http.HandlerFunc(m.collect))
	t.Cleanup(otlp.Close)
	vault := must(cluster.NewVault(program, filepath.Join(dir, "vault"), cluster.Loopback{}))(t)
	t.Cleanup(func() { check(t, vault.Kill()) })
	check(t, vault.Restart(t.Context()))
	registry, key := freeAddress(t), filepath.Join(dir, "registry.key")
	check(t, os.WriteFile(key, []byte("a-key-for-the-test-registry"), 0o600))
	start(t, dir, program, "registry-server", "--addr", registry, "--data-dir", "registry", "--api-key-file", key)
	m.Cluster = startCluster(t, program, append(append(vault.Args(), peerCertificate(t, dir)...),
		"--config", m.config, "--log-level", "debug", "--pprof", "--otlp-endpoint", otlp.URL, "--observatory-url", otlp.URL,
		"--registry-url", "http://"+registry, "--registry-api-key-file", key,
		"--evaluation-url", otlp.URL, "--evaluation-models", "judge",
		"--backup-to", "file://"+t.TempDir(), "--backup-interval", "20s")...)
	m.prometheus = startPrometheus(t, m.Cluster)
	m.command(t, "tenant", "create", "acme", "--max-bytes", "1GiB")
	m.command(t, "plugin", "enable", "usage_tagger")
	// No trace matches, so the rule has its gauges and calls no model.
	m.command(t, "score", "watch", "relevance", "--model", "judge", "--environment", "unused")
	// The gauge of key expiry exists only for keys in use.
	m.command(t, "key", "whoami", "--api-key-file", m.expiringKey(t, "writer"))
	return m
}

// peerCertificate writes a self-signed certificate for the peer port, and returns the flags that use it.
func peerCertificate(t *testing.T, dir string) []string {
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0), KeyUsage: x509.KeyUsageDigitalSignature,
		URIs: []*url.URL{must(url.Parse("spiffe://memory-graph/node/any"))(t)},
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, template, template, public, private))(t)})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(private))(t)})...)
	path := filepath.Join(dir, "peer.pem")
	check(t, os.WriteFile(path, text, 0o600))
	return []string{"--peer-cert", path, "--peer-key", path, "--peer-ca", path}
}

func (m *monitored) setDiskReserve(t *testing.T, size string) {
	check(t, os.WriteFile(m.config, []byte("disk-reserve: "+size+"\n"), 0o600))
}

func (m *monitored) command(t *testing.T, args ...string) {
	t.Helper()
	must(m.Command(t.Context(), m.Nodes[0], args...))(t)
}

// expiringKey creates a key of the tenant acme, and returns its file.
func (m *monitored) expiringKey(t *testing.T, role string) string {
	var created struct{ Key string }
	reply := must(m.Command(t.Context(), m.Nodes[0], "key", "create", "--tenant", "acme", "--role", role, "--expires", "90d", "-o", "json"))(t)
	check(t, json.Unmarshal(reply, &created))
	file := filepath.Join(t.TempDir(), "acme.key")
	check(t, os.WriteFile(file, []byte(created.Key), 0o600))
	return file
}

// collect is an OTLP/HTTP collector. It keeps the names of spans, and discards the observatory's log records.
func (m *monitored) collect(w http.ResponseWriter, r *http.Request) {
	var request collector.ExportTraceServiceRequest
	body, err := io.ReadAll(r.Body)
	if r.URL.Path == "/v1/traces" && errors.Join(err, proto.Unmarshal(body, &request)) != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
	for _, resource := range request.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			for _, span := range scope.Spans {
				m.spans.Store(hex.EncodeToString(span.TraceId)+" "+span.Name, true)
			}
		}
	}
}

// generateLoad records calls, runs tools and reads until ctx is done. A failed call is load too.
func generateLoad(ctx context.Context, calls graphgrpc.CallServiceClient, graph graphgrpc.MemoryGraphServiceClient, seed uint64) {
	for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; seed++ {
		requests, _ := conversation(seed)
		for _, request := range requests {
			<-tick
			reply, _ := calls.RecordCall(ctx, request)
			_, _ = graph.GetSession(ctx, &pb.GetSessionRequest{SessionId: reply.GetSessionId()})
			_, _ = graph.AddToolInvocation(ctx, &pb.AddToolInvocationRequest{ToolInvocation: &pb.ToolInvocationNode{
				ResponseId: reply.GetResponseId(), ToolName: "clock", Parameters: "{}", Status: "success", DurationMs: 120,
			}})
		}
	}
}

func (m *monitored) testDashboards(t *testing.T) {
	variables := strings.NewReplacer("$job", "graph", "$namespace", ".*", "$instance", ".*", "$__rate_interval", "1m", "$__range", "1h")
	var queries []string
	byTitle := map[string]string{}
	for _, path := range must(filepath.Glob("../../../deploy/grafana/dashboards/*.json"))(t) {
		var dashboard struct {
			Panels []struct {
				Title   string
				Targets []struct{ Expr string }
			}
		}
		check(t, json.Unmarshal([]byte(readFile(t, path)), &dashboard))
		for _, panel := range dashboard.Panels {
			for _, target := range panel.Targets {
				queries = append(queries, variables.Replace(target.Expr))
				byTitle[panel.Title] = variables.Replace(target.Expr)
			}
		}
	}
	if len(queries) < 50 {
		t.Fatalf("found only %d expressions", len(queries))
	}
	m.awaitAll(t, queries)

	// Three nodes report the cost of this call, and one has received it.
	call := filepath.Join(t.TempDir(), "call.json")
	check(t, os.WriteFile(call, []byte(`{"service": "shop", "model": "own", "input": "q", "output": "a", "usage": {"prompt_tokens": 1000000}}`), 0o600))
	m.command(t, "price", "set", "own", "7", "0", "--tenant", "acme")
	m.command(t, "record", call, "--tenant", "acme")
	m.awaitAll(t, []string{
		byTitle["Last 10 minutes, by model"] + ` == 7 and on () count(memory_graph_usage_cost{model="own",window="10m"}) == 3`,
		`sum(memory_graph_sender_items_total{tenant="acme",sender="shop",outcome="recorded"}) == 1`,
	})
}

func (m *monitored) awaitAll(t *testing.T, queries []string) {
	eventually(t, func() (err error) {
		queries = slices.DeleteFunc(queries, func(query string) bool {
			missing := m.prometheus.hasData(query)
			err = errors.Join(err, missing)
			return missing == nil
		})
		return err
	})
}

func (m *monitored) testRefusal(t *testing.T) {
	m.prometheus.await(t, `absent(ALERTS{alertname="MemoryGraphRecordingIsRefused"})`)
	call := filepath.Join(t.TempDir(), "call.json")
	check(t, os.WriteFile(call, []byte(`{"model": "own", "input": "q", "output": "a"}`), 0o600))
	_, err := m.Command(t.Context(), m.Nodes[0], "record", call, "--api-key-file", m.expiringKey(t, "reader"))
	if err == nil {
		t.Fatal("a reader has recorded a call")
	}
	m.prometheus.await(t, `ALERTS{alertname="MemoryGraphRecordingIsRefused",alertstate="firing",tenant="acme",reason="ROLE_REQUIRED"}`)
}

func (m *monitored) testRuleMetrics(t *testing.T) {
	var selectors []string
	for _, r := range readRules(t) {
		selectors = append(selectors, regexp.MustCompile(`[\w:]*memory_graph_[\w:]+`).FindAllString(r.Expr, -1)...)
	}
	m.awaitAll(t, selectors)
	must(m.Get(t.Context(), m.Nodes[0], "/debug/pprof/heap"))(t)
}

func (m *monitored) testOneRequest(t *testing.T) {
	const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"
	node := m.Nodes[1]
	conn := must(m.Dial(node.Address()))(t)
	defer conn.Close()
	// The load does not call CreateSession.
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", "00-"+traceID+"-00f067aa0ba902b7-01")
	must(graphgrpc.NewMemoryGraphServiceClient(conn).CreateSession(ctx, &pb.CreateSessionRequest{}))(t)

	labels := fmt.Sprintf(`method="CreateSession",instance=%q`, node.MetricsAddress())
	m.prometheus.await(t, `memory_graph_grpc_requests_total{status="OK",`+labels+`} == 1`)
	eventually(t, func() error {
		var exemplars any
		err := m.prometheus.get("query_exemplars", "memory_graph_grpc_request_duration_seconds_bucket{"+labels+"}", &exemplars)
		_, call := m.spans.Load(traceID + " llm.memory.graph.v1.MemoryGraphService/CreateSession")
		_, propose := m.spans.Load(traceID + " propose")
		exemplar := strings.Contains(fmt.Sprint(exemplars), "trace_id:"+traceID)
		logged := regexp.MustCompile("method=CreateSession status=OK .*trace_id=" + traceID).MatchString(node.Logs())
		if !exemplar || !logged || !call || !propose {
			return fmt.Errorf("exemplar: %v (%v), log line: %v, span of the call: %v, of its proposal: %v", exemplar, err, logged, call, propose)
		}
		return nil
	})
}

func (m *monitored) testAlerts(t *testing.T) {
	first, rest := m.Nodes[0], m.Nodes[1:]
	restartWithReserve := func(size string) func() {
		return func() {
			check(t, first.Stop(t.Context()))
			m.setDiskReserve(t, size)
			check(t, first.Start(t.Context()))
		}
	}
	for _, c := range []struct {
		alert         string
		cause, repair func()
	}{
		{
			`alertname="MemoryGraphBackupOld"`,
			func() { m.command(t, "cluster", "jobs", "pause", "backups") },
			func() { m.command(t, "cluster", "jobs", "resume", "backups") },
		},
		{
			// To a node, a disk is full when less than the reserve is free.
			fmt.Sprintf(`alertname="MemoryGraphDiskFull",instance=%q`, first.MetricsAddress()),
			restartWithReserve("100000TiB"), restartWithReserve("1MiB"),
		},
		{
			`alertname="MemoryGraphHasNoLeader"`,
			func() { check(t, errors.Join(rest[0].Kill(), rest[1].Kill())) },
			func() { check(t, m.Start(t.Context())) },
		},
	} {
		// An alert also vanishes when its node is not scraped.
		cleared := "absent(ALERTS{" + c.alert + "}) and on () count(up == 1) == 3"
		m.prometheus.await(t, cleared)
		c.cause()
		m.prometheus.await(t, `ALERTS{alertstate="firing",`+c.alert+"}")
		c.repair()
		m.prometheus.await(t, cleared)
	}
}

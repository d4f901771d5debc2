//test:norace-file

package apitest

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	gometrics "github.com/hashicorp/go-metrics"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestEveryMetricIsDocumented, and every metric that is documented as having a part is there.
func TestEveryMetricIsDocumented(t *testing.T) {
	t.Parallel()
	fails := on("a", func(context.Context, *sdk.Call) error { return fixture.ErrDisk }, sdk.Hooks()[2:]...)
	fails.meta.OnError = sdk.OnErrorAllow
	security, secure := withTLS(t)
	r := start(t, with(plugged(t, fails)), secure, withScoreRules(t))
	r.conn = r.dial(grpc.WithTransportCredentials(credentials.NewTLS(security.ClientTLS())))
	r.MemoryGraphServiceClient = graphgrpc.NewMemoryGraphServiceClient(r.conn)
	r.session()
	r.createTenant("acme", &pb.TenantQuotas{StoredBytes: proto.Int64(1 << 20)})
	must[*pb.ScoreRule](t)(graphgrpc.NewScoreServiceClient(r.conn).SetRule(r.ctx(), &pb.ScoreRule{Judge: "relevance", Model: "m"}))
	r.useExpiringKey("acme", 24*time.Hour)
	m := r.server.Metrics()
	m.JobRan("registry", 1, time.Second, nil)
	m.JobRan("registry", 1, time.Second, fixture.ErrDisk)
	m.RegistryCalled("report_usage", 201)
	m.ObservatoryCalled(200)
	if err := m.Registry().Register(telemetry.NewErasureGauge(time.Now)); err != nil {
		t.Fatal(err)
	}
	raft, err := telemetry.NewRaftSink(m.Registry())
	if err != nil {
		t.Fatal(err)
	}
	peer := []gometrics.Label{{Name: "peer_id", Value: "n2"}}
	for _, labeled := range []string{
		"replication_appendEntries_rpc", "replication_appendEntries_logs", "replication_heartbeat",
		"replication_installSnapshot", "net_rpcDecode", "net_rpcEnqueue", "net_rpcRespond",
	} {
		raft.AddSampleWithLabels([]string{"memory_graph", "raft", labeled}, 1, peer)
	}
	families, err := r.server.Metrics().Registry().Gather()
	if err != nil {
		t.Fatal(err)
	}
	text := read(t, "../../../docs", "reference", "metrics.md")
	exported := map[string]bool{}
	for _, f := range families {
		if name, ours := strings.CutPrefix(f.GetName(), "memory_graph_"); ours {
			exported[name] = true
			if !strings.Contains(text, "`"+name+"`") {
				t.Errorf("%s is not documented", name)
			}
		}
	}
	for _, m := range regexp.MustCompile("`([a-z_]+(?:_total|_seconds|_bytes|_size|_sessions|_nodes|_edges|_streams|_connections))`").FindAllStringSubmatch(text, -1) {
		if !exported[m[1]] {
			t.Errorf("%s is documented but not exported", m[1])
		}
	}
}

// TestEveryReasonIsDocumented reads the reasons from the sources of the rooms that refuse.
func TestEveryReasonIsDocumented(t *testing.T) {
	t.Parallel()
	text := read(t, "../../../docs", "reference", "errors.md")
	reason := regexp.MustCompile(`(?:Reason: |Reason\w+ += |codes\.\w+, |precondition\()"([A-Z][A-Z_]+)"`)
	seen := 0
	for _, pattern := range []string{"../../*.go", "../*/*/*.go", "../../../graph/*.go", "../../../fsm/*.go"} {
		names, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			for _, m := range reason.FindAllStringSubmatch(read(t, name), -1) {
				seen++
				if !strings.Contains(text, "`"+m[1]+"`") {
					t.Errorf("%s: reason %s is not documented", name, m[1])
				}
			}
		}
	}
	if seen < 25 {
		t.Errorf("found only %d reasons", seen)
	}
}

package apitest

import (
	"context"
	"flag"
	"net"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() { // collecting garbage would take a third of the time; benchmarks keep the default
		debug.SetGCPercent(400)
		debug.SetMemoryLimit(1 << 30)
	}
	// The console's highlighter times its patterns with a clock goroutine, which ends by itself after a second.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/dlclark/regexp2/v2.runClock"))
}

// rig is a server with a client.
type rig struct {
	graphgrpc.MemoryGraphServiceClient
	transfer graphgrpc.GraphTransferServiceClient
	t        *testing.T
	log      *fixture.Log
	server   *probedServer
	conn     *grpc.ClientConn
	lis      *bufconn.Listener
}

func start(t *testing.T, configure ...func(*rpc.Config)) *rig {
	t.Helper()
	return startOn(t, fixture.NewLog(t), configure...)
}

func startOn(t *testing.T, log *fixture.Log, configure ...func(*rpc.Config)) *rig {
	t.Helper()
	cfg := rpc.DefaultConfig()
	cfg.Version = "1.2.3"
	cfg.Clock = log.Now
	cfg.Disk = func() telemetry.Disk { return telemetry.Disk{} }
	cfg.Members = func() (telemetry.Members, error) {
		return telemetry.Members{Others: []telemetry.Member{{ID: "n2"}}, CertificateExpires: time.Unix(1, 0)}, nil
	}
	cfg.Events = telemetry.NewNodeEvents()
	cfg.Events.MemberChange("add", nil)
	for _, f := range configure {
		f(&cfg)
	}
	server, err := newProbedServer(cfg, log)
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, log: log, server: server, lis: bufconn.Listen(1 << 20)}
	served := make(chan error, 1)
	go func() { served <- server.Serve(r.lis) }()
	fixture.CleanUp(t, func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	r.conn = r.dial()
	r.MemoryGraphServiceClient = graphgrpc.NewMemoryGraphServiceClient(r.conn)
	r.transfer = graphgrpc.NewGraphTransferServiceClient(r.conn)
	return r
}

func (r *rig) dial(opts ...grpc.DialOption) *grpc.ClientConn {
	r.t.Helper()
	conn, err := grpc.NewClient("passthrough:///memory", append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return r.lis.DialContext(ctx) }),
	}, opts...)...)
	if err != nil {
		r.t.Fatal(err)
	}
	fixture.CleanUp(r.t, func() {
		if err := conn.Close(); err != nil && status.Code(err) != codes.Canceled {
			r.t.Error(err)
		}
	})
	return conn
}

// callTimeout is when a test gives a call up: far beyond what it takes under the race detector on a busy machine.
const callTimeout = 2 * time.Minute

// ctx is bounded, so that a test that hangs says where.
func (r *rig) ctx(pairs ...string) context.Context {
	ctx, cancel := context.WithTimeout(r.t.Context(), callTimeout)
	r.t.Cleanup(cancel)
	return metadata.AppendToOutgoingContext(ctx, pairs...)
}

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// startOtherCluster starts a server whose cluster has another key than that of start.
func startOtherCluster(t *testing.T, level uint32, configure ...func(*rpc.Config)) *rig {
	log, boot := fixture.NewBlankLog(t), &logpb.Bootstrap{ClusterId: txn.NewID(), Lineage: 1, Key: make([]byte, 32), FeatureLevel: level}
	log.Apply(must[[]byte](t)(fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: boot}})))
	return startOn(t, log, configure...)
}

// await polls until the condition holds.
func (r *rig) await(so func() bool) {
	r.t.Helper()
	look := time.NewTicker(5 * time.Millisecond)
	defer look.Stop()
	for ctx := r.ctx(); !so(); <-look.C {
		if ctx.Err() != nil {
			r.t.Fatal("it is never so")
		}
	}
}

// startNodes returns servers on one log, whose plans conflict as those of a cluster's nodes do. Their clock is after the captures.
func startNodes(t *testing.T, count int) (nodes []*rig) {
	log := fixture.NewLog(t)
	log.Set(func() { log.Stamp = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano() })
	for range count {
		nodes = append(nodes, startOn(t, log))
	}
	return nodes
}

func wantRefusal(t *testing.T, err error, code codes.Code, reason, text string) {
	t.Helper()
	if status.Code(err) != code || fixture.InfoOf(err).GetReason() != reason || !strings.Contains(status.Convert(err).Message(), text) {
		t.Errorf("got %v (%s), want %v (%s) with %q", err, fixture.InfoOf(err).GetReason(), code, reason, text)
	}
}

package server

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errTest = errors.New("the disk is gone")

func TestSupervise(t *testing.T) {
	other := errors.New("close node: broken")
	tests := []struct {
		name string
		run  func(ctx context.Context, stop func(), f *failure) error
		want error
	}{
		{"asked to stop", func(ctx context.Context, stop func(), _ *failure) error { stop(); <-ctx.Done(); return nil }, nil},
		{"did not start", func(context.Context, func(), *failure) error { return other }, other},
		{"closed badly", func(ctx context.Context, stop func(), _ *failure) error { stop(); <-ctx.Done(); return other }, other},
		{"failed and closed", func(ctx context.Context, _ func(), f *failure) error { f.report(errTest); <-ctx.Done(); return other }, errTest},
		{"failed while it stopped", func(ctx context.Context, stop func(), f *failure) error {
			stop()
			<-ctx.Done()
			f.report(errTest)
			return other
		}, errTest},
		{"failed for a reason that sounds like a request", func(ctx context.Context, _ func(), f *failure) error {
			f.report(errTest)
			f.report(context.Canceled)
			<-ctx.Done()
			return nil
		}, errTest},
	}
	for _, tt := range tests {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			err := supervise(ctx, func(ctx context.Context, f *failure) error { return tt.run(ctx, stop, f) })
			if !errors.Is(err, tt.want) || (tt.want == errTest && errors.Is(err, other)) {
				t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
			}
		})
	}
}

// TestFailedServerThatHangsIsAbandoned: closing waits for the disk that made the server fail, also after a request to stop.
func TestFailedServerThatHangsIsAbandoned(t *testing.T) {
	for _, asked := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			disk := make(chan struct{})
			start := time.Now()
			err := supervise(ctx, func(ctx context.Context, f *failure) error {
				if asked {
					stop()
					<-ctx.Done()
				}
				f.report(errTest)
				<-disk
				return nil
			})
			if took := time.Since(start); !errors.Is(err, errTest) || !strings.Contains(err.Error(), "did not close") || took != failedCloseTimeout {
				t.Errorf("asked before %v: %v after %v", asked, err, took)
			}
			close(disk)
		})
	}
}

// slowNode is ready after some time. It does nothing else.
type slowNode struct {
	after time.Duration
	err   error
	limit error
	from  time.Time
	// quarantine is what Fenced returns once the node is ready.
	quarantine error
}

func (n *slowNode) Fenced() error {
	if time.Since(n.from) < n.after {
		return nil
	}
	return n.quarantine
}

func (n *slowNode) Limit() error { return n.limit }

func (n *slowNode) WaitReady(ctx context.Context) error {
	select {
	case <-time.After(time.Until(n.from.Add(n.after))):
		return n.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestLongLogIsWaitedFor(t *testing.T) {
	tests := []struct {
		node        slowNode
		limit       time.Duration
		want        error
		wantReports int
	}{
		{slowNode{after: time.Second}, time.Hour, nil, 0},
		{slowNode{after: 2*time.Minute + time.Second}, time.Hour, nil, 24},
		{slowNode{after: time.Hour}, 12 * time.Second, context.DeadlineExceeded, 2},
		{slowNode{after: 7 * time.Second, err: errTest}, time.Hour, errTest, 1},
		{slowNode{after: 7 * time.Second, limit: errTest}, time.Hour, nil, 1},
		{slowNode{after: 7 * time.Second, err: errTest, quarantine: errTest}, time.Hour, nil, 1},
	}
	for _, tt := range tests {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			tt.node.from = time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), tt.limit)
			defer cancel()
			err := awaitReady(ctx, &tt.node, hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Info}), func() string { return "reading the log" })
			if reports := strings.Count(log.String(), "not ready yet"); !errors.Is(err, tt.want) || reports != tt.wantReports {
				t.Errorf("ready after %v: %v, want %v; %d reports, want %d", tt.node.after, err, tt.want, reports, tt.wantReports)
			}
			if tt.node.limit != nil && (!strings.Contains(log.String(), errTest.Error()) || strings.Contains(log.String(), "reading")) {
				t.Errorf("reports do not name what the node lacks: %s", &log)
			}
		})
	}
}

// TestFailureOfANodeEndsTheServer: the node's Fatal callback stops the server, which returns the cause.
func TestFailureOfANodeEndsTheServer(t *testing.T) {
	cfg := &config.Config{}
	err := supervise(t.Context(), func(ctx context.Context, f *failure) error {
		cfg.Node(nil, f.report).Fatal(errTest)
		<-ctx.Done()
		return nil
	})
	if !errors.Is(err, errTest) || !strings.Contains(err.Error(), "the node failed: the disk is gone") {
		t.Errorf("got %v", err)
	}
}

// openServer makes a server of a node in memory that listens nowhere.
func openServer(t *testing.T) *rpc.Server {
	t.Helper()
	cfg := &config.Config{Version: "test", InMemory: true, Peers: config.Peers{NodeID: "dev"}}
	cfg.AddFlags(&cobra.Command{}) // sets the defaults
	node, err := cluster.Open(cfg.Node(hclog.NewNullLogger(), func(err error) { t.Error(err) }))
	if err != nil {
		t.Fatal(err)
	}
	server, err := rpc.New(cfg.API(hclog.NewNullLogger()), nodeapi.NewLog(node), node.Machine())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(server.Close(), node.Close()); err != nil {
			t.Error(err)
		}
	})
	return server
}

// TestPortThatFailsEndsTheServer: a listener that breaks is a failure, and both goroutines end.
func TestPortThatFailsEndsTheServer(t *testing.T) {
	for i := range 2 {
		opened := []net.Listener{}
		for range 2 {
			l, err := listen("grpc", config.DefaultHost, 0)
			if err != nil {
				t.Fatal(err)
			}
			opened = append(opened, l)
		}
		if err := opened[i].Close(); err != nil {
			t.Fatal(err)
		}
		s := openServer(t)
		err := supervise(t.Context(), func(ctx context.Context, failed *failure) error {
			running := startAcceptLoops(s, &listeners{api: opened[0], metrics: opened[1], maxMetrics: maxMetricsConnections}, failed)
			<-ctx.Done()
			running.shutDown(hclog.NewNullLogger(), failed)
			running.wait()
			return nil
		})
		if want := []string{"serve the API: ", "serve metrics: "}[i]; err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestFailedServerAnswersCallsInFlight before it exits.
func TestFailedServerAnswersCallsInFlight(t *testing.T) {
	var opened [2]net.Listener
	for i := range opened {
		l, err := listen("grpc", config.DefaultHost, 0)
		if err != nil {
			t.Fatal(err)
		}
		opened[i] = l
	}
	failed := &failure{}
	failed.ctx, failed.report = context.WithCancelCause(t.Context())
	running := startAcceptLoops(openServer(t), &listeners{api: opened[0], metrics: opened[1], maxMetrics: maxMetricsConnections}, failed)
	running.failedDrainTimeout = time.Minute

	conn, err := grpc.NewClient("passthrough:///"+opened[0].Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// After a read the cluster is founded, so the next call waits for nothing but its revision.
	if _, err := graphgrpc.NewMemoryGraphServiceClient(conn).ListSessions(t.Context(), &pb.ListSessionsRequest{}); err != nil {
		t.Fatal(err)
	}
	late, err := conn.NewStream(metadata.AppendToOutgoingContext(t.Context(), "memory-graph-min-revision", "1000000000"), &grpc.StreamDesc{},
		graphgrpc.MemoryGraphService_GetSession_FullMethodName)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(late.SendMsg(&pb.GetSessionRequest{SessionId: "11111111-2222-4333-8444-555555555555"}), late.CloseSend()); err != nil {
		t.Fatal(err)
	}
	// Once this later call is answered, the server has started the earlier one.
	if _, err := graphgrpc.NewMemoryGraphServiceClient(conn).GetSession(t.Context(), &pb.GetSessionRequest{}); status.Code(err) != codes.InvalidArgument {
		t.Fatal(err)
	}
	failed.report(errTest)
	running.shutDown(hclog.NewNullLogger(), failed)
	running.wait()
	if err := late.RecvMsg(&pb.Session{}); !strings.Contains(status.Convert(err).Message(), "this node is shutting down") {
		t.Errorf("the call was cut off: %v", err)
	}
}

package composite_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/composite"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var builds = sync.OnceValues(func() (string, error) { return os.MkdirTemp("", "composite") })

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		if dir, err := builds(); err != nil || os.RemoveAll(dir) != nil {
			code = max(code, 1)
		}
		os.Exit(code)
	}))
}

// serve starts an in-memory server with a vault in a directory, and returns its address.
func serve(t *testing.T) string {
	t.Helper()
	dir, err := builds()
	if err != nil {
		t.Fatal(err)
	}
	binary, err := cluster.Binary(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(t.TempDir(), "archives.key")
	if err := os.WriteFile(key, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600); err != nil {
		t.Fatal(err)
	}
	vault := []string{"--vault-url", "file://" + t.TempDir(), "--archive-key-file", key}
	node := cluster.New(cluster.Options{Binary: binary, DataDir: t.TempDir(), InMemory: true, Args: vault})
	if err := node.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Kill(); err != nil {
			t.Error(err)
		}
	})
	return node.Address()
}

// A correct server passes every checker, every checker gives a result, and each detects one falsified answer.
func TestEveryLieIsNoticed(t *testing.T) {
	address := serve(t)
	t.Run("none", func(t *testing.T) {
		t.Parallel()
		verdicts := work(t, address, 1, nil, nil, 1000)
		for _, v := range verdicts {
			t.Log(v)
			if !v.Passed() {
				t.Errorf("%v: %+v", v, v.Anomalies)
			}
		}
		if len(verdicts) != len(composite.Names()) {
			t.Errorf("%d checkers had something to say, want %d", len(verdicts), len(composite.Names()))
		}
	})
	for i, c := range []struct {
		workload string
		// enough is the number of answers after which the workload ends.
		enough int
		liar   *liar
	}{
		{"register", 200, &liar{method: "GetNode", honest: 20, unary: readsOld}},
		{"list-append", 200, &liar{method: "Query", honest: 20, unary: cuts}},
		{"set", 200, &liar{method: "AddPrompt", honest: 20, unary: forgets}},
		{"counter", 200, &liar{method: "InstantiateTemplate", honest: 20, unary: repeats}},
		{"events", 200, &liar{method: "StreamEvents", message: skips}},
		{"session", 200, &liar{method: "GetNode", honest: 20, unary: readsOld}},
		{"graph", 100, &liar{method: "Export", message: tears}},
		{"once", 200, &liar{method: "AddPrompt", unary: repeats}},
		{"replica", 5, &liar{method: "Digest", unary: forks}},
		{"archive", 50, &liar{method: "CreateNode", honest: 10, unary: forgets}},
		{"call", 10, &liar{method: "RecordCall", honest: 3, unary: forgets}},
		{"call", 10, &liar{method: "RecordCall", honest: 3, unary: splitsSession}},
		{"call", 10, &liar{method: "GetContext", unary: trimsContext}},
		{"call", 10, &liar{method: "Usage", unary: countsTwice}},
		{"span", 10, &liar{method: "Export", honest: 3, unary: forgets}},
		{"span", 10, &liar{method: "GetContext", unary: trimsContext}},
		{"span", 10, &liar{method: "Usage", unary: countsTwice}},
		{"memory", 25, &liar{method: "Put", honest: 1, unary: forgets}},
		{"memory", 25, &liar{method: "Put", unary: ignoresVersion}},
		{"score", 25, &liar{method: "Put", honest: 1, unary: forgets}},
		{"score", 25, &liar{method: "Usage", unary: countsTwice}},
		{"events", 200, &liar{method: "CreateNode", unary: antedates}},
		{"events", 200, &liar{method: "BatchCreateNodes", unary: antedates}},
	} {
		t.Run(c.workload, func(t *testing.T) {
			t.Parallel()
			c.liar.first = map[string]proto.Message{}
			address := address
			if c.workload == "archive" { // erasure changes events, which the other workloads do not expect
				address = serve(t)
			}
			for _, v := range work(t, address, uint64(i+2), []string{c.workload}, c.liar, c.enough) {
				if v.Valid || v.Unknown != "" {
					t.Errorf("%v, want it INVALID", v)
				}
			}
		})
	}
}

// work runs workloads against one server until enough calls were answered, and runs the checkers.
func work(t *testing.T, address string, seed uint64, workloads []string, between *liar, enough int) []check.Verdict {
	t.Helper()
	var file bytes.Buffer
	began := time.Now()
	recorder := history.NewRecorder(&file, func() time.Duration { return time.Since(began) })
	load := open(t, address, seed, workloads, between, recorder)
	stop := load.Start(t.Context())
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for load.Failed() == nil && load.Counts().Writes+load.Counts().Reads < enough {
		<-tick.C
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	if err := load.Verify(t.Context()); err != nil {
		t.Error(err)
	}
	if err := recorder.Close(); err != nil {
		t.Error(err)
	}
	ops, err := history.Read(&file, "this run")
	if err != nil {
		t.Fatal(err)
	}
	unjudged := func(o history.Op) bool { return o.Type == history.OK && o.F == check.RegisterRead && o.Revision == 0 }
	if i := slices.IndexFunc(ops, unjudged); between == nil && i >= 0 {
		t.Errorf("line %d: a read that found %s has no revision, so session/behind does not judge it", ops[i].Index, ops[i].Value)
	}
	return check.All(ops, check.DefaultLimits())
}

// A stream that delivers nothing has no gap, but must still be detected.
func TestSilenceIsNoticed(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dropAll := func(*liar, any) bool {
		time.AfterFunc(time.Second, cancel) // only the wait for an event is limited, not the writes before it
		return true
	}
	load := open(t, serve(t), 1, []string{"events"}, &liar{method: "StreamEvents", message: dropAll}, history.NewRecorder(io.Discard, func() time.Duration { return 0 }))
	if err := load.Verify(ctx); err == nil || !strings.Contains(err.Error(), "is not told") {
		t.Errorf("got %v, want an event that is not told", err)
	}
}

func TestCallsAreSkippedWhereTheClusterLacksThem(t *testing.T) {
	address := serve(t)
	level1, err := status.New(codes.FailedPrecondition, "needs level 2").WithDetails(&errdetails.ErrorInfo{Reason: "FEATURE_LEVEL"})
	if err != nil {
		t.Fatal(err)
	}
	for i, refusal := range []error{level1.Err(), status.Error(codes.Unimplemented, "unknown service")} {
		refuses := func(*liar, context.Context, string, any, any, func(context.Context) error) error { return refusal }
		recorder := history.NewRecorder(io.Discard, func() time.Duration { return 0 })
		load := open(t, address, uint64(i), []string{"call", "set"}, &liar{method: "RecordCall", unary: refuses}, recorder)
		if err := load.Verify(t.Context()); err != nil || !slices.Equal(load.Skipped(), []string{"call"}) {
			t.Errorf("after %v: skipped %v, error %v; want call skipped and no error", refusal, load.Skipped(), err)
		}
	}
}

// open opens workloads against one server.
func open(t *testing.T, address string, seed uint64, workloads []string, between *liar, recorder *history.Recorder) *composite.Load {
	t.Helper()
	addresses := func() []string { return []string{address} }
	connections := client.New(client.Config{
		Addresses: addresses, Attempt: time.Minute, Deadline: time.Minute,
		Dial: func(address string, o ...grpc.DialOption) (*grpc.ClientConn, error) {
			return cluster.Dial(address, append(o, between.options()...)...)
		},
	})
	t.Cleanup(func() {
		if err := connections.Close(); err != nil {
			t.Error(err)
		}
	})
	load, err := composite.Open(t.Context(), composite.Config{
		To: connections.To, Connect: connections.Connect, Addresses: addresses, History: recorder, Seed: seed, Workloads: workloads,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(load.Close)
	return load
}

// With all nodes down, every attempt is an indeterminate write. Thousands of them take minutes to resolve and check.
func TestWhoHearsFromNobodyRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		load, err := composite.Open(t.Context(), composite.Config{
			To:        func(string) (graphgrpc.MemoryGraphServiceClient, error) { tries++; return nil, io.ErrUnexpectedEOF },
			Addresses: func() []string { return []string{"a", "b", "c"} },
			History:   history.NewRecorder(io.Discard, func() time.Duration { return 0 }),
			Clients:   1, Pace: time.Millisecond, Workloads: []string{"register"},
		})
		if err != nil {
			t.Fatal(err)
		}
		stop := load.Start(t.Context())
		time.Sleep(2 * time.Second)
		if err := stop(); err != nil {
			t.Error(err)
		}
		if tries < 5 || tries > 50 {
			t.Errorf("%d tries in 2 s, want some, and far fewer than one each millisecond", tries)
		}
	})
}

// cutOff is a partitioned node: writes to it block.
type cutOff struct {
	graphgrpc.MemoryGraphServiceClient
	alone  bool
	writes *atomic.Int64
}

func (cutOff) CreateSession(context.Context, *pb.CreateSessionRequest, ...grpc.CallOption) (*pb.Session, error) {
	return &pb.Session{Id: "s"}, nil
}

func (cutOff) Query(context.Context, *pb.QueryRequest, ...grpc.CallOption) (*pb.QueryResponse, error) {
	return &pb.QueryResponse{}, nil
}

func (cutOff) BatchCreateNodes(context.Context, *pb.BatchCreateNodesRequest, ...grpc.CallOption) (*pb.BatchCreateNodesResponse, error) {
	return nil, status.Error(codes.NotFound, "no such prompt")
}

func (n cutOff) AddPrompt(ctx context.Context, _ *pb.AddPromptRequest, _ ...grpc.CallOption) (*pb.PromptNode, error) {
	if n.alone {
		<-ctx.Done()
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	n.writes.Add(1)
	return &pb.PromptNode{}, nil
}

// While one of three nodes is partitioned, there is no second in which all clients wait for it.
func TestSomebodyAlwaysWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes atomic.Int64
		load, err := composite.Open(t.Context(), composite.Config{
			To: func(address string) (graphgrpc.MemoryGraphServiceClient, error) {
				return cutOff{alone: address == "b", writes: &writes}, nil
			},
			Addresses: func() []string { return []string{"a", "b", "c"} },
			History:   history.NewRecorder(io.Discard, func() time.Duration { return 0 }),
			Pace:      50 * time.Millisecond, Workloads: []string{"set"},
		})
		if err != nil {
			t.Fatal(err)
		}
		stop := load.Start(t.Context())
		for second := range 600 {
			time.Sleep(time.Second)
			if writes.Swap(0) == 0 {
				t.Errorf("nobody wrote in second %d", second)
			}
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

// slowNode takes a second for each prompt.
type slowNode struct{ cutOff }

func (n slowNode) AddPrompt(ctx context.Context, r *pb.AddPromptRequest, o ...grpc.CallOption) (*pb.PromptNode, error) {
	time.Sleep(time.Second)
	return n.cutOff.AddPrompt(ctx, r, o...)
}

func TestClientsResendIndeterminateWritesConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := []string{"a", "b", "c"} // this workload has one client per node
		var writes atomic.Int64
		var down atomic.Bool
		load, err := composite.Open(t.Context(), composite.Config{
			To: func(string) (graphgrpc.MemoryGraphServiceClient, error) {
				return slowNode{cutOff{alone: down.Load(), writes: &writes}}, nil
			},
			Addresses: func() []string { return nodes },
			History:   history.NewRecorder(io.Discard, func() time.Duration { return 0 }),
			Pace:      time.Millisecond, Workloads: []string{"set"},
		})
		if err != nil {
			t.Fatal(err)
		}
		down.Store(true)
		stop := load.Start(t.Context())
		time.Sleep(time.Minute)
		err = stop()
		if err != nil {
			t.Fatal(err)
		}
		down.Store(false)
		writes.Store(0)
		began := time.Now()
		err = load.Verify(t.Context())
		took, sequential := time.Since(began), time.Duration(writes.Load())*time.Second
		if err != nil || writes.Load() == 0 || took > sequential/2 {
			t.Errorf("%d writes of a second each took %v: %v", writes.Load(), took, err)
		}
	})
}

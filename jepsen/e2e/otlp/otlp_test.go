package otlp_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func must[T any](tb testing.TB) func(T, error) T {
	return func(v T, err error) T {
		tb.Helper()
		check(tb, err)
		return v
	}
}

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func dial(tb testing.TB, address string) *grpc.ClientConn {
	conn := must[*grpc.ClientConn](tb)(cluster.Dial(address))
	tb.Cleanup(func() { _ = conn.Close() })
	return conn
}

func startServer(tb testing.TB) *cluster.Node {
	node := cluster.New(cluster.Options{Binary: must[string](tb)(cluster.Binary(tb.Context(), tb.TempDir())), DataDir: filepath.Join(tb.TempDir(), "data")})
	tb.Cleanup(func() { check(tb, node.Kill()) })
	check(tb, node.Start(tb.Context()))
	return node
}

type totals struct{ sessions, keyed, prompts, responses, tools, executed, tokens int64 }

func (t totals) times(n int64) totals {
	return totals{t.sessions * n, t.keyed * n, t.prompts * n, t.responses * n, t.tools * n, t.executed * n, t.tokens * n}
}

func wantTotals(tb testing.TB, conn *grpc.ClientConn, want totals) {
	tb.Helper()
	if got := readTotals(tb.Context(), tb, conn); got != want {
		tb.Errorf("got %+v, want %+v", got, want)
	}
}

func readTotals(ctx context.Context, tb testing.TB, conn *grpc.ClientConn) (got totals) {
	tb.Helper()
	stream, err := graphgrpc.NewGraphTransferServiceClient(conn).Export(ctx, &pb.ExportRequest{}, grpc.WaitForReady(true))
	check(tb, err)
	for {
		chunk, err := stream.Recv()
		if err == io.EOF {
			return got
		}
		check(tb, err)
		for _, n := range chunk.Nodes {
			for count, is := range map[*int64]bool{
				&got.sessions: n.GetSession() != nil, &got.keyed: n.GetSession().GetMetadata()["session_key"] != "", &got.prompts: n.GetPrompt() != nil,
				&got.responses: n.GetResponse() != nil, &got.tools: n.GetToolInvocation() != nil, &got.executed: n.GetRecording().GetSpanId() != "",
			} {
				if is {
					*count++
				}
			}
			got.tokens += n.GetResponse().GetTokenUsage().GetTotalTokens()
		}
	}
}

func startCluster(t *testing.T) *cluster.Cluster {
	c := must[*cluster.Cluster](t)(cluster.NewCluster(cluster.Config{Binary: must[string](t)(cluster.Binary(t.Context(), t.TempDir())), Dir: t.TempDir(), Size: 3}))
	t.Cleanup(func() { _ = c.Kill() })
	check(t, c.Found(t.Context()))
	return c
}

// capturesDir holds the captures, one directory each.
const capturesDir = "../../../rpc/internal/apitest/testdata/otlp-instrumentations"

// story is what one conversation of the tests leaves.
var story = totals{sessions: 1, keyed: 1, prompts: 2, responses: 3, tools: 1, executed: 1, tokens: 33}

func TestAnInstrumentedPythonProgramFillsTheGraph(t *testing.T) {
	python := os.Getenv("MEMORY_GRAPH_OTLP_PYTHON")
	if python == "" {
		t.Skip("needs Python packages: make test-otlp runs it")
	}
	node := startServer(t)
	for _, protocol := range []string{"grpc", "http"} {
		app := exec.CommandContext(t.Context(), python, filepath.Join("testdata", "test_app.py"), protocol)
		// Nothing is inherited, so that no proxy or exporter setting sends anything elsewhere.
		app.Env = []string{"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + node.Address(), "OTEL_EXPORTER_OTLP_COMPRESSION=gzip", "OTEL_EXPORTER_OTLP_TIMEOUT=60", "DO_NOT_TRACK=1"}
		if out, err := app.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", protocol, err, out)
		}
	}
	wantTotals(t, dial(t, node.Address()), story.times(2))
}

func request(spans ...*tracepb.Span) *collector.ExportTraceServiceRequest {
	return &collector.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Spans: spans}}}}}
}

func traceID(conversation, turn uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, conversation), turn+1)
}

// conversation returns the spans of a story. A tool span comes before its call, and the last call has a trimmed history,
// so its session is merged when its parent arrives.
func conversation(n uint64) []*tracepb.Span {
	span := func(turn uint64, id, parent byte, pairs ...string) *tracepb.Span {
		s := &tracepb.Span{TraceId: traceID(n, turn), SpanId: bytes.Repeat([]byte{id}, 8), ParentSpanId: bytes.Repeat([]byte{parent}, 8)}
		for ; len(pairs) > 0; pairs = pairs[2:] {
			s.Attributes = append(s.Attributes, &commonpb.KeyValue{Key: pairs[0], Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: pairs[1]}}})
		}
		return s
	}
	chat := func(turn uint64, id byte, input, output string) *tracepb.Span {
		return span(turn, id, 1, "gen_ai.operation.name", "chat", "gen_ai.usage.input_tokens", "11", "gen_ai.input.messages", "["+input+"]", "gen_ai.output.messages", output)
	}
	question, key := fmt.Sprintf(`"question %d"`, n), fmt.Sprint("key ", n)
	const call, result, answer = `{"role":"assistant","tool_calls":[{"id":"c","name":"find"}]}`, `{"role":"tool","tool_call_id":"c"}`, `{"role":"assistant","content":"A"}`
	return []*tracepb.Span{
		span(0, 3, 1, "gen_ai.tool.name", "find", "gen_ai.tool.call.result", "found"), chat(0, 2, question, call),
		chat(0, 4, question+","+call+","+result, answer), span(0, 1, 0, "session.id", key),
		chat(1, 2, answer+`,"and then?"`, "B"), span(1, 1, 0, "session.id", key),
	}
}

// export sends a request until it is acknowledged, and retries only what the OTLP specification lets an exporter retry.
func export(ctx context.Context, conns []*grpc.ClientConn, next *atomic.Uint64, req *collector.ExportTraceServiceRequest) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		reply, err := collector.NewTraceServiceClient(conns[next.Add(1)%uint64(len(conns))]).Export(attempt, req)
		cancel()
		switch code := status.Code(err); {
		case reply.GetPartialSuccess() != nil:
			return fmt.Errorf("partial success: %v", reply)
		case ctx.Err() != nil, code != codes.Unavailable && code != codes.DeadlineExceeded && code != codes.Canceled:
			return err
		}
	}
}

func TestAKilledLeaderLosesAndDoublesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c := startCluster(t)
	var conns []*grpc.ClientConn
	for _, address := range c.Addresses() {
		conns = append(conns, dial(t, address))
	}
	var started, next atomic.Uint64
	var stop atomic.Bool
	var exporters sync.WaitGroup
	defer exporters.Wait()
	defer stop.Store(true)
	finished := make(chan struct{})
	for range 4 {
		exporters.Go(func() {
			for !stop.Load() {
				for _, s := range conversation(started.Add(1)) {
					if err := export(ctx, conns, &next, request(s)); err != nil {
						t.Error(err)
						cancel()
						return
					}
				}
				select {
				case finished <- struct{}{}:
				default:
				}
			}
		})
	}
	for range 3 {
		select {
		case <-finished:
		case <-ctx.Done():
			t.Fatal("ingestion makes no progress")
		}
		leader := must[*cluster.Node](t)(c.AwaitLeader(ctx))
		check(t, leader.Kill())
		check(t, leader.Start(ctx))
	}
	stop.Store(true)
	exporters.Wait()
	check(t, c.AwaitSameDigest(ctx))
	wantTotals(t, conns[0], story.times(int64(started.Load())))
	t.Logf("%d conversations", started.Load())
}

package otlp_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const conversationsPerBatch, exporters = 170, 4

// BenchmarkIngest sends the capture openinference-openai under fresh trace, span, response and session ids to one server
// on disk, in batches of 510 spans from four exporters. One operation is one batch. spans/s is timed until all spans are
// stored and readable, and searchable/s until the search index has them too.
func BenchmarkIngest(b *testing.B) {
	for _, mode := range []string{"plain", "secure"} {
		b.Run(mode, func(b *testing.B) {
			batches, spans := captureBatches(b)
			server := startBenchServer(b, mode == "secure")
			server.measure(b, spans, "spans/s", "ferry", func() {
				inParallel(b, exporters, batches, func(req *collector.ExportTraceServiceRequest) error {
					return export(b.Context(), []*grpc.ClientConn{server.conn}, new(atomic.Uint64), req)
				})
			})
			wantTotals(b, server.conn, totals{sessions: 1, keyed: 1, prompts: 2, responses: 3, tools: 2, tokens: 666}.times(int64(b.N)*conversationsPerBatch))
		})
	}
	b.Run("phoenix", benchmarkPhoenix)
}

// captureBatches returns b.N requests, and the number of their spans.
func captureBatches(b *testing.B) (batches []*collector.ExportTraceServiceRequest, total int) {
	var bodies [][]byte
	for _, file := range must[[]string](b)(filepath.Glob(filepath.Join(capturesDir, "openinference-openai", "*.pb"))) {
		bodies = append(bodies, must[[]byte](b)(os.ReadFile(file)))
	}
	if len(bodies) == 0 {
		b.Fatalf("no OTLP captures in %s", capturesDir)
	}
	for i := range b.N {
		var spans []*tracepb.Span
		for n := uint64(i) * conversationsPerBatch; len(spans) < conversationsPerBatch*len(bodies); n++ {
			for turn, body := range bodies { // replacements of equal length keep the encoding valid
				body = bytes.ReplaceAll(bytes.ReplaceAll(body, []byte("conv-ferry-0417"), fmt.Appendf(nil, "conv-%010d", n)), []byte("chatcmpl-"), fmt.Appendf(nil, "%08x-", n))
				req := &collector.ExportTraceServiceRequest{}
				check(b, proto.Unmarshal(body, req))
				s := req.ResourceSpans[0].ScopeSpans[0].Spans[0]
				total++
				// Phoenix requires span ids to be unique across traces.
				s.TraceId, s.SpanId, spans = traceID(n, uint64(turn)), fmt.Appendf(nil, "%08x", total), append(spans, s)
			}
		}
		batches = append(batches, request(spans...))
	}
	return batches, total
}

// BenchmarkRecordCall records conversations on one node on disk, with search, TLS, a key and encryption at rest. Each
// of 64 clients sends one call at a time, with the whole history. One operation is a conversation of ten calls.
func BenchmarkRecordCall(b *testing.B) {
	const clients = 64
	var conversations [][]*pb.RecordCallRequest
	for n := range b.N {
		conversations = append(conversations, tenCalls(b, n))
	}
	server := startBenchServer(b, true)
	service := graphgrpc.NewCallServiceClient(server.conn)
	server.measure(b, 10*b.N, "calls/s", "question", func() {
		inParallel(b, clients, conversations, func(calls []*pb.RecordCallRequest) error {
			for _, call := range calls {
				if _, err := service.RecordCall(b.Context(), call); err != nil {
					return err
				}
			}
			return nil
		})
	})
	wantTotals(b, server.conn, totals{sessions: 1, keyed: 1, prompts: 7, responses: 10, tools: 3, tokens: 1200}.times(int64(b.N)))
}

// tenCalls returns a conversation of seven questions, three of which need a tool. Messages have 30 to 60 words.
func tenCalls(b *testing.B, n int) (calls []*pb.RecordCallRequest) {
	type object = map[string]any
	random := rand.New(rand.NewPCG(uint64(n), 1))
	vocabulary := rand.NewZipf(random, 1.1, 2, 20_000)
	text := func(first string) string {
		words := []string{first}
		for range 30 + random.IntN(30) {
			words = append(words, fmt.Sprintf("w%x", vocabulary.Uint64()))
		}
		return strings.Join(words, " ")
	}
	usage := must[*structpb.Struct](b)(structpb.NewStruct(object{"prompt_tokens": 100, "completion_tokens": 20}))
	history := []any{object{"role": "system", "content": "You are a booking assistant. Be brief."}}
	exchange := func(input, output object) {
		history = append(history, input)
		calls = append(calls, &pb.RecordCallRequest{
			SessionKey: fmt.Sprint("key-", n), CallId: fmt.Sprintf("call-%d-%d", n, len(calls)), Model: "gpt-4o", Usage: usage,
			Input: must[*structpb.Value](b)(structpb.NewValue(history)), Output: must[*structpb.Value](b)(structpb.NewValue(output)),
		})
		history = append(history, output)
	}
	for turn := range 7 {
		input := object{"role": "user", "content": text("question")}
		if id := fmt.Sprint("tool-", turn); turn%2 == 1 {
			function := object{"name": "find", "arguments": fmt.Sprintf(`{"page":%d}`, turn)}
			exchange(input, object{"role": "assistant", "tool_calls": []any{object{"id": id, "type": "function", "function": function}}})
			input = object{"role": "tool", "tool_call_id": id, "content": text("result")}
		}
		exchange(input, object{"role": "assistant", "content": text("answer")})
	}
	return calls
}

// inParallel sends the items from the given number of workers.
func inParallel[T any](b *testing.B, workers int, items []T, send func(T) error) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(items)) && !b.Failed(); i = next.Add(1) - 1 {
				if err := send(items[i]); err != nil {
					b.Error(err)
				}
			}
		})
	}
	all.Wait()
	if b.Failed() {
		b.FailNow()
	}
}

type benchServer struct {
	node *cluster.Node
	conn *grpc.ClientConn
}

// startBenchServer starts one node on disk. A secure one has TLS, an API key and encryption at rest.
func startBenchServer(b *testing.B, secure bool) benchServer {
	options := cluster.Options{
		Binary: must[string](b)(cluster.Binary(b.Context(), b.TempDir())), DataDir: filepath.Join(b.TempDir(), "data"), Args: []string{"--pprof"},
	}
	if secure {
		options.Security = must[*cluster.Security](b)(cluster.NewSecurity(b.TempDir()))
	}
	node := cluster.New(options)
	b.Cleanup(func() { check(b, node.Kill()) })
	check(b, node.Start(b.Context()))
	conn := must[*grpc.ClientConn](b)(node.Dial())
	b.Cleanup(func() { _ = conn.Close() })
	return benchServer{node, conn}
}

// measure times a load of count items. It then searches for a word, which waits until the index has every acknowledged write.
func (s benchServer) measure(b *testing.B, count int, unit, word string, load func()) {
	defer s.profile(b)()
	b.ResetTimer()
	load()
	b.ReportMetric(float64(count)/b.Elapsed().Seconds(), unit)
	found := must[*pb.SearchResponse](b)(graphgrpc.NewSearchServiceClient(s.conn).Search(b.Context(), &pb.SearchRequest{Q: word, Limit: 1}))
	b.StopTimer()
	if len(found.GetHits()) == 0 {
		b.Fatalf("a search for %q finds nothing: %v", word, found)
	}
	b.ReportMetric(float64(count)/b.Elapsed().Seconds(), "searchable/s")
}

// profile writes CPU profiles of the server into the directory MEMORY_GRAPH_PROFILES, if that is set, until it is stopped.
// The server needs a duration in advance, so there is one file for every two seconds; go tool pprof merges them.
func (s benchServer) profile(b *testing.B) (stop func()) {
	dir := os.Getenv("MEMORY_GRAPH_PROFILES")
	if dir == "" || b.N == 1 { // the testing package always runs one operation first
		return func() {}
	}
	dir = filepath.Join(dir, strings.ReplaceAll(b.Name(), "/", "-"))
	check(b, os.MkdirAll(dir, 0o750))
	for _, old := range must[[]string](b)(filepath.Glob(filepath.Join(dir, "cpu-*.pprof"))) {
		check(b, os.Remove(old))
	}
	var stopped atomic.Bool
	var profiler sync.WaitGroup
	profiler.Go(func() {
		for n := 0; !stopped.Load(); n++ {
			profile, err := get(b.Context(), "http://"+s.node.MetricsAddress()+"/debug/pprof/profile?seconds=2")
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, fmt.Sprintf("cpu-%03d.pprof", n)), profile, 0o600)
			}
			if err != nil {
				b.Error(err)
				return
			}
		}
	})
	return func() {
		stopped.Store(true)
		profiler.Wait()
	}
}

func get(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	reply, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = reply.Body.Close() }()
	body, err := io.ReadAll(reply.Body)
	if err == nil && reply.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s: %.200s", url, reply.Status, body)
	}
	return body, err
}

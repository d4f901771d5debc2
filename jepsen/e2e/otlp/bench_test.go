package otlp_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const exporters = 4

// BenchmarkIngest sends tau-bench as OpenInference spans to one server on disk, from four exporters. spans/s is timed until
// all spans are stored and readable, and searchable/s until the search index has them too.
func BenchmarkIngest(b *testing.B) {
	for _, mode := range []string{"plain", "secure"} {
		b.Run(mode, func(b *testing.B) {
			batches, spans := ingestBatches(b)
			server := startBenchServer(b, must[string](b)(cluster.Binary(b.Context(), b.TempDir())), mode == "secure")
			server.measure(b, spans, "spans/s", "reservation", func() {
				inParallel(b, exporters, batches, func(req *collector.ExportTraceServiceRequest) error {
					return export(b.Context(), []*grpc.ClientConn{server.conn}, new(atomic.Uint64), req)
				})
			})
			if got := readTotals(b.Context(), b, server.conn); got.responses != int64(spans) {
				b.Errorf("%d spans gave %+v", spans, got)
			}
		})
	}
	b.Run("phoenix", benchmarkPhoenix)
}

// ingestBatches returns the requests of 128 conversations, and the number of their spans.
func ingestBatches(b *testing.B) (batches []*collector.ExportTraceServiceRequest, spans int) {
	for _, round := range rounds(readCorpus(b).short(0, 128)) {
		batches, spans = append(batches, exports(round, modelCall.openInference)...), spans+len(round)
	}
	return batches, spans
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
func startBenchServer(b *testing.B, binary string, secure bool) benchServer {
	// With the default reserve the first calls would pay for writing its ballast.
	options := cluster.Options{Binary: binary, DataDir: filepath.Join(b.TempDir(), "data"), Args: []string{"--pprof", "--disk-reserve", "1MiB"}}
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
	if dir == "" {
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

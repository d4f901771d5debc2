package otlp_test

import (
	"flag"
	"fmt"
	"math"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/overload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var phase = flag.Duration("phase", 20*time.Second, "how long each row of BenchmarkOverload lasts")

// BenchmarkOverload measures a new server when idle, at two loads near its capacity, and at ten times the better of them.
// The last row repeats that with exporters that give up after a second. batches/s counts acknowledgements, nodes/s what
// is stored (also of a batch that is stored in part), offered/s attempts, and failed the batches that were neither
// acknowledged nor refused.
func BenchmarkOverload(b *testing.B) {
	binary := must[string](b)(cluster.Binary(b.Context(), b.TempDir()))
	best := 0.0
	for _, exporters := range []int{0, runtime.NumCPU(), 2 * runtime.NumCPU()} {
		b.Run(fmt.Sprint("exporters=", exporters), func(b *testing.B) { best = max(best, measureLoad(b, binary, exporters, 0)) })
	}
	b.Run("tenfold", func(b *testing.B) {
		// A refused exporter tries once a second. Three seconds' worth of exporters are waiting or being served.
		rate := measureLoad(b, binary, int(math.Ceil((10+3)*best)), 0)
		b.ReportMetric(100*rate/best, "%-of-best")
	})
	b.Run("impatient", func(b *testing.B) { measureLoad(b, binary, int(math.Ceil(10*best)), time.Second) })
}

// measureLoad returns the acknowledged batches per second.
func measureLoad(b *testing.B, binary string, count int, timeout time.Duration) float64 {
	ctx := b.Context()
	server := startBenchServer(b, binary, false)
	client := graphgrpc.NewMemoryGraphServiceClient(server.conn)
	session := must[*pb.Session](b)(client.CreateSession(ctx, &pb.CreateSessionRequest{}))
	exporters := &overload.Exporters{Traces: 170, Timeout: timeout} // 510 spans; an exporter's full batch has 512
	start := time.Now()
	for range count {
		conn := must[*grpc.ClientConn](b)(server.node.Dial())
		b.Cleanup(func() { _ = conn.Close() })
		exporters.Add(ctx, conn)
	}
	var read, write float64
	var probes sync.WaitGroup
	probes.Go(func() {
		write = probe(b, func() (any, error) {
			return client.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: session.Id, Content: "hi"})
		})
	})
	read = probe(b, func() (any, error) { return client.GetSession(ctx, &pb.GetSessionRequest{SessionId: session.Id}) })
	probes.Wait()
	nodes := must[*pb.MetricsResponse](b)(client.GetMetrics(ctx, &emptypb.Empty{})).TotalNodes
	seconds := time.Since(start).Seconds()
	b.ReportMetric(float64(nodes)/seconds, "nodes/s")
	rate := float64(exporters.Counts[overload.Acknowledged].Load()) / seconds
	b.ReportMetric(rate, "batches/s")
	unanswered := exporters.Refusals.Load() + exporters.Counts[overload.Failed].Load()
	b.ReportMetric(rate+float64(unanswered)/seconds, "offered/s")
	b.ReportMetric(read, "read-p99-ms")
	b.ReportMetric(write, "write-p99-ms")
	metrics := must[[]byte](b)(get(ctx, "http://"+server.node.MetricsAddress()+"/metrics"))
	if found := regexp.MustCompile(`\nprocess_resident_memory_bytes (\S+)`).FindSubmatch(metrics); found != nil {
		b.ReportMetric(must[float64](b)(strconv.ParseFloat(string(found[1]), 64))/(1<<20), "resident-MiB")
	}
	exporters.Stop()
	b.ReportMetric(float64(exporters.Counts[overload.Failed].Load()), "failed")
	b.ReportMetric(0, "ns/op")
	check(b, exporters.Verify(ctx, server.conn))
	return rate
}

// probe makes up to 50 calls a second for one phase, and returns their 99th percentile in milliseconds.
func probe(b *testing.B, call func() (any, error)) float64 {
	var took []time.Duration
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for end := time.Now().Add(*phase); len(took) == 0 || time.Now().Before(end); <-ticker.C {
		start := time.Now()
		if _, err := call(); err != nil {
			b.Error(err)
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	return took[len(took)*99/100].Seconds() * 1000
}

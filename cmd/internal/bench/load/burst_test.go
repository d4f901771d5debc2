//go:build unix

package load

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A burstCall makes one call of a script, and times it from the start of the burst.
type burstCall struct {
	script
	start   func() time.Time
	began   time.Time
	latency time.Duration // 0 if it was refused
}

func (c *burstCall) more() bool { return c.began.IsZero() }

func (c *burstCall) next(b []byte) (method, []byte) {
	c.began = c.start()
	return c.script.next(b)
}

func (c *burstCall) took(reply []byte) error {
	c.latency = time.Since(c.began)
	return c.script.took(reply)
}

// burst starts one call of each script at once, and returns their p95. It fails unless all succeed at the first attempt.
func burst(ctx context.Context, server *target, scripts []script) (time.Duration, error) {
	start := sync.OnceValue(time.Now)
	var calls []script
	for _, s := range scripts {
		calls = append(calls, &burstCall{script: s, start: start})
	}
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	if err := server.exhaust(ctx, calls); err != nil {
		return 0, err
	}
	var latencies []time.Duration
	for _, call := range calls {
		if latency := call.(*burstCall).latency; latency > 0 {
			latencies = append(latencies, latency)
		}
	}
	if refused := len(calls) - len(latencies); refused > 0 {
		return 0, fmt.Errorf("%d of %d requests were refused", refused, len(calls))
	}
	slices.Sort(latencies)
	return latencies[(len(latencies)*95+99)/100-1], nil
}

// preloadedBench connects to a server and writes the prompts that scripts read.
func preloadedBench(t testing.TB, o Options) *bench {
	t.Helper()
	if _, err := o.fill(); err != nil {
		t.Fatal(err)
	}
	server, err := dialTarget(t.Context(), o, o.Connections)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.close)
	run := &bench{Options: o, target: server}
	if err := run.load(t.Context(), o.Preload); err != nil {
		t.Fatal(err)
	}
	return run
}

// BenchmarkBurst reports the median and the range of the p95 of 11 bursts of 1,000 requests, half a second apart, on ten open
// connections to a new server. It reads every write back.
func BenchmarkBurst(b *testing.B) {
	if os.Getenv(cluster.BinaryVariable) == "" {
		b.Skip("needs " + cluster.BinaryVariable)
	}
	b.Run("mixed", func(b *testing.B) { measureBursts(b, (*bench).newMixer) })
	b.Run("write", func(b *testing.B) { measureBursts(b, func(run *bench) script { return run.newWriter() }) })
}

func measureBursts(b *testing.B, newScript func(*bench) script) {
	node := cluster.New(cluster.Options{Binary: os.Getenv(cluster.BinaryVariable), DataDir: b.TempDir()})
	if err := node.Start(b.Context()); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = node.Kill() })
	run := preloadedBench(b, Options{Address: node.Address(), Workload: "mixed", Clients: 1000, Preload: DefaultPreload})
	scripts := run.each(func() script { return newScript(run) })
	var all []time.Duration
	for range 11 {
		await(b.Context(), time.Now().Add(500*time.Millisecond))
		p95, err := burst(b.Context(), run.target, scripts)
		if err != nil {
			b.Fatal(err)
		}
		all = append(all, p95)
	}
	if _, err := run.target.readBack(b.Context(), run.ledgers); err != nil {
		b.Fatal(err)
	}
	b.Log("p95 of each burst:", all)
	slices.Sort(all)
	b.ReportMetric(all[len(all)/2].Seconds()*1000, "p95-ms")
	b.ReportMetric(all[0].Seconds()*1000, "lowest-ms")
	b.ReportMetric(all[len(all)-1].Seconds()*1000, "highest-ms")
	b.ReportMetric(0, "ns/op")
}

type failingWrites struct {
	*fake
	code codes.Code
}

func (f failingWrites) AddPrompt(context.Context, *pb.AddPromptRequest) (*pb.PromptNode, error) {
	return nil, status.Error(f.code, "injected")
}

func TestABurstHidesNoRefusalOrError(t *testing.T) {
	for code, want := range map[codes.Code]string{codes.ResourceExhausted: "1 of 2 requests were refused", codes.Internal: "injected"} {
		f := &fake{}
		run := preloadedBench(t, options(serveAs(t, f, failingWrites{f, code}), "mixed"))
		_, err := burst(t.Context(), run.target, []script{run.newWriter(), &getter{pick: run.any(), size: run.Size}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", code, err, want)
		}
	}
}

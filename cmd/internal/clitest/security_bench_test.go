package clitest

import (
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/load"
	harness "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// BenchmarkSecurityOverhead compares the AddPrompt throughput of a durable single-node server with TLS, an API key and
// encryption at rest against one with none of them. Each iteration measures a new server of each kind, and iterations
// alternate the order so that drift of the machine affects both alike.
func BenchmarkSecurityOverhead(b *testing.B) {
	binary, err := harness.Binary(b.Context(), b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	security, err := harness.NewSecurity(b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	const off, on = 0, 1
	var perSecond, cpu [2]float64
	rounds := 0
	for ; b.Loop(); rounds++ {
		for _, mode := range []int{rounds % 2, 1 - rounds%2} {
			r := measureAddPrompt(b, binary, [...]*harness.Security{off: nil, on: security}[mode])
			perSecond[mode] += r.PerSecond
			cpu[mode] += r.ServerCPU
		}
	}
	b.ReportMetric(0, "ns/op") // the duration is fixed
	b.ReportMetric(perSecond[off]/float64(rounds), "off-prompts/s")
	b.ReportMetric(perSecond[on]/float64(rounds), "on-prompts/s")
	b.ReportMetric(cpu[off]/float64(rounds), "off-server-µs/prompt")
	b.ReportMetric(cpu[on]/float64(rounds), "on-server-µs/prompt")
	b.ReportMetric(100*(1-perSecond[on]/perSecond[off]), "%-slower")
}

// measureAddPrompt runs the workload of `memory-graph bench write` against a new server. security may be nil.
func measureAddPrompt(b *testing.B, binary string, security *harness.Security) load.Result {
	node := harness.New(harness.Options{Binary: binary, DataDir: b.TempDir(), Security: security})
	defer func() {
		if err := node.Kill(); err != nil {
			b.Error(err)
		}
	}()
	if err := node.Start(b.Context()); err != nil {
		b.Fatal(err)
	}
	options := load.Options{
		Address: node.Address(), Workload: "write", WarmUp: time.Second, Duration: 5 * time.Second, Server: load.Process(node.PID()),
	}
	if security != nil {
		options.TLS, options.APIKey = security.ClientTLS(), security.APIKey
	}
	result, err := load.Run(b.Context(), options)
	if err != nil {
		b.Fatal(err)
	}
	return result
}

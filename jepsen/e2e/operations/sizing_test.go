//go:build linux

package operations

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var sizingCalls = flag.Uint64("calls", 5000, "how many calls BenchmarkSizing records")

// sizingClients are concurrent. Fewer clients share fewer commits, and each call then costs more CPU time.
const sizingClients = 48

// BenchmarkSizing records calls through all nodes of a cluster, and reports what the most loaded node has used.
func BenchmarkSizing(b *testing.B) {
	c := startCluster(b, binary(b), "--disk-reserve", "0")
	before := idleCPUSeconds(b, c)
	var next, textBytes atomic.Uint64
	var clients sync.WaitGroup
	failures := make([]error, sizingClients)
	conversations := max(*sizingCalls/callsPerConversation, 1)
	for i := range sizingClients {
		conn := must(c.Dial(c.Nodes[i%len(c.Nodes)].Address()))(b)
		clients.Go(func() {
			defer conn.Close()
			for seed := next.Add(1); seed <= conversations; seed = next.Add(1) {
				calls, size := conversation(seed)
				textBytes.Add(uint64(size))
				for _, call := range calls {
					if _, failures[i] = graphgrpc.NewCallServiceClient(conn).RecordCall(b.Context(), call); failures[i] != nil {
						return
					}
				}
			}
		})
	}
	clients.Wait()
	check(b, errors.Join(failures...))

	var cpu, memory, store, log float64
	for i, after := range idleCPUSeconds(b, c) {
		node := c.Nodes[i]
		peak := number(b, `VmHWM:\s*(\d+) kB`, readFile(b, fmt.Sprintf("/proc/%d/status", node.PID())))
		conn := must(c.Dial(node.Address()))(b)
		sizes := must(graphgrpc.NewClusterServiceClient(conn).Compact(b.Context(), &pb.ClusterCompactRequest{}))(b)
		check(b, conn.Close())
		cpu, memory = max(cpu, after-before[i]), max(memory, peak/1024)
		store, log = max(store, float64(sizes.StoreBytesAfter)), max(log, float64(sizes.LogBytesBefore))
	}
	millions := float64(conversations*callsPerConversation) / 1e6
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(textBytes.Load())/1e9/millions, "text-GB/Mcalls")
	b.ReportMetric(store/1e9/millions, "store-GB/Mcalls")
	b.ReportMetric(cpu/millions, "CPU-s/Mcalls")
	b.ReportMetric(memory, "peak-MiB")
	b.ReportMetric(log/(1<<20), "log-MiB")
}

func number(b testing.TB, pattern, text string) float64 {
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		b.Fatalf("nothing matches %s", pattern)
	}
	return must(strconv.ParseFloat(match[1], 64))(b)
}

// idleCPUSeconds waits until indexing and compactions have ended, and returns the CPU time of each node.
func idleCPUSeconds(b *testing.B, c *cluster.Cluster) []float64 {
	const interval, idleCores = 4 * time.Second, 0.1 // heartbeats and jobs take up to 0.04 cores on an idle leader
	seconds := make([]float64, len(c.Nodes))
	for tick := time.Tick(interval); ; <-tick {
		busiest := 0.0
		for i, node := range c.Nodes {
			now := number(b, `\nprocess_cpu_seconds_total (\S+)`, string(must(c.Get(b.Context(), node, "/metrics"))(b)))
			busiest, seconds[i] = max(busiest, now-seconds[i]), now
		}
		if busiest < idleCores*interval.Seconds() {
			return seconds
		}
	}
}

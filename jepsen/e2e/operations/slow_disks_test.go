//go:build linux

package operations

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// slowSync makes an append, which syncs twice, slower than the 5 s after which a node may step aside.
	slowSync      = 3 * time.Second
	slowDisksHold = 45 * time.Second
	probeInterval = 100 * time.Millisecond
)

// TestUptimeOnSlowDisks slows every sync of all three nodes. No election could succeed, so no node may step aside.
func TestUptimeOnSlowDisks(t *testing.T) {
	if *uptimeCalls == 0 {
		t.Skip("slow, and needs root: make uptime runs it")
	}
	rig := must(faults.Start(t.Context(), faults.Config{
		Binary: binary(t), Dir: runDir(t), Needs: faults.Power,
		Open: func(context.Context, *faults.Rig) (faults.Load, error) { return &senderLoad{}, nil },
	}))(t)
	t.Cleanup(func() { check(t, errors.Join(rig.Close(), rig.Keep())) })
	check(t, rig.Whole(t.Context()))
	nodes := rig.Cluster.Nodes
	before := must(rig.Cluster.Status(t.Context(), nodes[0]))(t)

	check(t, rig.DelaySyncs(nodes, slowSync))
	slow, stop := context.WithTimeout(t.Context(), slowDisksHold)
	defer stop()
	var acknowledged atomic.Int64
	var running sync.WaitGroup
	for _, node := range nodes {
		graph := must(rig.To(node.Addresses().API))(t)
		running.Go(func() {
			for ; slow.Err() == nil; <-time.After(probeInterval) {
				if _, err := graph.CreateSession(slow, &pb.CreateSessionRequest{}); err == nil {
					acknowledged.Add(1)
				}
			}
		})
		running.Go(func() { wantReadyThroughout(slow, t, rig.Cluster, node) })
	}
	running.Wait()

	for _, node := range nodes {
		after := must(rig.Cluster.Status(t.Context(), node))(t)
		if after.Term != before.Term || after.Leader != before.Leader {
			t.Errorf("%s follows %q in term %d, want %s in term %d", node.Name(), after.Leader, after.Term, before.Leader, before.Term)
		}
		metrics := must(rig.Cluster.Get(t.Context(), node, "/metrics"))(t)
		if strings.Contains(string(metrics), "memory_graph_disk_slow_writes_total 0\n") {
			t.Errorf("%s has had no slow write: %v", node.Name(), faults.ErrNotInForce)
		}
	}
	if acknowledged.Load() == 0 {
		t.Error("no write was acknowledged")
	}
	check(t, rig.DelaySyncs(nodes, 0))
	check(t, rig.Rest(t.Context()))
	fmt.Printf("\nevery sync took %v for %v: %d writes were acknowledged\n\n", slowSync, slowDisksHold, acknowledged.Load())
}

// wantReadyThroughout calls a node's readiness probe until ctx ends.
func wantReadyThroughout(ctx context.Context, t *testing.T, c *cluster.Cluster, node *cluster.Node) {
	for ; ctx.Err() == nil; <-time.After(probeInterval) {
		body, err := c.Get(t.Context(), node, "/ready")
		if err != nil || !strings.Contains(string(body), `"status":"ready"`) {
			t.Errorf("%s is not ready: %s, %v", node.Name(), body, err)
			return
		}
	}
}

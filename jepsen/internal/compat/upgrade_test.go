package compat

import (
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/workload"
)

// writesPerStep is how many writes each mix of old and new nodes must acknowledge.
const writesPerStep = 300

// TestRollingUpgradeFromRelease upgrades three released nodes one at a time under load, rolls them back, upgrades them
// again and finalizes. After each pass, every node must hold exactly the acknowledged writes, with equal digests.
func TestRollingUpgradeFromRelease(t *testing.T) {
	if *released == "" {
		t.Skip("needs the released binary: run make upgrade-test")
	}
	// Frequent snapshots make each version start from a store and a snapshot that the other version wrote.
	c := program{path: *released}.newCluster(t, t.TempDir(), cluster.Compacting()...)
	must(t, c.Found(bounded(t)))
	caller := client.New(client.Config{Addresses: c.Addresses, Dial: c.Dial, Attempt: 10 * time.Second, Deadline: stepTimeout})
	defer caller.Close()
	load, err := workload.Open(t.Context(), workload.Config{
		Writing: caller, Reading: caller, Watching: caller, Addresses: c.Addresses,
		Seed: 1, Writers: 4, Readers: 2, Watchers: 2, Pace: 5 * time.Millisecond,
	})
	must(t, err)
	defer load.Close()

	awaitWrites := func() {
		want := load.Count() + writesPerStep
		if !eventually(t, stepTimeout, func() bool { return load.Count() >= want || load.Failed() != nil }) {
			t.Fatalf("%d writes are acknowledged, want %d", load.Count(), want)
		}
		must(t, load.Failed())
	}
	underLoad := func(name string, step func()) {
		stop := load.Start(t.Context())
		defer stop()
		awaitWrites()
		step()
		must(t, stop())
		must(t, load.Verify(t.Context()))
		must(t, c.AwaitSameDigest(bounded(t)))
		t.Logf("%s: verified; so far %+v", name, load.Counts())
	}
	rollTo := func(binary string) func() {
		return func() {
			for _, node := range c.Nodes {
				must(t, node.Stop(t.Context()))
				node.Use(binary)
				must(t, node.Start(t.Context()))
				must(t, c.AwaitWhole(bounded(t)))
				awaitWrites()
				// The restarted node also leads the mixed cluster, so that each version replicates to the other.
				makeLeader(t, c, node)
				awaitWrites()
			}
		}
	}
	underLoad("upgrade", rollTo(current.path))
	underLoad("rollback", rollTo(*released))
	underLoad("second upgrade", rollTo(current.path))
	underLoad("finalize", func() {
		t.Log(current.at(c.Addresses()...).retry(t, "cluster", "finalize"))
		awaitWrites()
	})
}

func makeLeader(t *testing.T, c *cluster.Cluster, node *cluster.Node) {
	status, err := c.Status(t.Context(), node)
	must(t, err)
	for _, member := range status.GetMembers() {
		if c.NodeOf(member.GetId()) != node {
			continue
		}
		if !eventually(t, stepTimeout, func() bool {
			_, err = c.Command(t.Context(), node, "cluster", "transfer-leader", member.GetId())
			leader, _ := c.AwaitLeader(bounded(t))
			return leader == node
		}) {
			t.Fatalf("%s does not become the leader: %v", node.Name(), err)
		}
	}
}

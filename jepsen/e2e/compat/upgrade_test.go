package compat

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// writesPerStep is how many writes each mix of old and new nodes must acknowledge.
const writesPerStep = 300

// TestRollingUpgradeFromRelease upgrades three released nodes one at a time under load, rolls them back, upgrades them
// again and finalizes. After each pass, every node must hold exactly the acknowledged writes, with equal digests
// and correct derived rows. Finalizing prevents a rollback only if the current binary supports a higher feature level.
// An application with all addresses records and recalls throughout, without an error. An upgraded node
// must not build an index that reads wait for. Neither must a node that is rolled back to a release of the same level.
func TestRollingUpgradeFromRelease(t *testing.T) {
	release := releasedProgram(t)
	// Frequent snapshots make each version start from a store and a snapshot that the other version wrote.
	c := release.newCluster(t, t.TempDir(), append(cluster.Compacting(), debugLog...)...)
	must(t, c.Found(bounded(t)))
	caller := client.New(client.Config{Addresses: c.Addresses, Dial: c.Dial, Attempt: 10 * time.Second, Deadline: stepTimeout})
	defer caller.Close()
	load, err := workload.Open(t.Context(), workload.Config{
		Writing: caller, Reading: caller, Watching: caller, Addresses: c.Addresses,
		Seed: 1, Writers: 4, Readers: 2, Watchers: 2, Pace: 5 * time.Millisecond,
	})
	must(t, err)
	defer load.Close()

	releasedLevel := featureLevel(t, c.Nodes[0])
	currentLevel := featureLevel(t, current.startNode(t, t.TempDir(), "--in-memory"))
	traced := newTracedSessions(t, release.at(c.Addresses()...))
	erasures := newHandedErasures(t, release.at(c.Addresses()...))
	app := newApplication(t, release.at(c.Addresses()...), c.Addresses())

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
		stopApp := app.start(t)
		defer stopApp()
		awaitWrites()
		step()
		stopApp()
		must(t, stop())
		must(t, load.Verify(t.Context()))
		must(t, c.AwaitSameDigest(bounded(t)))
		for _, address := range c.Addresses() {
			traced.verify(address)
		}
		t.Logf("%s: verified; so far %+v", name, load.Counts())
	}
	rollTo := func(binary string) func() {
		return func() {
			for _, node := range c.Nodes {
				restartWith(t, c, node, binary)
				awaitWrites()
				// The restarted node also leads the mixed cluster, so that each version replicates to the other.
				makeLeader(t, c, node)
				traced.change(node.Address())
				erasures.step(node.Address())
				isUpgrade := binary == current.path
				checksIndexes := isUpgrade || currentLevel == releasedLevel
				if checksIndexes {
					awaitIndexes(t, node)
				}
				awaitWrites()
				if checksIndexes {
					expectOnlyAnnouncedBuilds(t, requiredBuilds(node))
				}
			}
		}
	}
	underLoad("upgrade", rollTo(current.path))
	underLoad("rollback", rollTo(release.path))
	underLoad("second upgrade", rollTo(current.path))
	underLoad(fmt.Sprintf("finalize from level %d to %d", releasedLevel, currentLevel), func() {
		finalize(t, current, c, currentLevel)
		erasures.step(c.Nodes[0].Address())
		awaitWrites()
	})
	if currentLevel == releasedLevel {
		underLoad("rollback after finalize", rollTo(release.path))
	} else {
		expectRefusedRollback(t, c.Nodes[0], currentLevel)
	}
}

// restartWith restarts a node with another binary, which first checks the data directory.
func restartWith(t *testing.T, c *cluster.Cluster, node *cluster.Node, binary string) {
	must(t, node.Stop(t.Context()))
	program{path: binary}.run(t, "check", "--data-dir", node.DataDir())
	node.Use(binary)
	must(t, node.Start(t.Context()))
	must(t, c.AwaitWhole(bounded(t)))
}

// featureLevel waits until a node has applied the first entry of its cluster, and returns the level in force.
func featureLevel(t *testing.T, node *cluster.Node) (level uint32) {
	conn, err := cluster.Dial(node.Address())
	must(t, err)
	defer conn.Close()
	if !eventually(t, stepTimeout, func() bool {
		var status *pb.ClusterStatusResponse
		status, err = graphgrpc.NewClusterServiceClient(conn).Status(bounded(t), &pb.ClusterStatusRequest{})
		level = status.GetFeatureLevel()
		return level > 0
	}) {
		t.Fatalf("%s reports no feature level: %v", node.Name(), err)
	}
	return level
}

// finalize repeats the command, because the leader may not know yet which level a restarted member supports.
func finalize(t *testing.T, operator program, c *cluster.Cluster, want uint32) {
	for _, node := range c.Nodes {
		if !eventually(t, stepTimeout, func() bool {
			operator.at(c.Addresses()...).retry(t, "cluster", "finalize")
			return featureLevel(t, node) == want
		}) {
			t.Fatalf("%s is at feature level %d, want %d", node.Name(), featureLevel(t, node), want)
		}
	}
}

func expectRefusedRollback(t *testing.T, node *cluster.Node, level uint32) {
	must(t, node.Stop(t.Context()))
	node.Use(*released)
	err := node.Start(t.Context())
	if !errors.Is(err, cluster.ErrExited) || !strings.Contains(node.Logs(), fmt.Sprintf("feature level %d, this release", level)) {
		t.Errorf("the released binary at feature level %d: got %v, want it to exit and name the level", level, err)
	}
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

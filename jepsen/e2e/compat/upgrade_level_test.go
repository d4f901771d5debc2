package compat

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// servingLevel is the lowest feature level at which this build serves data.
const servingLevel = 8

// unfinalizedFixture is the newest fixture below servingLevel.
const unfinalizedFixture = "6ce41e05"

// TestUpgradeOfAnUnfinalizedCluster upgrades a follower of released nodes whose last upgrade nobody finalized. It must
// name the remedy instead of serving data, and serve once an operator finalizes or once it leads.
func TestUpgradeOfAnUnfinalizedCluster(t *testing.T) {
	release := releasedProgram(t)
	for name, raise := range map[string]func(*testing.T, *cluster.Cluster, *cluster.Node){
		"finalize": func(t *testing.T, c *cluster.Cluster, _ *cluster.Node) { finalize(t, release, c, servingLevel) },
		"lead":     makeLeader,
	} {
		t.Run(name, func(t *testing.T) {
			f := unpack(t, filepath.Join(fixtures, unfinalizedFixture), "cluster")
			c := release.newCluster(t, f.dir+"/cluster", timeless...)
			must(t, c.StartElsewhere(bounded(t)))
			must(t, c.AwaitWhole(bounded(t)))
			leader, err := c.AwaitLeader(bounded(t))
			must(t, err)
			node := c.Others(leader)[0]
			must(t, node.Stop(t.Context()))
			node.Use(current.path)
			must(t, node.Start(t.Context()))
			must(t, c.AwaitWhole(bounded(t)))
			if level := featureLevel(t, node); level >= servingLevel {
				t.Fatalf("the cluster is at feature level %d, want less than %d", level, servingLevel)
			}

			for method, body := range map[string]string{"GET": "", "POST": "{}"} {
				status, reply := api{address: node.Address()}.exchange(t, method, "/v1/sessions", body)
				if status == http.StatusOK || !strings.Contains(reply, "cluster finalize") {
					t.Errorf("%s /v1/sessions: got %d %s, want a refusal that names the remedy", method, status, reply)
				}
			}
			raise(t, c, node)
			expectServingLevel(t, c)
			f.expect(t, current.at(node.Address()), "cluster.txt")
			current.at(node.Address()).retry(t, "session", "create")
			must(t, c.AwaitSameDigest(bounded(t)))
		})
	}
}

// TestUpgradeKeepsOlderDataOpenForTheRelease has this build raise a cluster's level by itself, and write to it. The
// release must then serve the old records and the new one.
func TestUpgradeKeepsOlderDataOpenForTheRelease(t *testing.T) {
	release := releasedProgram(t)
	f := unpack(t, filepath.Join(fixtures, unfinalizedFixture), "cluster")
	c := current.newCluster(t, f.dir+"/cluster", timeless...)
	must(t, c.StartElsewhere(bounded(t)))
	must(t, c.AwaitWhole(bounded(t)))
	expectServingLevel(t, c)
	recordUser(t, api{address: c.Nodes[0].Address()}, "bob")
	must(t, c.AwaitSameDigest(bounded(t)))
	// n1 and n2 keep the writes in a store that this build has flushed, and n3 in its log.
	for _, node := range c.Nodes[:2] {
		_, err := c.Snapshot(t.Context(), node)
		must(t, err)
	}
	served := fixture{source: t.TempDir()}
	served.record(t, current.at(c.Nodes[0].Address()), "export.txt", "export")
	must(t, c.Kill())

	for _, node := range c.Nodes {
		release.run(t, "check", "--data-dir", node.DataDir())
		node.Use(release.path)
	}
	must(t, c.Start(bounded(t)))
	must(t, c.AwaitWhole(bounded(t)))
	must(t, c.AwaitSameDigest(bounded(t)))
	for _, address := range c.Addresses() {
		served.expect(t, release.at(address), "export.txt")
	}
	recordCall(t, api{address: c.Nodes[0].Address()}, "bob", 6)
}

func releasedProgram(t *testing.T) program {
	if *released == "" {
		t.Skip("needs the released binary: run make upgrade-test")
	}
	return program{path: *released}
}

// expectServingLevel waits until every node has reached servingLevel. A higher level would prevent a rollback.
func expectServingLevel(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for _, node := range c.Nodes {
		eventually(t, stepTimeout, func() bool { return featureLevel(t, node) >= servingLevel })
		if level := featureLevel(t, node); level != servingLevel {
			t.Fatalf("%s is at feature level %d, want %d", node.Name(), level, servingLevel)
		}
	}
}

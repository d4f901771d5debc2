package cluster

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

func levelOf(n *Node) uint32 { return n.Machine().Store().System().FeatureLevel }

func TestASingleNodeIsReadyAtTheServingLevel(t *testing.T) {
	for name, tc := range map[string]struct {
		first, want  uint32
		autoFinalize bool
	}{
		"the oldest level rises only to it": {first: 1, want: fsm.ServingLevel},
		"it stays, for a rollback":          {first: fsm.ServingLevel, want: fsm.ServingLevel},
		"dev finalizes":                     {first: 1, want: fsm.FeatureLevel, autoFinalize: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := testConfig(t)
			c.firstLevel = tc.first
			c.AutoFinalize = tc.autoFinalize
			if got := levelOf(start(t, c)); got != tc.want {
				t.Errorf("level %d, want %d", got, tc.want)
			}
		})
	}
}

// startOldCluster starts three voters below the serving level. The release of the last one supports no higher level.
func startOldCluster(t *testing.T) *testCluster {
	c := newTestCluster(t)
	for i := range 3 {
		config := testConfig(t)
		config.firstLevel = fsm.ServingLevel - 1
		members := MembersConfig{Expect: 3, Joins: true}
		if i == 2 {
			members.minLevel, members.maxLevel = MinFeatureLevel, config.firstLevel
		}
		c.addNode(config, members).start()
	}
	c.has(c.nodes, nil)
	return c
}

func (c *testCluster) wantLevel(when string, want uint32) {
	c.t.Helper()
	time.Sleep(30 * time.Second) // many rounds of the keeper, on synctest's clock
	for _, w := range c.nodes {
		if w.node != nil && levelOf(w.node) != want {
			c.t.Errorf("%s: %s is at level %d, want %d", when, w.id(), levelOf(w.node), want)
		}
	}
}

func TestTheLevelRisesOnceTheOldMemberIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startOldCluster(t)
		c.wantLevel("with an old member", fsm.ServingLevel-1)
		old := c.nodes[2]
		id := membership.NodeID(old.id())
		old.stop(false)
		c.wantLevel("while it is down", fsm.ServingLevel-1)
		c.operate("the removal", func(k *membership.Keeper) error { return k.Remove(t.Context(), id) })
		c.wantLevel("after its removal", fsm.ServingLevel)
		c.stop()
	})
}

func TestARestoredOldBackupOpensAtTheServingLevel(t *testing.T) {
	var backup []byte
	synctest.Test(t, func(t *testing.T) {
		c := startOldCluster(t)
		fill(t, c.nodes[0].node, 0, 3)
		c.wantLevel("the source", fsm.ServingLevel-1)
		backup = fullBackup(t, c.nodes[0].node)
		c.stop()
	})
	c := diskConfig(t)
	c.Folder = filepath.Join(t.TempDir(), "restored")
	if _, err := restoring(c.Folder, backup).Run(); err != nil {
		t.Fatal(err)
	}
	n := start(t, c)
	if got := levelOf(n); got != fsm.ServingLevel {
		t.Errorf("level %d, want %d", got, fsm.ServingLevel)
	}
	wantSessions(t, n, 3)
}

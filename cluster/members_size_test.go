//go:build !wasip1

package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
)

// intends waits until the running nodes are the voters, and checks the intended size on which they converge. It needs
// testing/synctest.
func (c *testCluster) intends(want int) {
	c.t.Helper()
	running := slices.DeleteFunc(slices.Clone(c.nodes), func(w *testNode) bool { return w.node == nil })
	c.has(running, nil)
	<-time.After(3 * membership.DefaultInterval)
	for _, w := range running {
		if got := w.runner.IntendedVoters(); got != want {
			c.t.Fatalf("%s intends %d voters, want %d", w.id(), got, want)
		}
	}
}

func TestIntendedSizeOutlivesDeadVotersAndTheirLeader(t *testing.T) {
	inTestCluster(t, 5, func(t *testing.T, c *testCluster) {
		c.intends(5)
		c.other(0).stop(false)
		c.leader().stop(false)
		c.intends(5)
		if err := c.leader().runner.Keeper().Expect(t.Context(), 2); err == nil {
			t.Error("a size below the number of voters was accepted")
		}
		c.operate("accept three", func(k *membership.Keeper) error { return k.Expect(t.Context(), 3) })
		c.intends(3)
	})
}

func TestIntendedSizeFollowsOperatorsButNotReplacements(t *testing.T) {
	inTestCluster(t, 3, func(t *testing.T, c *testCluster) {
		join := func() *testNode {
			w := c.addNode(testConfig(t), MembersConfig{Joins: true})
			w.start()
			return w
		}
		remove := func(id string) {
			c.operate("remove", func(k *membership.Keeper) error { return k.Remove(t.Context(), membership.NodeID(id)) })
		}
		c.other(0).stop(true)
		replacement := join()
		c.intends(3)

		id := replacement.id()
		replacement.stop(false)
		second := join()
		c.until("the replacement votes", func() bool { return second.runner.AwaitsVote() == nil })
		remove(id)
		c.intends(3)

		fourth, fifth := join(), join()
		c.intends(5)
		remove(fifth.id())
		fifth.stop(true)
		c.intends(4)
		c.operate("demote", func(k *membership.Keeper) error { return k.Demote(t.Context(), membership.NodeID(fourth.id())) })
		remove(fourth.id())
		fourth.stop(true)
		c.intends(3)
	})
}

func TestIntendedSizeSurvivesARestartButNotARecovery(t *testing.T) {
	config := diskConfig(t)
	open := func(clusterID string) *intendedSize {
		n := &Node{raftNode: &raftNode{config: config}}
		n.meta.Store(&identity.Meta{ClusterID: clusterID})
		return openIntendedSize(n)
	}
	config.Folder = t.TempDir()
	open("a").Set(7, 5)
	open("a").Set(6, 3) // a deposed leader
	if got := open("a").Voters(); got != 5 {
		t.Errorf("after a restart: got %d, want 5", got)
	}
	open("b").Set(1, 1)
	if got := open("b").Voters(); got != 1 {
		t.Errorf("after a recovery: got %d, want 1", got)
	}
}

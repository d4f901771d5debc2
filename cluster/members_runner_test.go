package cluster

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/gossip"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// inTestCluster runs a test under synctest, on in-memory nodes that bootstrap a cluster together.
func inTestCluster(t *testing.T, founders int, story func(t *testing.T, c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		for range founders {
			c.addNode(testConfig(t), MembersConfig{Expect: founders, Joins: true})
		}
		for _, w := range c.nodes {
			w.start()
		}
		c.has(c.nodes, nil)
		story(t, c)
		c.stop()
	})
}

func TestThreeNodesFormOneCluster(t *testing.T) {
	inTestCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i, w := range c.nodes {
			propose(t, w.node, repeatable(t, i))
		}
		for _, w := range c.nodes {
			wantSessions(t, w.node, 3)
		}
		c.addressed(c.nodes...)
	})
}

// TestNodesStartOneAfterAnother checks that the cluster bootstraps once the last expected node has started, and that a
// fourth node joins it.
func TestNodesStartOneAfterAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		for i := range 3 {
			w := c.addNode(testConfig(t), MembersConfig{Expect: 3, Joins: true})
			w.start()
			time.Sleep(time.Minute)
			if here := fmt.Sprintf("%d found", i+1); i < 2 && !strings.Contains(w.runner.Outside(), here) {
				t.Errorf("node %d says that it waits for %q, want that %s", i, w.runner.Outside(), here)
			}
		}
		c.has(c.nodes, nil)
		fourth := c.addNode(testConfig(t), MembersConfig{Expect: 3, Joins: true})
		fourth.start()
		c.has(c.nodes, nil)
		fifth := c.addNode(testConfig(t), MembersConfig{Joins: true})
		fifth.start()
		c.has(c.nodes, nil)
		c.stop()
	})
}

// TestJoinerIsPromotedAndReplicaIsNot checks that both nodes join as non-voters, and that only the regular node is
// promoted once it has caught up.
func TestJoinerIsPromotedAndReplicaIsNot(t *testing.T) {
	inTestCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i := range 20 {
			propose(t, c.nodes[0].node, repeatable(t, i))
		}
		founders := append([]*testNode(nil), c.nodes...)
		replica := c.addNode(testConfig(t), MembersConfig{Joins: true, ReadReplica: true})
		replica.start()
		c.has(founders, []*testNode{replica})
		joiner := c.addNode(testConfig(t), MembersConfig{Joins: true})
		joiner.start()
		c.has(founders, []*testNode{replica, joiner})
		if err := joiner.runner.AwaitsVote(); !errors.Is(err, errNotVoterYet) {
			t.Errorf("a node that serves and has no vote yet: got %v, want %v", err, errNotVoterYet)
		}
		c.has(append(founders, joiner), []*testNode{replica})
		for _, w := range c.nodes {
			if err := w.runner.AwaitsVote(); err != nil {
				t.Errorf("%s is what it is to be: got %v", w.id(), err)
			}
		}
		time.Sleep(time.Minute)
		c.has(append(founders, joiner), []*testNode{replica})
		wantSessions(t, replica.node, 20)
		wantSessions(t, joiner.node, 20)
		if err := c.leader().runner.Keeper().Promote(t.Context(), membership.NodeID(replica.id())); !errors.Is(err, membership.ErrUnfit) {
			t.Errorf("a vote for a replica: got %v, want %v", err, membership.ErrUnfit)
		}
	})
}

// TestNodeReplacedOnTheSameAddress checks that a node with an empty disk joins under a new id, and becomes a voter
// before the old member is removed.
func TestNodeReplacedOnTheSameAddress(t *testing.T) {
	inTestCluster(t, 3, func(t *testing.T, c *testCluster) {
		l := c.leader()
		var lost *testNode
		for _, w := range c.nodes {
			if w != l {
				lost = w
			}
		}
		was := lost.id()
		lost.stop(false)
		for i := range 5 {
			propose(t, l.node, repeatable(t, i))
		}
		fresh := c.addNode(testConfig(t), MembersConfig{Expect: 3, Joins: true})
		fresh.address = lost.address
		fresh.start()
		var now []*testNode
		for _, w := range c.nodes {
			if w != lost {
				now = append(now, w)
			}
		}
		c.has(now, nil)
		wantSessions(t, fresh.node, 5)
		c.addressed(now...)
		if fresh.id() == was {
			t.Errorf("the new node has the id of the old one, %s", was)
		}
	})
}

// TestOneNodeBecomesTheFirstOfThree checks that a single node's data is replicated to nodes that join later.
func TestOneNodeBecomesTheFirstOfThree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		first := c.addNode(testConfig(t), MembersConfig{})
		first.start()
		c.has(c.nodes, nil)
		for i := range 5 {
			propose(t, first.node, repeatable(t, i))
		}
		for range 2 {
			c.addNode(testConfig(t), MembersConfig{Joins: true}).start()
		}
		c.has(c.nodes, nil)
		for _, w := range c.nodes {
			wantSessions(t, w.node, 5)
		}
		c.stop()
	})
}

// TestRemovedAndDemotedNodesStaySo checks that an operator's removal or demotion of a live node is not undone.
func TestRemovedAndDemotedNodesStaySo(t *testing.T) {
	inTestCluster(t, 4, func(t *testing.T, c *testCluster) {
		c.operate("a demotion", func(k *membership.Keeper) error {
			return k.Demote(t.Context(), membership.NodeID(c.other(0).id()))
		})
		demoted := c.other(0)
		removed := c.other(1)
		c.operate("a removal", func(k *membership.Keeper) error { return k.Remove(t.Context(), membership.NodeID(removed.id())) })
		time.Sleep(time.Minute)
		if err := removed.node.Barrier(t.Context(), 0); !errors.Is(err, Removed) {
			t.Errorf("a read of a node that was removed: got %v", err)
		}
		if _, err := removed.node.Propose(t.Context(), createSession(t, sessionID(99))); !errors.Is(err, Removed) {
			t.Errorf("a write at a node that was removed: got %v", err)
		}
		var voters []*testNode
		for _, w := range c.nodes {
			if w != demoted && w != removed {
				voters = append(voters, w)
			}
		}
		c.has(voters, []*testNode{demoted})
		if err := demoted.runner.AwaitsVote(); err != nil {
			t.Errorf("a node that is not to vote any more: got %v", err)
		}
		c.operate("a promotion", func(k *membership.Keeper) error { return k.Promote(t.Context(), membership.NodeID(demoted.id())) })
		c.has(append(voters, demoted), nil)
	})
}

// TestNodeThatWasRemovedWhileItWasAway checks that a node learns of its removal when it returns, even from a different
// leader.
func TestNodeThatWasRemovedWhileItWasAway(t *testing.T) {
	inTestCluster(t, 4, func(t *testing.T, c *testCluster) {
		away := c.other(0)
		id := away.id()
		c.network.cutOff(away.address, true)
		c.gossip.leave(id, gossip.Dead)
		c.operate("the removal", func(k *membership.Keeper) error { return k.Remove(t.Context(), membership.NodeID(id)) })
		var left []*testNode
		for _, w := range c.nodes {
			if w != away {
				left = append(left, w)
			}
		}
		c.has(left, nil)
		time.Sleep(10 * time.Second) // status requests spread the removal to the other nodes
		if err := c.leader().node.TransferLeadership(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		c.network.cutOff(away.address, false)
		said, err := away.runner.Metadata(away.node)
		if err != nil {
			t.Fatal(err)
		}
		c.gossip.come(id, said)
		c.until("the node to hear of it", func() bool { return away.runner.running.Load().role() == membership.RoleRemoved })
		time.Sleep(30 * time.Second)
		c.has(left, nil)
	})
}

// TestARemovedNodeKnowsItWithoutTheEntry checks that a node detects its removal without the configuration entry: the
// leader stops replicating to it as soon as that entry commits.
func TestARemovedNodeKnowsItWithoutTheEntry(t *testing.T) {
	inTestCluster(t, 4, func(t *testing.T, c *testCluster) {
		told := c.other(0)
		if err := told.runner.running.Load().setRole(membership.RoleRemoved); err != nil {
			t.Fatal(err)
		}
		c.network.cutOff(told.address, true)
		c.until("the node to know", func() bool { return told.runner.Outside() == removedMessage })
	})
}

// other returns the i-th running node that is not the leader.
func (c *testCluster) other(i int) *testNode {
	l := c.leader()
	for _, w := range c.nodes {
		if w == l || w.node == nil {
			continue
		}
		if i == 0 {
			return w
		}
		i--
	}
	return nil
}

// TestTwoClustersThatMeetRefuseEachOther checks that no data or members pass between two clusters.
func TestTwoClustersThatMeetRefuseEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		ours, theirs := c.gossip, newFakeGossip()
		for i := range 4 {
			c.gossip = ours
			if i >= 2 {
				c.gossip = theirs
			}
			c.addNode(testConfig(t), MembersConfig{Expect: 2, Joins: true}).start()
		}
		c.has(c.nodes[:2], nil)
		c.has(c.nodes[2:], nil)
		for _, w := range c.nodes[2:] {
			ours.come(w.id(), theirs.live[w.id()].Metadata)
			if err := c.nodes[0].node.Adopt(w.node.Identity().ClusterID, 1); !errors.Is(err, ErrOtherCluster) {
				t.Errorf("adopt: got %v, want %v", err, ErrOtherCluster)
			}
		}
		time.Sleep(time.Minute)
		c.has(c.nodes[:2], nil)
		c.has(c.nodes[2:], nil)
		if a, b := c.nodes[0].node.Identity().ClusterID, c.nodes[2].node.Identity().ClusterID; a == b {
			t.Errorf("both are cluster %s", a)
		}
		c.stop()
	})
}

// TestFeatureLevel checks that a new cluster starts at firstFeatureLevel, that only the leader raises the level and
// only if every member supports it, and that an unknown level is never proposed.
func TestFeatureLevel(t *testing.T) {
	inTestCluster(t, 3, func(t *testing.T, c *testCluster) {
		l := c.leader()
		if level := l.node.Machine().Store().System().FeatureLevel; level != fsm.FeatureLevel {
			t.Errorf("a new cluster: level %d, want %d", level, fsm.FeatureLevel)
		}
		if err := l.node.RaiseFeatureLevel(t.Context(), fsm.FeatureLevel+1); err == nil {
			t.Error("a level was raised that nobody knows")
		}
		if err := l.node.RaiseFeatureLevel(t.Context(), 1); err != nil {
			t.Error(err)
		}
		if err := c.other(0).node.RaiseFeatureLevel(t.Context(), 1); !errors.Is(err, NoLeader) {
			t.Errorf("on a follower: got %v, want %v", err, NoLeader)
		}
		if level, err := l.runner.Keeper().Finalize(t.Context()); level != fsm.FeatureLevel || err != nil {
			t.Errorf("finalize: got %d, %v, want %d", level, err, fsm.FeatureLevel)
		}
		old := c.addNode(testConfig(t), MembersConfig{Joins: true, minLevel: fsm.FeatureLevel + 1, maxLevel: fsm.FeatureLevel + 2})
		old.start()
		time.Sleep(time.Minute)
		if !old.node.Identity().Waits() {
			t.Error("a node that cannot work at the level was taken in")
		}
	})
}

// TestNodeTellsWhatOnlyAnOperatorCanChange checks that a node logs the remedy if the cluster that it joined never sends
// an entry.
func TestNodeTellsWhatOnlyAnOperatorCanChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		var says strings.Builder
		config := testConfig(t)
		config.Logger = hclog.New(&hclog.LoggerOptions{Output: &says, Level: hclog.Warn})
		w := c.addNode(config, MembersConfig{Joins: true})
		w.start()
		if err := w.node.Adopt("11111111-2222-4333-8444-555555555555", 7); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * firstEntryTimeout)
		c.stop()
		if !strings.Contains(says.String(), "remove the data directory") {
			t.Errorf("got %q, want what to do", says.String())
		}
	})
}

// A tally counts the log lines that contain text.
type tally struct {
	text  string
	lines atomic.Int64
}

func (c *tally) Write(line []byte) (int, error) {
	if strings.Contains(string(line), c.text) {
		c.lines.Add(1)
	}
	return len(line), nil
}

// TestARemovedMemberIsLeftAlone checks that Raft stops sending heartbeats to a removed member, even if replication to
// it was failing at the time of the removal.
func TestARemovedMemberIsLeftAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	synctest.Test(t, func(t *testing.T) {
		c, failed := newTestCluster(t), &tally{text: "failed to heartbeat"}
		for range 4 {
			config := testConfig(t)
			config.Logger = hclog.New(&hclog.LoggerOptions{Output: failed})
			c.addNode(config, MembersConfig{Expect: 4, Joins: true}).start()
		}
		c.has(c.nodes, nil)
		dead := c.other(0)
		id := dead.id()
		dead.stop(false)
		time.Sleep(10 * time.Second)
		if failed.lines.Load() == 0 {
			t.Error("no heartbeat has failed: the log says that in other words")
		}
		c.operate("the removal", func(k *membership.Keeper) error { return k.Remove(t.Context(), membership.NodeID(id)) })
		time.Sleep(10 * time.Second)
		before := failed.lines.Load()
		time.Sleep(3 * time.Minute)
		if more := failed.lines.Load() - before; more > 0 {
			t.Errorf("%d heartbeats have failed since", more)
		}
		c.stop()
	})
}

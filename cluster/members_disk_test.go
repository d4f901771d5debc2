//go:build !wasip1

package cluster

import (
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
)

// quick returns short intervals for on-disk nodes, which run in real time.
func quick() membership.Settings {
	return membership.Settings{Interval: 100 * time.Millisecond, Stabilization: 200 * time.Millisecond}
}

// threeFolders creates three nodes, each with its own data directory.
func threeFolders(t *testing.T) *testCluster {
	folders := []Config{diskConfig(t), diskConfig(t), diskConfig(t)} // removed after the nodes have stopped
	c := newTestCluster(t)
	for _, config := range folders {
		c.addNode(config, MembersConfig{Expect: 3, Joins: true, Settings: quick()})
	}
	return c
}

// TestAllRestartOnNewAddresses checks that nodes find each other through gossip when there is no leader and every
// address in the configuration is stale.
func TestAllRestartOnNewAddresses(t *testing.T) {
	raftRaces(t)
	c := threeFolders(t)
	for _, w := range c.nodes {
		w.start()
	}
	c.has(c.nodes, nil)
	was := c.nodes[0].node.Identity().ClusterID
	for i := range 5 {
		propose(t, c.nodes[i%3].node, repeatable(t, i))
	}
	for _, w := range c.nodes {
		w.stop(false)
	}
	for i, w := range c.nodes {
		// The second one gets the address that the first one had.
		w.address = []string{"10.0.9.1:50052", addressOf(0), "10.0.9.3:50052"}[i]
		w.start()
	}
	c.has(c.nodes, nil)
	c.addressed(c.nodes...)
	for _, w := range c.nodes {
		wantSessions(t, w.node, 5)
		if now := w.node.Identity().ClusterID; now != was {
			t.Errorf("%s: cluster %s, want %s", w.id(), now, was)
		}
	}
	propose(t, c.nodes[0].node, repeatable(t, 5))
}

// TestRestartedNodeIsFollowedToItsNewAddress checks that a node that restarts on a new address remains a voter.
func TestRestartedNodeIsFollowedToItsNewAddress(t *testing.T) {
	raftRaces(t)
	c := threeFolders(t)
	for _, w := range c.nodes {
		w.start()
	}
	c.has(c.nodes, nil)
	mover := c.other(0)
	mover.stop(true)
	var leader *testNode
	c.until("somebody leads", func() bool { leader = c.leader(); return leader != nil })
	propose(t, leader.node, repeatable(t, 0))
	mover.address = "10.0.9.9:50052"
	mover.start()
	c.has(c.nodes, nil)
	c.addressed(c.nodes...)
	wantSessions(t, mover.node, 1)
}

// TestDemotedNodeStaysSoAfterItsRestart checks that a demotion is persisted.
func TestDemotedNodeStaysSoAfterItsRestart(t *testing.T) {
	c := threeFolders(t)
	for _, w := range c.nodes {
		w.start()
	}
	c.has(c.nodes, nil)
	demoted := c.other(0)
	c.operate("a demotion", func(k *membership.Keeper) error { return k.Demote(t.Context(), membership.NodeID(demoted.id())) })
	demoted.stop(true)
	demoted.start()
	if r := demoted.runner.running.Load().role(); r != membership.RoleReader {
		t.Errorf("role: got %s, want %s", r, membership.RoleReader)
	}
	var voters []*testNode
	for _, w := range c.nodes {
		if w != demoted {
			voters = append(voters, w)
		}
	}
	c.has(voters, []*testNode{demoted})
}

// TestFounderThatDiesWhileItFounds crashes the bootstrapping node after each step. After a restart, the three nodes
// must form one cluster without bootstrapping twice.
func TestFounderThatDiesWhileItFounds(t *testing.T) {
	for _, when := range []string{"before its entry", "between entry and cluster id", "before it tells anybody", "when it has told one"} {
		t.Run(when, func(t *testing.T) {
			c := threeFolders(t)
			for _, w := range c.nodes {
				w.members.Expect = 0 // no automatic bootstrap
				w.start()
				w.runner.Close()
			}
			founder := c.nodes[0]
			for _, w := range c.nodes {
				if w.id() < founder.id() {
					founder = w
				}
			}
			foundIn(t, c, founder, when)
			for _, w := range c.nodes {
				w.stop(false)
			}
			for _, w := range c.nodes {
				w.members.Expect = 3
				w.start()
			}
			c.has(c.nodes, nil)
			propose(t, founder.node, repeatable(t, 0))
		})
	}
}

// foundIn performs the bootstrap steps manually, up to the named crash point.
func foundIn(t *testing.T, c *testCluster, founder *testNode, when string) {
	t.Helper()
	var members []Server
	for _, w := range c.nodes {
		members = append(members, Server{NodeID: w.id(), Address: w.address, Voter: true})
	}
	n := founder.node
	switch when {
	case "before its entry":
		if err := n.raftFSM.saveIndex(keyCurrentTerm, 1); err != nil {
			t.Fatal(err)
		}
	case "between entry and cluster id":
		configuration, err := n.initialConfiguration(members)
		if err == nil {
			err = n.raft.BootstrapCluster(configuration).Error()
		}
		if err != nil {
			t.Fatal(err)
		}
	default:
		if err := n.Found(members); err != nil {
			t.Fatal(err)
		}
		if when == "when it has told one" {
			if err := c.other(0).node.Adopt(n.Identity().ClusterID, n.Identity().Lineage); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// raftRaces skips a test that changes member addresses if the race detector is on.
func raftRaces(t *testing.T) {
	t.Helper()
	if underRace {
		t.Skip("hashicorp/raft v1.7.3 reads the id of a peer without its lock while the address of that peer changes (updateLastAppended): the detector stops at that")
	}
}

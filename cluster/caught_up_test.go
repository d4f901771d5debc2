package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

func (c *trio) allCaughtUp() bool {
	return c.nodes[0].CaughtUp() && c.nodes[1].CaughtUp() && c.nodes[2].CaughtUp()
}

func TestIdleNodesStayCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, mostlyIdle)
		c.until("all nodes to catch up", c.allCaughtUp)
		for range 200 {
			time.Sleep(readyWithin / 150)
			if !c.allCaughtUp() {
				t.Fatal("a node of a healthy cluster is not caught up")
			}
		}
	})
}

func TestANodeIsCaughtUpOnlyWithTheWritesThatItMissed(t *testing.T) {
	for _, fault := range []string{"cut off leader", "cut off follower", "restarted follower"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t, 3, func(_ int, config *Config) { *config = inFolder(t, *config) })
				c.until("all nodes to catch up", c.allCaughtUp)
				_, at := c.leader()
				if fault != "cut off leader" {
					at = c.followers(at)[0]
				}
				c.network.cutOff(addressOf(at), true)
				if fault == "restarted follower" {
					c.crash(at)
					c.nodes[at] = c.open(at)
				} else {
					time.Sleep(c.nodes[at].config.Timing.Heartbeat + time.Millisecond)
				}
				away := c.nodes[at]
				if away.CaughtUp() {
					t.Error("caught up without contact")
				}
				leader, _ := c.leader(at)
				propose(t, leader, repeatable(t, 0))
				missed := leader.Machine().Applied()
				away.reads.observeHeartbeat(away.raft.CurrentTerm()) // as one that waited in a socket during a pause
				if away.CaughtUp() {
					t.Error("caught up by a heartbeat alone")
				}
				c.network.cutOff(addressOf(at), false)
				c.until("the node to catch up", away.CaughtUp)
				if applied := away.Machine().Applied(); applied < missed {
					t.Errorf("caught up at entry %d, want %d", applied, missed)
				}
			})
		})
	}
}

func TestASingleNodeIsCaughtUpOnceItLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, testConfig(t))
		if !n.CaughtUp() {
			t.Error("the leader is not caught up")
		}
		n.leaderReady.set(0) // as while it replays its log
		if n.CaughtUp() {
			t.Error("caught up before it leads")
		}
	})
}

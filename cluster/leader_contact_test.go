package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestANodeThatIsCutOffIsOutOfTouch checks that a partitioned node loses leader contact after ten seconds, much longer
// than an election takes, and regains it when the partition heals.
func TestANodeThatIsCutOffIsOutOfTouch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, mostlyIdle)
		_, at := c.leader()
		c.network.cutOff(addressOf(at), true)
		former := c.nodes[at]
		time.Sleep(leaderContactTimeout - time.Second)
		for i, n := range c.nodes {
			if n.HasLeaderContact().Err() != nil {
				t.Errorf("node %d is out of touch too soon", i+1)
			}
		}
		time.Sleep(5 * time.Second)
		for i, n := range c.nodes {
			if out := n.HasLeaderContact().Err() != nil; out != (n == former) {
				t.Errorf("node %d is out of touch: %v", i+1, out)
			}
		}
		c.network.cutOff(addressOf(at), false)
		c.until("the one that was cut off to be in touch again", func() bool { return former.HasLeaderContact().Err() == nil })
	})
}

// TestAMemberThatANewLeaderHasNeverHeardIsMissed checks that a leader reports the silence of a member that was already
// down at the election.
func TestAMemberThatANewLeaderHasNeverHeardIsMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, mostlyIdle)
		leader, at := c.leader()
		gone := leader.Identity().NodeID
		c.crash(at)
		next, _ := c.leader()
		time.Sleep(time.Minute)
		for _, p := range next.Progress() {
			if missed := p.Silence > 30*time.Second; missed != (p.NodeID == gone) {
				t.Errorf("%s has been silent for %v", p.NodeID, p.Silence)
			}
		}
	})
}

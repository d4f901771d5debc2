package cluster

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
)

func wantFailingChecks(t *testing.T, n *Node, want string) {
	t.Helper()
	var got []string
	for name, err := range n.Health().Checks() {
		if err != nil {
			got = append(got, name)
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%s: got %+v, want the failing checks %q", n.nodeID(), n.Health(), want)
	}
}

func TestAnUnreachableLeaderStepsDownOnlyIfThatHelps(t *testing.T) {
	// Node 0 is the first leader, and 1 and 2 are its followers.
	for name, tt := range map[string]struct {
		blocked   [][2]int
		transfers uint64
		serving   []int
	}{
		"by both followers":                  {[][2]int{{1, 0}, {2, 0}}, 1, []int{1, 2}},
		"by one follower":                    {[][2]int{{1, 0}}, 1, []int{0, 1, 2}},
		"by a follower that reaches no node": {[][2]int{{1, 0}, {1, 2}}, 0, []int{0, 2}},
		"and so are the others":              {[][2]int{{1, 0}, {2, 0}, {1, 2}, {2, 1}}, 0, []int{0}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t, 3, mostlyIdle)
				first, at := c.leader()
				term := first.raft.CurrentTerm()
				index := append([]int{at}, c.followers(at)...)
				for _, link := range tt.blocked {
					c.network.firewall(addressOf(index[link[0]]), addressOf(index[link[1]]))
				}
				time.Sleep(3 * healthTransferInterval)
				if last, _ := c.leader(); last.raft.CurrentTerm() != term+tt.transfers {
					t.Errorf("the term went from %d to %d, want %d transfers", term, last.raft.CurrentTerm(), tt.transfers)
				}
				for i, at := range index {
					if !contains(tt.serving, i) {
						wantFailingChecks(t, c.nodes[at], "read write leader")
						continue
					}
					wantFailingChecks(t, c.nodes[at], "")
					propose(t, c.nodes[at], repeatable(t, i))
				}
			})
		})
	}
}

func TestALeaderThatLacksAJobReportsItAndStepsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, func(i int, config *Config) {
			mostlyIdle(i, config)
			config.OptionalJobs = map[string]string{"archival": "no vault", "backups": "no repository"}
			if i == 2 {
				config.OptionalJobs["archival"] = ""
			}
		})
		if leader, at := c.leader(); at != 0 {
			if err := leader.TransferLeadership(timeout(t), c.nodes[0].nodeID()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(jobsTransferDelay / 2)
		term := c.nodes[0].raft.CurrentTerm()
		const want = "cannot run the job archival, unlike another voter (no vault)"
		if got := c.nodes[0].OwnPeerStatus().Health.Problems[CheckJobs]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		wantFailingChecks(t, c.nodes[1], "jobs")
		wantFailingChecks(t, c.nodes[2], "")
		time.Sleep(2 * jobsTransferDelay)
		if leader, at := c.leader(); at != 2 || leader.raft.CurrentTerm() != term+1 {
			t.Errorf("node %d leads in term %d, want node 2 in term %d", at, leader.raft.CurrentTerm(), term+1)
		}
	})
}

func TestAFollowerReportsASettingThatDiffersFromTheLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, func(i int, config *Config) {
			mostlyIdle(i, config)
			config.SharedSettings = map[string]string{"model": []string{"small", "small", "large"}[i]}
		})
		if leader, at := c.leader(); at != 0 {
			if err := leader.TransferLeadership(timeout(t), c.nodes[0].nodeID()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * jobsTransferDelay)
		want := "its model is large, but that of the leader " + c.nodes[0].nodeID() + " is small (set the same on all nodes)"
		if got := c.nodes[2].OwnPeerStatus().Health.Problems[CheckJobs]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		wantFailingChecks(t, c.nodes[0], "")
		wantFailingChecks(t, c.nodes[1], "")
	})
}

func TestAFollowerBelowItsReserveForwardsWhileItCan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free [3]atomic.Uint64
		c := newTrio(t, 3, func(i int, config *Config) {
			config.Folder = t.TempDir()
			config.DiskReserve = 2 * minForwardingBytes
			free[i].Store(3 * minForwardingBytes)
			config.measureSpace = func(string) (reserve.Space, error) { return reserve.Space{Free: free[i].Load(), Total: 1 << 40}, nil }
		})
		_, at := c.leader()
		low := c.followers(at)[0]
		setFree := func(bytes uint64, nodes ...int) {
			for _, i := range nodes {
				free[i].Store(bytes)
				time.Sleep(2 * voterPollInterval)
			}
		}
		wantRefusal := func(what string) {
			_, err := c.nodes[low].Propose(timeout(t), repeatable(t, 1))
			wantNoRoom(t, what, err)
			wantFailingChecks(t, c.nodes[low], "write")
		}
		setFree(minForwardingBytes, low)
		propose(t, c.nodes[low], repeatable(t, 0))
		wantFailingChecks(t, c.nodes[low], "")
		setFree(minForwardingBytes-1, low)
		wantRefusal("with almost no space")
		setFree(minForwardingBytes, append(c.followers(at), at)...)
		wantRefusal("with a full leader")
		wantSessions(t, c.nodes[low], 1)
	})
}

func TestServiceChecksRunWithoutAProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTrio(t, 1, nil).nodes[0]
		var runs atomic.Int64
		n.SetServiceChecks(func() (read, indexes error) {
			runs.Add(1)
			return nil, errClosed
		})
		time.Sleep(4 * healthInterval)
		if runs.Load() < 3 {
			t.Errorf("the checks ran %d times in four intervals", runs.Load())
		}
		wantFailingChecks(t, n, "indexes")
	})
}

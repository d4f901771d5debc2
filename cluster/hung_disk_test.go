package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// A delayedDisk delays a node's appends, its writes of the term and its test syncs. It does not delay the store.
type delayedDisk struct {
	raft.LogStore
	raft.StableStore
	// syncTime is the duration of one sync. testSyncs counts the test syncs that have begun.
	syncTime, testSyncs atomic.Int64
	// hung blocks syncs until it is closed.
	hung atomic.Pointer[chan struct{}]
	// confirmsNothing makes the node answer a test sync at once and without success, as a release without test syncs does.
	confirmsNothing atomic.Bool
}

func (d *delayedDisk) sync() {
	if hung := d.hung.Load(); hung != nil {
		<-*hung
	}
	time.Sleep(time.Duration(d.syncTime.Load()))
}

// StoreLogs syncs twice, as bbolt does.
func (d *delayedDisk) StoreLogs(logs []*raft.Log) error {
	d.sync()
	d.sync()
	return d.LogStore.StoreLogs(logs)
}

func (d *delayedDisk) SetUint64(key []byte, value uint64) error {
	d.sync()
	d.sync()
	return d.StableStore.SetUint64(key, value)
}

func (d *delayedDisk) testSync() error {
	d.testSyncs.Add(1)
	if d.confirmsNothing.Load() {
		return errors.ErrUnsupported
	}
	d.sync()
	return nil
}

// hang blocks the disk until resume is called or the test ends.
func (d *delayedDisk) hang(t *testing.T) (resume func()) {
	hung := make(chan struct{})
	d.hung.Store(&hung)
	resume = sync.OnceFunc(func() { close(hung) })
	t.Cleanup(resume)
	return resume
}

// newDelayedCluster starts a cluster whose last nonVoters followers do not vote. It returns the nodes and their disks,
// the leader first.
func newDelayedCluster(t *testing.T, size, nonVoters int) (c *trio, nodes []*Node, disks []*delayedDisk) {
	all := make([]delayedDisk, size)
	c = newTrio(t, size, func(i int, config *Config) {
		mostlyIdle(i, config)
		config.testSync = all[i].testSync
		config.wrapLogs = func(inner raft.LogStore) raft.LogStore {
			all[i].LogStore = inner
			return &all[i]
		}
		config.wrapStable = func(inner raft.StableStore) raft.StableStore {
			all[i].StableStore = inner
			return &all[i]
		}
	})
	_, at := c.leader()
	for _, i := range append([]int{at}, c.followers(at)...) {
		nodes = append(nodes, c.nodes[i])
		disks = append(disks, &all[i])
	}
	for _, n := range nodes[size-nonVoters:] {
		c.changeMembers(func(leader *Node) (uint64, error) { return leader.DemoteVoter(timeout(t), n.nodeID(), 0) })
	}
	c.agree()
	return c, nodes, disks
}

// proposeInBackground returns a channel with the outcome of a write.
func proposeInBackground(t *testing.T, n *Node, i int) <-chan error {
	outcome := make(chan error, 1)
	ctx, command := timeout(t), repeatable(t, i)
	go func() {
		_, err := n.Propose(ctx, command)
		outcome <- err
	}()
	return outcome
}

// wantNobodyAside checks for a while that every node is ready, and that the first one leads.
func wantNobodyAside(t *testing.T, nodes []*Node, duration time.Duration) {
	t.Helper()
	term := nodes[0].raft.CurrentTerm()
	for start := time.Now(); time.Since(start) < duration; time.Sleep(50 * time.Millisecond) {
		for i, n := range nodes {
			if err := n.Ready(); err != nil || n.raft.CurrentTerm() != term || !nodes[0].isLeaderIn(term) {
				t.Fatalf("after %v, node %d is in term %d of %d, and its readiness is: %v", time.Since(start), i, n.raft.CurrentTerm(), term, err)
			}
		}
	}
}

func TestALeaderWhoseDiskHangsStepsAside(t *testing.T) {
	for name, tt := range map[string]struct{ size, hungFollowers int }{
		"three voters":                    {3, 0},
		"five voters, and one more hangs": {5, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, nodes, disks := newDelayedCluster(t, tt.size, 0)
				var resumes []func()
				for _, d := range disks[:1+tt.hungFollowers] {
					resumes = append(resumes, d.hang(t))
				}
				began := time.Now()
				own := proposeInBackground(t, nodes[0], 0)
				synctest.Wait() // it is now in the append that hangs
				forwarded := proposeInBackground(t, nodes[tt.size-1], 1)
				wantNobodyAside(t, nodes, raftlog.SlowAfter-100*time.Millisecond)

				wantError(t, "a write that waits on the leader", <-own, DiskHung, false)
				wantError(t, "the leader's readiness", nodes[0].Ready(), DiskHung, true)
				if took := time.Since(began); took > raftlog.SlowAfter+100*time.Millisecond {
					t.Errorf("the leader stepped aside after %v", took)
				}
				if err := <-forwarded; err != nil || time.Since(began) > raftlog.SlowAfter+4*time.Second {
					t.Errorf("a write through a follower returned %v after %v", err, time.Since(began))
				}

				for _, resume := range resumes {
					resume()
				}
				c.until("the former leader to serve", func() bool { return nodes[0].Fenced() == nil })
				propose(t, nodes[0], repeatable(t, 0))
				c.agree()
				wantSessions(t, nodes[0], 2)
			})
		})
	}
}

func TestALeaderStaysIfNoOtherCouldBeElected(t *testing.T) {
	for name, tt := range map[string]struct {
		size, nonVoters int
		// change affects the disk of one follower.
		change func(*testing.T, *delayedDisk)
	}{
		"one voter":                   {size: 1},
		"two voters":                  {size: 2},
		"one voter, two non-voters":   {size: 3, nonVoters: 2},
		"two voters, one non-voter":   {size: 3, nonVoters: 1},
		"a follower is slow":          {size: 3, change: func(_ *testing.T, d *delayedDisk) { d.syncTime.Store(int64(1100 * time.Millisecond)) }},
		"a follower hangs":            {size: 3, change: func(t *testing.T, d *delayedDisk) { d.hang(t) }},
		"a follower has no test sync": {size: 3, change: func(_ *testing.T, d *delayedDisk) { d.confirmsNothing.Store(true) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, nodes, disks := newDelayedCluster(t, tt.size, tt.nonVoters)
				if tt.change != nil {
					tt.change(t, disks[1])
				}
				resume := disks[0].hang(t)
				outcome := proposeInBackground(t, nodes[0], 0)
				wantNobodyAside(t, nodes, raftlog.HungAfter-time.Second)
				resume()
				if err := <-outcome; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestALeaderAsksAgainAndBlocksOneTestSyncAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes, disks := newDelayedCluster(t, 3, 0)
		disks[0].hang(t)
		resumeFollower := disks[1].hang(t)
		outcome := proposeInBackground(t, nodes[0], 0)
		wantNobodyAside(t, nodes, 2*raftlog.SlowAfter)
		if asked, blocked := disks[2].testSyncs.Load(), disks[1].testSyncs.Load(); asked < 2 || blocked != 1 {
			t.Errorf("%d polls have blocked %d test syncs, want several and 1", asked, blocked)
		}
		resumeFollower()
		wantError(t, "a write that waits on the leader", <-outcome, DiskHung, false)
	})
}

func TestAFollowerWhoseDiskHangsStepsAsideEachTime(t *testing.T) {
	for name, nonVoters := range map[string]int{"voter": 0, "non-voter": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, nodes, disks := newDelayedCluster(t, 3, nonVoters)
				follower := nodes[2]
				for i := range 2 {
					disks[0].confirmsNothing.Store(i == 1) // the leader's release does not matter
					resume := disks[2].hang(t)
					began := time.Now()
					wantError(t, "a write that waits on the follower", <-proposeInBackground(t, follower, i), DiskHung, false)
					if took := time.Since(began); took < raftlog.SlowAfter || took > raftlog.SlowAfter+time.Second {
						t.Errorf("the follower stepped aside after %v", took)
					}
					wantError(t, "the follower's readiness", follower.Ready(), DiskHung, true)
					wantNobodyAside(t, nodes[:2], time.Second)
					resume()
					c.until("the follower to serve", func() bool { return follower.Fenced() == nil })
					wantSessions(t, follower, i+1)
				}
			})
		})
	}
}

func TestAFollowerStaysWhileTheLeaderNeedsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes, disks := newDelayedCluster(t, 2, 0)
		resume := disks[1].hang(t)
		outcome := proposeInBackground(t, nodes[1], 0)
		wantNobodyAside(t, nodes, raftlog.SlowAfter+3*time.Second)
		resume()
		if err := <-outcome; err != nil {
			t.Error(err)
		}
	})
}

// The disks differ a little, so the leader commits each entry while the slower follower's write is reported as slow.
func TestNobodyStepsAsideIfEveryDiskIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes, disks := newDelayedCluster(t, 3, 0)
		for i, d := range disks {
			d.syncTime.Store(int64(3*time.Second + time.Duration(i)*100*time.Millisecond))
		}
		var outcomes []<-chan error
		for i := range 20 {
			outcomes = append(outcomes, proposeInBackground(t, nodes[i%3], i))
			wantNobodyAside(t, nodes, 2*time.Second)
		}
		for _, outcome := range outcomes {
			if err := <-outcome; err != nil {
				t.Error(err)
			}
		}
		for _, d := range disks {
			d.syncTime.Store(0)
		}
	})
}

func TestATestSyncLeavesNoFileAndReportsAFailure(t *testing.T) {
	config := diskConfig(t)
	server := &peerServer{node: start(t, config)}
	synced := func(ctx context.Context, asked bool) bool {
		reply, err := server.Status(ctx, &peerpb.StatusRequest{TestSync: asked})
		if err != nil {
			t.Fatal(err)
		}
		return reply.Synced
	}
	if synced(t.Context(), false) || !synced(t.Context(), true) {
		t.Error("the reply must confirm a test sync only on request")
	}
	if err := os.Mkdir(filepath.Join(config.Folder, "sync-test"), 0o700); err != nil {
		t.Fatalf("the test file remains: %v", err)
	}
	if synced(t.Context(), true) {
		t.Error("the reply confirms a test sync that could not write")
	}
}

package cluster

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

const mib = 1 << 20

// fakeDisk is a 1 GiB disk whose free space the test sets. Appends fail while no space is free, except as pages allows.
type fakeDisk struct {
	raft.LogStore
	free atomic.Uint64
	// pages, if positive, lets appends succeed after that many failures, as if the log file had free pages.
	pages atomic.Int64
	// failed counts the appends that ran out of space, and first those of them that began a term.
	failed, first atomic.Int64
}

func (d *fakeDisk) measure(string) (reserve.Space, error) {
	return reserve.Space{Free: d.free.Load(), Total: 1 << 30}, nil
}

func (d *fakeDisk) under(logs raft.LogStore) raft.LogStore {
	d.LogStore = logs
	return d
}

func (d *fakeDisk) StoreLogs(logs []*raft.Log) error {
	if pages := d.pages.Load(); d.free.Load() > 0 || (pages > 0 && d.failed.Load() >= pages) {
		return d.LogStore.StoreLogs(logs)
	}
	if logs[0].Type == raft.LogNoop {
		d.first.Add(1)
	}
	d.failed.Add(1)
	return errors.Join(raftlog.ErrFull, syscall.ENOSPC)
}

func (d *fakeDisk) StoreLog(log *raft.Log) error { return d.StoreLogs([]*raft.Log{log}) }

// fullConfig configures an in-memory node on a fake disk with a reserve of 100 MiB.
func fullConfig(t *testing.T, free uint64) (Config, *fakeDisk) {
	d := &fakeDisk{}
	d.free.Store(free)
	c := testConfig(t)
	c.Folder, c.DiskReserve, c.measureSpace, c.wrapLogs = t.TempDir(), 100*mib, d.measure, d.under
	c.Timing, c.TickInterval = LAN(), time.Second
	return c, d
}

func wantNoRoom(t *testing.T, what string, err error) {
	t.Helper()
	wantError(t, what, err, NoRoom, true)
	var full *reserve.FullError
	if !errors.As(err, &full) || !strings.Contains(err.Error(), full.State.Folder) {
		t.Errorf("%s: %v does not name the folder", what, err)
	}
}

func TestBelowTheReserveWritesAreRefusedAndReadsGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := fullConfig(t, 500*mib)
		var told []bool
		c.Events.Disk = func(s reserve.State) { told = append(told, s.Refusing) }
		n := start(t, c)
		fill(t, n, 0, 10)
		leader := n.raft.CurrentTerm()
		for _, step := range []struct {
			free    uint64
			refused bool
		}{{99 * mib, true}, {149 * mib, true}, {150 * mib, false}, {60 * mib, true}, {400 * mib, false}} {
			d.free.Store(step.free)
			time.Sleep(2 * reserve.Interval)
			if !step.refused {
				if err := n.Limit(); err != nil {
					t.Errorf("%d MiB free: limit %v", step.free/mib, err)
				}
				propose(t, n, createSession(t, sessionID(int(step.free/mib))))
				continue
			}
			_, err := n.Propose(timeout(t), createSession(t, sessionID(999)))
			wantNoRoom(t, "propose", err)
			wantNoRoom(t, "limit", n.Limit())
			if err := n.Ready(); err != nil {
				t.Errorf("%d MiB free: not ready: %v", step.free/mib, err)
			}
			if s := status(t, n); !s.Disk.Refusing || s.Disk.Free != step.free {
				t.Errorf("status: got %+v", s.Disk)
			}
			wantSessions(t, n, 10)
		}
		if n.raft.CurrentTerm() != leader {
			t.Error("leadership was lost")
		}
		if len(told) != 4 {
			t.Errorf("told: got %v, want every change", told)
		}
		if has(t, n, sessionID(999)) {
			t.Error("a refused command was applied")
		}
		stop(t, n)
	})
}

// TestLogWithoutRoom checks that an append on a full disk fails atomically and definitely. The node serves reads
// without a leader, does not campaign repeatedly, and resumes once space is free.
func TestLogWithoutRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := fullConfig(t, 200*mib)
		c.DiskReserve = reserve.None
		n := start(t, c)
		fill(t, n, 0, 10)
		d.free.Store(0)
		_, err := n.Propose(timeout(t), createSession(t, sessionID(999)))
		wantError(t, "the entry that found no room", err, NoRoom, true)
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("got %v, want what the disk said", err)
		}
		time.Sleep(5 * time.Second)
		term := n.raft.CurrentTerm()
		time.Sleep(time.Minute)
		if now := n.raft.CurrentTerm(); now != term {
			t.Errorf("terms in a minute: %d to %d, want one", term, now)
		}
		_, err = n.Propose(timeout(t), createSession(t, sessionID(998)))
		wantNoRoom(t, "the next command", err)
		wantSessions(t, n, 10)
		if err := n.Ready(); err != nil {
			t.Errorf("ready to read: %v", err)
		}
		if failed, first := d.failed.Load(), d.first.Load(); failed != first+1 || first < 50 || first > 70 {
			t.Errorf("appends that found no room in a minute: %d, of them first entries %d; want one each second", failed, first)
		}
		d.free.Store(200 * mib)
		time.Sleep(20 * time.Second)
		fill(t, n, 10, 20)
		wantSessions(t, n, 20)
		if has(t, n, sessionID(999)) || has(t, n, sessionID(998)) {
			t.Error("a command that was surely not proposed was applied")
		}
		stop(t, n)
	})
}

// TestNoMemberChangesWithoutRoom checks that a full disk refuses configuration changes. Raft would use a configuration
// that is not in its log, and the node would have to exit.
func TestNoMemberChangesWithoutRoom(t *testing.T) {
	c, d := fullConfig(t, 200*mib)
	n := start(t, c)
	fill(t, n, 0, 1)
	members, err := n.Configuration()
	if err != nil {
		t.Fatal(err)
	}
	d.free.Store(0)
	_, err = n.AddNonvoter(timeout(t), "n2", "10.0.0.2:50052", members.Index)
	wantNoRoom(t, "a new member", err)
	wantSessions(t, n, 1)
}

// TestFullNodeReadsAgainAfterARestart checks that a node that restarts on a full disk serves reads: the first entries
// of its term fit in the log file's free pages.
func TestFullNodeReadsAgainAfterARestart(t *testing.T) {
	for name, free := range map[string]uint64{"below the reserve": 50 * mib, "nothing free": 0} {
		t.Run(name, func(t *testing.T) {
			c, d := stoppedFull(t)
			d.free.Store(free)
			d.pages.Store(2)
			n := start(t, c)
			wantSessions(t, n, 20)
			if err := n.Ready(); err != nil || n.health.space.IsMet() != (free == 0) {
				t.Errorf("ready: %v; met no room %t", err, n.health.space.IsMet())
			}
			_, err := n.Propose(timeout(t), createSession(t, sessionID(999)))
			wantNoRoom(t, "propose", err)
			wantNoRoom(t, "limit", n.Limit())
		})
	}
}

// stoppedFull returns the configuration of a node that crashed with an unflushed store, and its fake disk.
func stoppedFull(t *testing.T) (Config, *fakeDisk) {
	t.Helper()
	c := diskConfig(t)
	n := start(t, c)
	fill(t, n, 0, 20)
	c = crashed(t, c)
	d := &fakeDisk{}
	c.DiskReserve, c.measureSpace, c.wrapLogs = 100*mib, d.measure, d.under
	return c, d
}

// TestNodeThatCannotStartWithoutRoomSaysSo checks that a node that cannot append reports the full disk to callers,
// campaigns only once, resumes when some space is free (even below the reserve), and closes cleanly.
func TestNodeThatCannotStartWithoutRoomSaysSo(t *testing.T) {
	c, d := stoppedFull(t)
	began := time.Now()
	n, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	defer stop(t, n)
	full := &reserve.FullError{}
	for ctx := timeout(t); !errors.As(n.Ready(), &full) && ctx.Err() == nil; {
		runtime.Gosched()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*reserve.Interval)
	defer cancel()
	err = n.WaitReady(ctx)
	wantError(t, "wait", err, Interrupted, true)
	if !errors.As(err, &full) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("wait: %v does not say that the disk is full", err)
	}
	err = n.Ready()
	wantError(t, "ready", err, NoLeader, true)
	if !errors.As(err, &full) || !strings.Contains(err.Error(), c.Folder) {
		t.Errorf("ready: %v does not say that the disk is full", err)
	}
	// StoreLogs increments first before failed, so load them in the opposite order.
	failed, first := d.failed.Load(), d.first.Load()
	if seconds := time.Since(began) / reserve.Interval; failed > first || first > int64(seconds)+3 {
		t.Errorf("appends that found no room in %d seconds: %d, of them first entries %d; want one each second", seconds, failed, first)
	}
	d.free.Store(1)
	wantSessions(t, n, 20)
	_, err = n.Propose(timeout(t), createSession(t, sessionID(999)))
	wantNoRoom(t, "propose", err)
}

// TestNodeThatCannotStartWithoutRoomCloses checks that Close returns while the node is waiting for disk space.
func TestNodeThatCannotStartWithoutRoomCloses(t *testing.T) {
	c, d := stoppedFull(t)
	n, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	for ctx := timeout(t); d.first.Load() == 0 && ctx.Err() == nil; {
		runtime.Gosched()
	}
	stop(t, n)
}

func TestNodeWithoutRoomCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := fullConfig(t, 200*mib)
		n := start(t, c)
		d.free.Store(0)
		_, err := n.commitDirect(nil)
		if !errors.Is(err, raftlog.ErrFull) {
			t.Fatalf("got %v", err)
		}
		time.Sleep(5 * time.Second)
		stop(t, n)
	})
}

// TestWhatWaitsIsRefusedWhenTheDiskIsFull checks that queued commands are rejected when the disk fills. They would
// otherwise wait for a leader that cannot be elected.
func TestWhatWaitsIsRefusedWhenTheDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := proposing(t, time.Now)
		n.logger = hclog.NewNullLogger()
		waits := ask(context.Background(), n, []byte("x"))
		n.onSpaceChanged(reserve.State{Folder: "f", Refusing: true})
		wantNoRoom(t, "waiting command", <-waits)
	})
}

// TestGCMayUseHalfOfTheReserve checks that garbage collection runs below the reserve, because it eventually frees
// space.
func TestGCMayUseHalfOfTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := fullConfig(t, 500*mib)
		c.Retention = fsm.Retention{Count: 5}
		c.TickInterval = time.Hour
		n := start(t, c)
		fill(t, n, 0, 50)
		d.free.Store(60 * mib)
		time.Sleep(2 * reserve.Interval)
		if due, err := n.maintenance.proposeGC(t.Context()); !due || err != nil {
			t.Errorf("with more than half of the reserve free: due %t, %v", due, err)
		}
		if rows := n.Machine().Store().System().EventRows; rows >= 50 {
			t.Errorf("%d events are left", rows)
		}
		d.free.Store(40 * mib)
		time.Sleep(2 * reserve.Interval)
		if n.health.space.RefusalOfGC() == nil {
			t.Error("chores go on below half of the reserve")
		}
		stop(t, n)
	})
}

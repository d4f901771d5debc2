package cluster

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// compactedTrio returns three encrypted nodes on disk with 20 sessions, which their logs no longer have. No read is cached.
func compactedTrio(t *testing.T) *trio {
	c := newTrio(t, 3, func(i int, config *Config) {
		*config = withKeys(t, inFolder(t, *config), keyA)
		config.Store.CacheBytes = 1
		small(i, config)
	})
	c.createSessions(0, 0, 20)
	c.compactLogs()
	return c
}

// createSessions creates sessions through one node.
func (c *trio) createSessions(node, from, to int) {
	c.t.Helper()
	for i := from; i < to; i++ {
		propose(c.t, c.nodes[node], repeatable(c.t, i))
	}
}

// compactLogs leaves one entry in each log, and no compaction of the store pending.
func (c *trio) compactLogs() {
	c.t.Helper()
	c.agree()
	for _, n := range c.nodes {
		if n == nil {
			continue
		}
		first, err := n.logs.FirstIndex()
		err = errors.Join(err, n.maintenance.truncateBefore(first, n.machine.Applied()), n.machine.Store().CompactAll(timeout(c.t)))
		if err := errors.Join(err, n.maintenance.awaitFileDeletion(timeout(c.t))); err != nil {
			c.t.Fatal(err)
		}
	}
}

// corruptTables flips a bit in the first block of each table from the given one on.
func corruptTables(t *testing.T, c Config, from int) {
	t.Helper()
	for _, path := range tables(t, c.Folder)[from:] {
		content, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		f, openErr := os.OpenFile(path, os.O_WRONLY, 0)
		if err := errors.Join(err, openErr); err != nil {
			t.Fatal(err)
		}
		_, err = f.WriteAt([]byte{content[40] ^ 1}, 40)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// wantRefilled waits for a node's refill, and checks that it is a working member without leftovers.
func (c *trio) wantRefilled(i, sessions int) {
	c.t.Helper()
	n := c.nodes[i]
	c.until("the refill", func() bool { return n.Integrity().Refills > 0 })
	c.createSessions(i, sessions, sessions+1)
	c.agree()
	wantSessions(c.t, n, sessions+1)
	dir := identity.Folder(c.configs[i].Folder)
	c.until("the corrupt store to be deleted", func() bool {
		names, err := filepath.Glob(filepath.Join(dir.Store(), "*-*"))
		return err == nil && len(names) == 1
	})
	marker, err := dir.Damage()
	if err := errors.Join(err, verifyStore(n.machine.Store()), n.repair.scrub(timeout(c.t))); err != nil || marker != "" {
		c.t.Errorf("after the refill: %v, marker %q", err, marker)
	}
	if got := n.Integrity(); got.Corrupt || got.Refills != 1 || got.ScrubbedBytes == 0 || got.ScrubbedAt == 0 {
		c.t.Errorf("got %+v, want one refill and a clean scrub", got)
	}
}

func TestCorruptLeaderIsRefilled(t *testing.T) {
	for name, find := range map[string]func(*Node) error{
		"read":       func(n *Node) error { return verifyStore(n.machine.Store()) },
		"scrub":      func(n *Node) error { return n.repair.scrub(timeout(t)) },
		"compaction": func(n *Node) error { return n.machine.Store().CompactAll(timeout(t)) },
		"backup": func(n *Node) error {
			snap := n.machine.Store().Snapshot()
			defer snap.Close()
			_, err := backup.Full(io.Discard, snap, backup.About{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := compactedTrio(t)
			leader, at := c.leader()
			c.createSessions(at, 20, 21)
			old := leader.machine.Store().Snapshot()
			corruptTables(t, c.configs[at], 1)
			if err := find(leader); err == nil {
				t.Error("the corruption was not found")
			}
			c.createSessions(c.followers(at)[0], 21, 30)
			c.until("the refill", func() bool { return leader.Integrity().Refills > 0 })
			if _, err := old.Digest(); err == nil {
				t.Error("a reader of the replaced store found no corruption")
			}
			old.Close()
			c.wantRefilled(at, 30)
		})
	}
}

func TestTablesThatAreTruncatedOrOverwrittenAreRefilled(t *testing.T) {
	for name, corrupt := range map[string]func(path string) error{
		"truncated": func(path string) error { return os.Truncate(path, 50) },
		"zeroed":    func(path string) error { return os.WriteFile(path, make([]byte, 1<<16), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			c := compactedTrio(t)
			for _, path := range tables(t, c.configs[0].Folder) {
				if err := corrupt(path); err != nil {
					t.Fatal(err)
				}
			}
			c.nodes[0].machine.Store().DurableApplied()
			c.wantRefilled(0, 20)
		})
	}
}

func TestCorruptionInApplySkipsNoEntry(t *testing.T) {
	c := compactedTrio(t)
	_, at := c.leader()
	i := c.followers(at)[0]
	c.crash(i)
	ready(t, c.open(i)) // with an empty write cache
	corruptTables(t, c.configs[i], 1)
	c.createSessions(at, 20, 30)
	c.wantRefilled(i, 30)
}

func TestSnapshotDoesNotSpreadCorruption(t *testing.T) {
	c := compactedTrio(t)
	_, at := c.leader()
	lagging := c.followers(at)[0]
	c.crash(lagging)
	c.createSessions(at, 20, 30)
	c.compactLogs()
	_, at = c.leader()
	corruptTables(t, c.configs[at], 1)
	n := c.open(lagging)
	ready(t, n)
	if err := verifyStore(n.machine.Store()); err != nil || n.Integrity().Refills > 0 {
		t.Errorf("the follower got a corrupt copy: %v, %+v", err, n.Integrity())
	}
	_ = c.nodes[at].repair.scrub(timeout(t)) // on a busy machine, another node may have become the sender
	c.wantRefilled(at, 30)
}

func TestLateReportsOfAReplacedStoreStartNoSecondRefill(t *testing.T) {
	c := compactedTrio(t)
	_, at := c.leader()
	i := c.followers(at)[0]
	n := c.nodes[i]
	epoch := n.machine.Store().Epoch()
	c.until("the refill", func() bool {
		refilled := n.Integrity().Refills > 0
		n.repair.onVerifyError(epoch, store.ErrDamaged)
		return refilled
	})
	c.wantRefilled(i, 20)
}

func TestAFailedReadThatIsReportedAfterTheRefillStartsNoOther(t *testing.T) {
	var reported atomic.Pointer[error]
	c := newTrio(t, 3, func(i int, config *Config) {
		*config = withKeys(t, inFolder(t, *config), keyA)
		config.Store.CacheBytes = 1
		config.Store.OnError = func(err error) { reported.CompareAndSwap(nil, &err) }
		small(i, config)
	})
	c.createSessions(0, 0, 20)
	c.compactLogs()
	_, at := c.leader()
	i := c.followers(at)[0]
	n := c.nodes[i]
	corruptTables(t, c.configs[i], 1)
	if err := verifyStore(n.machine.Store()); err == nil {
		t.Fatal("the corruption was not found")
	}
	c.until("the refill", func() bool { return n.Integrity().Refills > 0 })
	n.repair.onStoreError(*reported.Load())
	c.wantRefilled(i, 20)
}

// With the third node down, every write needs the log and the vote of the corrupt one.
func TestCorruptLeaderStepsDownAndKeepsTheQuorum(t *testing.T) {
	c := compactedTrio(t)
	leader, at := c.leader()
	c.crash(c.followers(at)[1])
	intact := c.followers(at)[0]
	c.nodes[intact].repair.sending.Store(true) // delays the refill
	corruptTables(t, c.configs[at], 1)
	if err := verifyStore(leader.machine.Store()); err == nil {
		t.Fatal("the corruption was not found")
	}
	c.leader(at)
	c.createSessions(intact, 20, 30)
	wantError(t, "read", leader.Barrier(timeout(t), 0), Quarantined, true)
	if err := leader.Snapshot(); err == nil {
		t.Error("the node compacted entries that it has not applied")
	}
	if done, err := leader.Purge(0); done || err == nil {
		t.Errorf("purge: got %v, %v, want a refusal", done, err)
	}
	// The copy is older than the log, so the node applies the rest itself.
	checkpoint, err := c.nodes[intact].machine.Store().OpenCheckpoint()
	if err != nil {
		t.Fatal(err)
	}
	staged, err := leader.machine.Store().Stage(checkpoint)
	if err := errors.Join(err, checkpoint.Close()); err != nil {
		t.Fatal(err)
	}
	c.createSessions(intact, 30, 40)
	if err := leader.raftFSM.installCopy(staged); err != nil {
		t.Fatal(err)
	}
	if done, err := leader.raftFSM.catchUp(); !done || err != nil {
		t.Fatalf("catch up: got %v, %v", done, err)
	}
	c.wantRefilled(at, 40)
}

// markCorrupt records a finding of the scrub without starting the refill.
func markCorrupt(n *Node) {
	corruption := store.ErrDamaged
	n.repair.latent.Store(&corruption)
}

func TestMemberServesUntilItHasACopy(t *testing.T) {
	c := compactedTrio(t)
	n := c.nodes[0]
	for _, peer := range c.nodes {
		peer.repair.sending.Store(true) // refuses to send a copy
	}
	serving := n.Serving()
	markCorrupt(n)
	if err := n.repair.refill(timeout(t)); err == nil || n.Health().Store == nil {
		t.Errorf("without a copy: got %v and %+v, want a failed refill and a failed check", err, n.Health())
	}

	n.raftFSM.copying.Store(true)
	checkpoint, err := c.nodes[1].machine.Store().OpenCheckpoint()
	if err != nil {
		t.Fatal(err)
	}
	staged, err := n.machine.Store().Stage(checkpoint)
	if err := errors.Join(err, checkpoint.Close()); err != nil {
		t.Fatal(err)
	}
	c.createSessions(0, 20, 30)
	if err := n.Snapshot(); err == nil {
		t.Error("the node compacted entries that the copy lacks")
	}
	if done, _ := n.Purge(0); done {
		t.Error("a purge finished beside a staged copy")
	}
	if serving.Err() != nil {
		t.Error("the node stopped serving before the swap")
	}
	if err := n.repair.swapStore(timeout(t), staged); err != nil {
		t.Fatal(err)
	}
	n.raftFSM.copying.Store(false)
	c.wantRefilled(0, 30)
	if err := n.Health().Store; err != nil {
		t.Errorf("after the refill: %v", err)
	}
}

func TestLeadershipAvoidsSuspendedVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, small)
		leader, at := c.leader()
		c.agree()
		first, second := c.nodes[c.followers(at)[0]], c.nodes[c.followers(at)[1]]
		first.repair.suspendStore(store.ErrDamaged)
		term := leader.raft.CurrentTerm()
		if err := leader.TransferLeadership(timeout(t), ""); err != nil {
			t.Fatal(err)
		}
		if next, _ := c.leader(at); next != second {
			t.Fatalf("the leader is %s, want %s", next.nodeID(), second.nodeID())
		}
		if err := second.TransferLeadership(timeout(t), first.nodeID()); !errors.Is(err, errTargetQuarantined) {
			t.Errorf("transfer to the suspended voter: got %v, want a refusal", err)
		}
		c.crash(at)
		second.repair.suspendStore(store.ErrDamaged)
		time.Sleep(10 * time.Second)
		if got := second.raft.CurrentTerm() - term; got != 1 {
			t.Errorf("got %d elections, want 1", got)
		}
	})
}

func TestSuspendedVoterHelpsAnotherToTakeOver(t *testing.T) {
	for i := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := newTrio(t, 3, small)
			leader, at := c.leader()
			c.agree()
			c.nodes[c.followers(at)[i]].repair.suspendStore(store.ErrDamaged)
			term := leader.raft.CurrentTerm()
			c.crash(at)
			if next, _ := c.leader(at); next.raft.CurrentTerm() != term+1 {
				t.Errorf("got %d elections, want 1", next.raft.CurrentTerm()-term)
			}
		})
	}
}

func TestStoreThatIsCorruptAtStartIsRefilled(t *testing.T) {
	c := compactedTrio(t)
	dir := identity.Folder(c.configs[0].Folder)
	corruptCurrent := func() { flip(t, filepath.Join(dir.Store(), "CURRENT"), 40) }
	sessions := 20
	for _, corrupt := range []func(){
		corruptCurrent,
		func() { corruptTables(t, c.configs[0], 0) },
		func() {
			for _, path := range tables(t, string(dir)) {
				if err := os.Truncate(path, 50); err != nil {
					t.Fatal(err)
				}
			}
		},
		func() {
			if err := os.RemoveAll(dir.Store()); err != nil {
				t.Fatal(err)
			}
		},
		func() { // the node also needs a snapshot from the leader
			corruptCurrent()
			c.createSessions(1, sessions, sessions+5)
			sessions += 5
			c.compactLogs()
		},
	} {
		c.crash(0)
		corrupt()
		c.open(0)
		c.wantRefilled(0, sessions)
		sessions++
	}
}

func TestOnlyCopyIsKept(t *testing.T) {
	c := compactedTrio(t)
	c.stop()
	dir := identity.Folder(c.configs[0].Folder)
	current := filepath.Join(dir.Store(), "CURRENT")
	flip(t, current, 40)
	n := c.open(0)
	wantError(t, "serving", n.Fenced(), Quarantined, true)
	if err := n.repair.refill(timeout(t)); !errors.Is(err, errNoSource) {
		t.Errorf("refill: got %v, want %v", err, errNoSource)
	}
	c.stop()

	// An earlier release has compacted the log without updating the position.
	stale := dir.SnapshotPosition(n.Identity().Lineage)
	stale.Index = 2
	if err := dir.SetSnapshotPosition(stale); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c.configs[0]); !errors.Is(err, store.ErrDamaged) {
		t.Fatalf("start with a stale position: got %v, want a refusal", err)
	}

	flip(t, current, 40)
	n = c.open(0)
	if err := verifyStore(n.machine.Store()); err != nil || !has(t, n, sessionID(19)) {
		t.Errorf("the store was not kept: %v", err)
	}
}

func TestScrubDoesNotStopTheLastNodes(t *testing.T) {
	c := compactedTrio(t)
	for _, n := range c.nodes {
		markCorrupt(n)
	}
	for _, n := range c.nodes {
		if err := n.repair.refill(timeout(t)); !errors.Is(err, errNoSource) {
			t.Errorf("refill: got %v, want %v", err, errNoSource)
		}
	}
	c.ready()
}

func TestBackgroundScrubReportsOnASingleNode(t *testing.T) {
	config := diskConfig(t)
	config.ScrubInterval = 5 * time.Millisecond
	n := start(t, config)
	c := &trio{t: t, nodes: []*Node{n}}
	c.createSessions(0, 0, 5)
	c.compactLogs()
	corruptTables(t, config, 1)
	c.until("the finding", func() bool { return n.Integrity().Corrupt })
	ready(t, n)
	if n.Health().Store == nil {
		t.Error("the health state does not name the corruption")
	}
	corruptTables(t, config, 1) // restores the bits
	c.until("a clean pass", func() bool { return !n.Integrity().Corrupt })
}

func TestRateLimitBoundsThroughput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := rateLimit{bytesPerSecond: 1000}
		began := time.Now()
		for range 3000 {
			if err := limit.wait(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("took %v, want 3s", took)
		}
	})
}

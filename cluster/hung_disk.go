package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// testSyncInterval is the pause between two polls of a node that has a slow write and has not stepped aside.
const testSyncInterval = time.Second

var errSlowWrite = fmt.Errorf("a write of this node has not returned for %v", raftlog.SlowAfter)

// diskMonitor is the part of a Node that makes it step aside while a write hangs and the cluster can continue without
// it. The node then serves nothing and sends no heartbeats, until the write returns or the watchdog fails the node.
type diskMonitor struct {
	*raftNode
	health *health

	// slowWrites counts the writes that have run for raftlog.SlowAfter and have not returned. changed signals a change.
	slowWrites atomic.Int32
	changed    chan struct{}
	// syncSlot is held during a test sync, so that a hung disk blocks only one goroutine.
	syncSlot chan struct{}
}

// onSlowWrite reports a write that has not returned. If it never does, the watchdog fails the node.
func (d *diskMonitor) onSlowWrite(operation string, running time.Duration) {
	d.logger.Warn("slow disk: every write is delayed while this node is the leader", "operation", operation, "running", running)
	d.config.Events.slowDisk(operation, running)
	d.addSlowWrites(1)
}

func (d *diskMonitor) onSlowWriteReturned() { d.addSlowWrites(-1) }

func (d *diskMonitor) addSlowWrites(delta int32) {
	d.slowWrites.Add(delta)
	select {
	case d.changed <- struct{}{}:
	default:
	}
}

func (d *diskMonitor) hasSlowWrite() bool { return d.slowWrites.Load() > 0 }

// run steps aside and resumes, on a node with peers.
func (d *diskMonitor) run(ctx context.Context) {
	for d.awaitReplaceable(ctx) {
		d.logger.Warn("the disk hangs and those of other nodes work: this node steps aside until the write returns")
		d.peers.transport.SetMuted(true)
		d.health.serving.setHung(definite(DiskHung, errSlowWrite))
		for d.hasSlowWrite() {
			select {
			case <-d.changed:
			case <-ctx.Done():
				return
			}
		}
		d.health.serving.setHung(nil)
		d.peers.transport.SetMuted(false)
		d.logger.Info("the slow write has returned: this node serves again")
	}
}

// awaitReplaceable waits until a write hangs and the cluster can continue without this node. It returns false when ctx
// ends.
func (d *diskMonitor) awaitReplaceable(ctx context.Context) bool {
	for {
		var retry <-chan time.Time
		if d.hasSlowWrite() {
			if d.isReplaceable(ctx) && d.hasSlowWrite() { // the write may return during the poll
				return true
			}
			retry = time.After(testSyncInterval)
		}
		select {
		case <-retry:
		case <-d.changed:
		case <-ctx.Done():
			return false
		}
	}
}

// isReplaceable asks the other voters for a test sync, because an idle disk looks healthy. A voter that needs more than
// statusTimeout for it is missing from the answers.
func (d *diskMonitor) isReplaceable(ctx context.Context) bool {
	proves := d.leaderCommitsWithoutThisNode
	if d.raft.State() == raft.Leader {
		proves = d.majoritySynced
	}
	enough := func(answers []voterStatus, _ int) (time.Duration, bool) { return 0, proves(answers) }
	return proves(d.pollVotersWith(ctx, &peerpb.StatusRequest{TestSync: true}, enough))
}

// majoritySynced reports whether the other voters could elect a leader. Each vote needs syncs, so on slow disks every
// election would time out.
func (d *diskMonitor) majoritySynced(answers []voterStatus) bool {
	return transport.Majority(d.members(), func(id raft.ServerID) bool {
		return slices.ContainsFunc(answers, func(v voterStatus) bool { return v.server.ID == id && v.reply.Synced })
	})
}

// leaderCommitsWithoutThisNode reports whether the leader has committed an entry that this node has not stored. If all
// disks are slow, that is often true of the slower follower, but then the leader's answer is late.
func (d *diskMonitor) leaderCommitsWithoutThisNode(answers []voterStatus) bool {
	return slices.ContainsFunc(answers, func(v voterStatus) bool {
		return v.reply.State == raft.Leader.String() && v.reply.Committed > d.raft.LastIndex()
	})
}

// testSync writes to the disk and syncs. Only the wait for an earlier test sync ends with ctx.
func (d *diskMonitor) testSync(ctx context.Context) error {
	if d.hasSlowWrite() {
		return errSlowWrite
	}
	select {
	case d.syncSlot <- struct{}{}:
		defer func() { <-d.syncSlot }()
	case <-ctx.Done():
		return ctx.Err()
	}
	switch {
	case d.config.testSync != nil:
		return d.config.testSync()
	case d.config.InMemory:
		return nil
	}
	return syncTestFile(filepath.Join(d.config.Folder, "sync-test"))
}

// close waits for a running test sync, and lets no other begin.
func (d *diskMonitor) close() error {
	d.syncSlot <- struct{}{}
	return nil
}

// syncTestFile writes, syncs and removes a file. It replaces one that a crash has left.
func syncTestFile(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString("test\n")
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(path))
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// positions persists a member's commit index and snapshot position outside of its store. Raft keeps the commit index
// only in memory, and the snapshot's metadata is in the store. A failure to save is only logged: an older position is
// still committed. It is nil on a node without peers or a disk, and its methods then do nothing.
type positions struct {
	*raftNode
	// commitFile is nil if it could not be opened.
	commitFile *identity.CommitFile
	// committed is the index in commitFile.
	committed atomic.Uint64
	warnOnce  sync.Once
	// snapshotMu serializes saveSnapshot.
	snapshotMu sync.Mutex
}

// saveCommit records an entry before it is applied, so that a restart replays everything that a reader has seen.
func (p *positions) saveCommit(e fsm.LogEntry) {
	if p == nil || p.commitFile == nil || e.Index <= p.committed.Load() {
		return
	}
	p.committed.Store(e.Index)
	if err := p.commitFile.Record(p.clusterIdentity().Lineage, e.Index, e.Term); err != nil {
		p.warnOnce.Do(func() { p.logger.Warn("saving the commit index failed", "error", err) })
	}
}

// saveSnapshot records the store's position, which Raft needs to start if the store becomes unreadable.
func (p *positions) saveSnapshot() {
	if p == nil {
		return
	}
	p.snapshotMu.Lock()
	defer p.snapshotMu.Unlock()
	sys := p.machine.Store().System()
	err := identity.Folder(p.config.Folder).SetSnapshotPosition(identity.Position{
		Lineage: p.clusterIdentity().Lineage, Index: sys.Applied, Term: sys.Term, ConfigIndex: sys.ConfigIndex, Config: sys.Config,
	})
	if err != nil {
		p.logger.Warn("saving the snapshot's metadata failed", "error", err)
	}
}

// replayCommitted applies, before Raft starts, the entries that this member knew to be committed when it stopped. Raft
// would deliver them only once there is a leader.
func (n *Node) replayCommitted() (err error) {
	if n.peers == nil || n.config.InMemory {
		return nil
	}
	dir := identity.Folder(n.config.Folder)
	p := &positions{raftNode: n.raftNode}
	n.raftFSM.positions = p
	if p.commitFile, err = dir.OpenCommitFile(); err != nil {
		n.logger.Warn("saving the commit index failed", "error", err)
	} else {
		n.life.closers.add(p.commitFile.Close)
	}
	// An entry with the same index and term proves that the log up to it is the committed one.
	known := dir.CommitPosition(n.Identity().Lineage)
	var entry raft.Log
	if known.Index > 0 && n.logs.GetLog(known.Index, &entry) == nil && entry.Term == known.Term {
		p.committed.Store(known.Index)
	}
	for n.machine.Applied() < p.committed.Load() {
		entries, err := n.raftFSM.nextEntries(n.machine.Applied(), p.committed.Load())
		if err != nil {
			return err
		}
		if _, err := n.raftFSM.apply(entries); err != nil {
			break // apply has failed the node, or started a refill
		}
	}
	if n.life.failed() != nil {
		return nil
	}
	// Raft continues after the durable index.
	if err := n.machine.Store().Flush(); err != nil {
		return err
	}
	n.consistency.checkpoints.reset(n.machine.Applied())
	p.saveSnapshot()
	return nil
}

// replayBytes bounds the entries that are replayed in one batch, unless one is larger.
const replayBytes = 1 << 20

// nextEntries reads one batch from the log: entries after applied, up to last.
func (r *raftFSM) nextEntries(applied, last uint64) ([]fsm.LogEntry, error) {
	var entries []fsm.LogEntry
	size := 0
	for index := applied + 1; index <= last && size < replayBytes && len(entries) < maxAppendEntries; index++ {
		var log raft.Log
		if err := r.logs.GetLog(index, &log); err != nil {
			return nil, fmt.Errorf("replay entry %d: %w", index, err)
		}
		entries = append(entries, entryOf(&log))
		size += len(log.Data)
	}
	return entries, nil
}

// WaitLogApplied waits until this node has applied every command that is in its log now. Without a leader it cannot
// learn whether the last ones were committed, and waits until ctx ends.
func (n *Node) WaitLogApplied(ctx context.Context) error {
	for index := n.raft.LastIndex(); index > n.machine.Applied(); index-- {
		var log raft.Log
		err := n.cache.GetLog(index, &log)
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return err
		}
		if err == nil && hasCommands(&log) {
			return n.machine.WaitApplied(ctx, index)
		}
	}
	return nil
}

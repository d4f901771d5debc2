package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// keepBytes bounds the log right after compaction, at half of MaxLogBytes. A snapshot starts once another quarter has
// been appended, and the last quarter absorbs what is appended until it finishes.
func (c Config) keepBytes() uint64 { return c.MaxLogBytes / 2 }

// maxCatchUpBytes bounds the log that is retained, disk space permitting, for members that are receiving a snapshot. A
// node with more than a gigabyte of log would take too long to start.
const maxCatchUpBytes = 768 << 20

func (c Config) snapshotBytes() uint64 { return min(c.SnapshotBytes, c.MaxLogBytes/4) }

// runCompaction releases idle read state, and takes a snapshot when the log has grown by enough bytes (Raft itself
// counts only entries). It also takes one at startup if the log is long: the byte count starts with the process, so a
// node that crashes often would never reach the threshold.
func (m *maintenance) runCompaction(ctx context.Context) {
	started := false
	m.lastDefrag = time.Now().Add(-rand.N(defragInterval))
	m.tickLoop("snapshot", "snapshot failed", func(context.Context) (bool, error) {
		m.machine.Store().Rest()
		m.defragmentLog()
		due := m.logs.AppendedBytes()-m.raftFSM.snapshotAt.Load() >= m.config.snapshotBytes()
		if !started && m.reads.ready() == nil {
			started = true
			due = due || m.logs.RetainedBytes() > m.config.keepBytes()
		}
		if !due || m.life.failed() != nil {
			return false, nil
		}
		return false, m.snapshot()
	}).Run(ctx)
}

func (m *maintenance) snapshot() error {
	if err := m.health.checkRunning(); err != nil {
		return err
	}
	err := m.raft.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

const (
	// maxDefragBytes bounds the entries that are copied: the copy needs disk space, and its syncs compete with appends.
	maxDefragBytes = 64 << 20
	// defragInterval is the time between attempts. The first is at a random point within it, so that two nodes rarely
	// defragment at once.
	defragInterval = 10 * time.Minute
)

// defragmentLog copies the log to a new file when most of the old one is free, as after an import: bbolt rewrites its
// free list with every transaction.
func (m *maintenance) defragmentLog() {
	if time.Since(m.lastDefrag) < defragInterval || m.health.space.Refusal() != nil || m.life.failed() != nil {
		return
	}
	if !m.logs.Bloated(maxDefragBytes, max(maxDefragBytes, 2*m.config.MaxLogBytes)) {
		m.config.Events.maintained("defragment", nil)
		return
	}
	m.lastDefrag = time.Now()
	err := m.logs.Rewrite()
	m.config.Events.maintained("defragment", err)
	if err != nil {
		m.logger.Warn("log defragmentation failed", "error", err)
		return
	}
	m.logger.Info("log defragmented", "took", time.Since(m.lastDefrag).Round(time.Millisecond))
}

// adjustTrailingLogs sets how many entries Raft keeps after a snapshot: the configured number, or more if members are
// catching up from a snapshot, limited by the log's byte budget. It never goes below minTrailingLogs, so that a brief
// outage does not require a snapshot.
func (m *maintenance) adjustTrailingLogs(r *raft.Raft) error {
	trailing, maxBytes := m.config.TrailingLogs, m.config.keepBytes()
	switch {
	case m.minimalTrailing.Load():
		trailing = minTrailingLogs
	case m.peers != nil:
		if needed := m.peers.transport.EntriesToRetain(r.LastIndex()); needed > 0 {
			trailing = max(trailing, needed+minTrailingLogs) // more are appended before Raft compacts
			space := m.health.space.State()
			maxBytes = max(maxBytes, min(maxCatchUpBytes, (space.Free-min(space.Free, space.Resume))/4))
		}
	}
	if entries, all := m.logs.Newest(maxBytes); !all {
		trailing = max(min(entries, trailing), minTrailingLogs)
	}
	config := r.ReloadableConfig()
	if config.TrailingLogs == trailing {
		return nil
	}
	config.TrailingLogs = trailing
	if err := r.ReloadConfig(config); err != nil {
		return fmt.Errorf("keep %d log entries: %w", trailing, err)
	}
	m.logger.Info("log entries kept after a snapshot", "entries", trailing)
	return nil
}

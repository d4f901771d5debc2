package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// The log has at most half of MaxLogBytes when it was cut, and a snapshot is taken when a quarter was added. The last quarter
// is for what is added until that snapshot is done.
func (c Config) keepBytes() uint64 { return c.MaxLogBytes / 2 }

// maxCatchUpBytes is how much a log keeps for members that are being sent a snapshot, where the disk has room: a log of a gigabyte is the largest that starts in good time.
const maxCatchUpBytes = 768 << 20

func (c Config) snapshotBytes() uint64 { return min(c.SnapshotBytes, c.MaxLogBytes/4) }

// runCompaction lets the store rest, and takes a snapshot when the log has grown by enough bytes; Raft itself counts entries. It takes one at the start too
// if the log is long: the count of bytes begins with the process, and a node that crashes often would never come to the end.
func (m *maintenance) runCompaction(ctx context.Context) {
	tick := time.NewTicker(m.config.TickInterval)
	defer tick.Stop()
	started := false
	m.lastDefrag = time.Now().Add(-rand.N(defragInterval))
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		m.machine.Store().Rest()
		m.defragmentLog()
		due := m.logs.AppendedBytes()-m.raftFSM.snapshotAt.Load() >= m.config.snapshotBytes()
		if !started && m.reads.ready() == nil {
			started = true
			due = due || m.logs.RetainedBytes() > m.config.keepBytes()
		}
		if !due || m.life.failed() != nil {
			continue
		}
		if err := m.snapshot(); err != nil && ctx.Err() == nil {
			m.logger.Warn("snapshot", "error", err)
		}
	}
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
	// maxDefragBytes is how many bytes of entries are copied at most: the copy takes room, and its syncs compete with those of appends.
	maxDefragBytes = 64 << 20
	// defragInterval is how long it is from one try to the next. The first comes within it, so that two nodes hardly do it at once.
	defragInterval = 10 * time.Minute
)

// defragmentLog copies the log into a new file when most of the old one is free, as after an import: bbolt writes down what is free with every change.
func (m *maintenance) defragmentLog() {
	if time.Since(m.lastDefrag) < defragInterval || m.health.space.Refusal() != nil || m.life.failed() != nil || !m.logs.Bloated(maxDefragBytes, max(maxDefragBytes, 2*m.config.MaxLogBytes)) {
		return
	}
	m.lastDefrag = time.Now()
	if err := m.logs.Rewrite(); err != nil {
		m.logger.Warn("the file of the log stays as large as it is", "error", err)
		return
	}
	m.logger.Info("the log has a smaller file", "took", time.Since(m.lastDefrag).Round(time.Millisecond))
}

// adjustTrailingLogs tells Raft how many entries to keep: as many as configured, or as members need that were sent a snapshot, or as have no more bytes
// than the log may keep, but always so many that a node that was away for a moment needs no snapshot (DECISIONS.md D20).
func (m *maintenance) adjustTrailingLogs(r *raft.Raft) error {
	trailing, maxBytes := m.config.TrailingLogs, m.config.keepBytes()
	switch {
	case m.minimalTrailing.Load():
		trailing = minTrailingLogs
	case m.peers != nil:
		if needed := m.peers.transport.EntriesToRetain(r.LastIndex()); needed > 0 {
			trailing = max(trailing, needed+minTrailingLogs) // more come before Raft looks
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

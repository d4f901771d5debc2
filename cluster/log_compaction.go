package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// The log has at most half of MaxLogBytes when it was cut, and a snapshot is taken when a quarter was added. The last quarter
// is for what is added until that snapshot is done.
func (c Config) keepBytes() uint64 { return c.MaxLogBytes / 2 }

// maxOwedBytes is how much a log keeps for members that are being sent a snapshot, where the disk has room: a log of a gigabyte is the largest that starts in good time.
const maxOwedBytes = 768 << 20

func (c Config) snapshotBytes() uint64 { return min(c.SnapshotBytes, c.MaxLogBytes/4) }

// compact lets the store rest, and takes a snapshot when the log has grown by enough bytes; Raft itself counts entries. It takes one at the start too
// if the log is long: the count of bytes begins with the process, and a node that crashes often would never come to the end.
func (n *Node) compact(ctx context.Context) {
	tick := time.NewTicker(n.config.TickInterval)
	defer tick.Stop()
	started := false
	n.slimmed = time.Now().Add(-rand.N(slimAgain))
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		n.machine.Store().Rest()
		n.slim()
		due := n.logs.AppendedBytes()-n.replica.snapshotAt.Load() >= n.config.snapshotBytes()
		if !started && n.Ready() == nil {
			started = true
			due = due || n.logs.RetainedBytes() > n.config.keepBytes()
		}
		if !due || n.failed() != nil {
			continue
		}
		if err := n.snapshot(); err != nil && ctx.Err() == nil {
			n.logger.Warn("snapshot", "error", err)
		}
	}
}

const (
	// slimAtOnce is how many bytes of entries are copied at most: the copy takes room, and its syncs compete with those of appends.
	slimAtOnce = 64 << 20
	// slimAgain is how long it is from one try to the next. The first comes within it, so that two nodes hardly do it at once.
	slimAgain = 10 * time.Minute
)

// slim copies the log into a new file when most of the old one is free, as after an import: bbolt writes down what is free with every change.
func (n *Node) slim() {
	if time.Since(n.slimmed) < slimAgain || n.room.Refusal() != nil || n.failed() != nil || !n.logs.Bloated(slimAtOnce, max(slimAtOnce, 2*n.config.MaxLogBytes)) {
		return
	}
	n.slimmed = time.Now()
	if err := n.logs.Rewrite(); err != nil {
		n.logger.Warn("the file of the log stays as large as it is", "error", err)
		return
	}
	n.logger.Info("the log has a smaller file", "took", time.Since(n.slimmed).Round(time.Millisecond))
}

// adaptTrailing tells Raft how many entries to keep: as many as configured, or as members need that were sent a snapshot, or as have no more bytes
// than the log may keep, but always so many that a node that was away for a moment needs no snapshot (DECISIONS.md D20).
func (n *Node) adaptTrailing(r *raft.Raft) error {
	trailing, most := n.config.TrailingLogs, n.config.keepBytes()
	switch {
	case n.keepFew.Load():
		trailing = minTrailingLogs
	case n.peers != nil:
		if owed := n.peers.transport.arrears(r.LastIndex()); owed > 0 {
			trailing = max(trailing, owed+minTrailingLogs) // more come before Raft looks
			room := n.room.State()
			most = max(most, min(maxOwedBytes, (room.Free-min(room.Free, room.Resume))/4))
		}
	}
	if entries, all := n.logs.Newest(most); !all {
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
	n.logger.Info("log entries kept after a snapshot", "entries", trailing)
	return nil
}

package cluster

import (
	"context"
	"sync/atomic"
	"time"
)

// maintenance is the part of a Node that reclaims space: garbage collection in the state machine (this file), snapshots
// and log compaction (log_compaction.go), and purges of deleted data (purge.go).
type maintenance struct {
	*raftNode
	life   *lifecycle
	health *health
	writes *writePath
	reads  *readPath

	// minimalTrailing makes a snapshot keep as few log entries as allowed. A purge sets it.
	minimalTrailing atomic.Bool
	purgeState      purgeState
	// lastDefrag is when defragmenting the log was last attempted. Only runCompaction's goroutine uses it.
	lastDefrag time.Time
}

// runGC proposes garbage collection while this node is the leader: sweeping tombstoned rows and trimming events.
func (m *maintenance) runGC(ctx context.Context) {
	tick := time.NewTicker(m.config.TickInterval)
	defer tick.Stop()
	var clean uint64 // nothing was due at this applied index
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		// Garbage collection frees space in the end, so it may use part of the reserve while commands are refused.
		for m.leaderReady.isReady() && m.reads.ready() == nil && m.health.space.RefusalOfChores() == nil {
			at := m.machine.Applied()
			if at == clean {
				break
			}
			due, err := m.proposeGC(ctx)
			if err != nil {
				if ctx.Err() == nil {
					m.logger.Warn("garbage collection failed", "error", err)
				}
				break
			}
			if !due {
				clean = at
				break
			}
		}
	}
}

// proposeGC proposes one garbage collection command, and reports whether one was due.
func (m *maintenance) proposeGC(ctx context.Context) (due bool, err error) {
	command, err := m.machine.Chore(m.config.Retention)
	if err != nil || command == nil {
		return false, err
	}
	result, err := m.writes.submit(ctx, command)
	if err == nil {
		err = result.Err
	}
	m.config.Events.chore(err)
	return true, err
}

package cluster

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// maintenance is the part of a Node that reclaims space: garbage collection in the state machine (this file), snapshots
// and log compaction (log_compaction.go), compaction after deletions (reclaim.go), and purges for erasures (purge.go).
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
	// commandsAfterGC is the expected count of applied commands after the latest garbage collection command. If the
	// actual count matches, no client has written since.
	commandsAfterGC atomic.Uint64
	// compactRequests carries requests from Node.Compact to runReclaim. Each request is the channel for its result.
	compactRequests chan chan<- error
}

// Compaction is the result of [Node.Compact]: the bytes of the store and of the log's file, before and after.
type Compaction struct{ StoreBefore, StoreAfter, LogBefore, LogAfter uint64 }

// tickLoop returns a loop that runs a maintenance task once per tick.
func (m *maintenance) tickLoop(task, message string, step func(context.Context) (bool, error)) jobs.Loop {
	return jobs.Loop{
		Step: step, Delay: m.config.TickInterval, Interval: m.config.TickInterval,
		OnResult: func(err error) { m.config.Events.maintained(task, err) }, Logger: m.logger, Message: message,
	}
}

// runGC proposes garbage collection while this node is the leader: sweeping tombstoned rows and trimming events.
func (m *maintenance) runGC(ctx context.Context) {
	var clean uint64 // nothing was due at this applied index
	// Garbage collection eventually frees space, so it may use part of the reserve while commands are refused.
	allowed := func() bool { return m.reads.ready() == nil && m.health.space.RefusalOfGC() == nil }
	loop := m.tickLoop("chores", "garbage collection failed", func(ctx context.Context) (bool, error) {
		at := m.machine.Applied()
		if !m.leaderReady.isReady() || !allowed() || at == clean {
			return false, nil
		}
		due, err := m.proposeGC(ctx)
		if err == nil && !due {
			clean = at
		}
		return due, err
	})
	loop.Recovered = func(bool) bool { return !m.leaderReady.isReady() || allowed() }
	loop.Run(ctx)
}

// NextGC returns the garbage collection command that is due under a retention, or nil. It measures the age of events
// against the earlier of the commit timestamp and the clock, because commit timestamps stay ahead after a wrong clock
// has been corrected.
func (n *Node) NextGC(r fsm.Retention) ([]byte, error) { return n.maintenance.nextGC(r) }

// nextGC implements [Node.NextGC].
func (m *maintenance) nextGC(r fsm.Retention) ([]byte, error) {
	ahead := time.Unix(0, m.machine.Store().System().Instant).Sub(m.config.Clock())
	if r.Age > 0 && ahead > 0 {
		r.Age += min(ahead, math.MaxInt64-r.Age)
	}
	return m.machine.GC(r)
}

// proposeGC proposes one garbage collection command, and reports whether one was due.
func (m *maintenance) proposeGC(ctx context.Context) (due bool, err error) {
	command, err := m.nextGC(m.config.Retention)
	if err != nil || command == nil {
		return false, err
	}
	if commands := m.machine.Store().System().Commands; m.commandsAfterGC.Swap(commands+1) == commands {
		if command, err = widenSweep(command); err != nil {
			return true, err
		}
	}
	result, err := m.writes.submit(ctx, command)
	if err == nil {
		err = result.Err
	}
	m.config.Events.gc(err)
	return true, err
}

// idleSweepRows is the size of a sweep while no client writes. Fewer commands need fewer syncs, and a client that
// resumes waits for at most one of them.
const idleSweepRows = 5 * graph.SweepRows

// widenSweep raises the limit of a sweep to idleSweepRows. It returns any other command unchanged.
func widenSweep(command []byte) ([]byte, error) {
	c, err := fsm.DecodeCommand(command)
	if err != nil || c.GetSweep() == nil {
		return command, err
	}
	c.GetSweep().Limit = idleSweepRows
	return fsm.EncodeCommand(c)
}

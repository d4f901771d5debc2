//go:build !wasip1

package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// Each node reclaims the disk space of deleted data in its own log and store. That does not require a leader.

// Scheduling of space reclamation. Times are in ticks of Config.TickInterval, which are seconds by default.
const (
	// A compaction is due when garbage makes up 1/garbageShare of the store, so it rewrites at most garbageShare bytes
	// per deleted byte. For followUpTicks after a compaction, which may have run in the middle of a long deletion,
	// 1/followUpShare is enough.
	garbageShare, followUpShare = 4, 8
	followUpTicks               = 60
	minGarbageBytes             = 256 << 10
	// A due compaction waits until deletions have paused for quietTicks, but for at most maxDeferredTicks. Garbage that
	// grows by less than 1/quietShare in a tick counts as a pause: expiry never stops on a busy node.
	quietTicks, maxDeferredTicks = 2, 6
	quietShare                   = 256
	// restTicks is the minimum time between two attempts.
	restTicks = 3
)

// Size limits and timeouts of a compaction.
const (
	// The log keeps its latest entries up to 1/logTailShare of the store's size: a member that misses more needs a
	// snapshot, which is expensive only if the store is large.
	logTailShare    = 32
	minLogTailBytes = 64 << 10
	// minBloatedLogBytes is above the 16 MiB by which bbolt grows even an empty file.
	minBloatedLogBytes = 20 << 20
	// truncationStepBytes is about how much of the log one call deletes.
	truncationStepBytes = 64 << 20
	// followerSilence is how long a follower may be silent before the leader stops keeping entries for it.
	followerSilence = 5 * time.Second
	// maxWorkingBytes estimates the peak temporary disk space of one step of the store's compaction.
	maxWorkingBytes = 512 << 20
	// fileDeletionWait is how long Compact waits for replaced tables to be deleted. A long reader can pin them.
	fileDeletionWait = 2 * time.Second
)

// reclaimSchedule decides when garbage is worth a compaction.
type reclaimSchedule struct {
	garbage uint64
	// quiet counts the ticks without deletions, and deferred the ticks since a compaction became due. followUp counts
	// down from followUpTicks after a compaction.
	quiet, deferred, followUp int
}

// tick takes the latest measurements and reports whether to compact now. sweeping means that deleted rows await
// garbage collection.
func (s *reclaimSchedule) tick(garbage, total uint64, sweeping bool) bool {
	s.quiet++
	if sweeping || garbage > s.garbage+s.garbage/quietShare {
		s.quiet = 0
	}
	s.garbage, s.followUp = garbage, max(s.followUp-1, 0)
	if !s.worthwhile(garbage, total) {
		s.deferred = 0
		return false
	}
	s.deferred++
	return s.quiet >= quietTicks || s.deferred >= maxDeferredTicks
}

func (s *reclaimSchedule) worthwhile(garbage, total uint64) bool {
	share := uint64(garbageShare)
	if s.followUp > 0 {
		share = followUpShare
	}
	return garbage >= max(minGarbageBytes, total/share)
}

// reclaimer is the state of runReclaim.
type reclaimer struct {
	*maintenance
	schedule reclaimSchedule
	// logDue is a pending log truncation, or nil. One is postponed while a follower needs the entries.
	logDue *logTruncation
	// epoch and applied are the store's epoch and applied index at the last tick.
	epoch, applied uint64
	failing        bool
}

// logTruncation asks to delete the entries before index, except for the latest tailBytes of the log.
type logTruncation struct{ index, tailBytes uint64 }

// runReclaim compacts the log and the store when much has been deleted, and when Compact asks for it.
func (m *maintenance) runReclaim(ctx context.Context) {
	if m.config.InMemory || m.config.noReclaim {
		return
	}
	r := &reclaimer{maintenance: m}
	tick := time.NewTimer(m.config.TickInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-m.compactRequests:
			done <- panics.Catch(func() error { return r.compact(ctx, logTruncation{m.machine.Applied(), minLogTailBytes}) })
		case <-tick.C:
			worked, err := r.reclaimIfDue(ctx)
			if err != nil && !r.failing && ctx.Err() == nil {
				m.logger.Warn("reclaiming disk space failed; retrying", "error", err)
			}
			r.failing = err != nil
			m.config.Events.maintained("reclaim", err)
			if worked || r.failing {
				tick.Reset(restTicks * m.config.TickInterval)
			} else {
				tick.Reset(m.config.TickInterval)
			}
		}
	}
}

// reclaimIfDue does one tick's work, and reports whether there was any.
func (r *reclaimer) reclaimIfDue(ctx context.Context) (worked bool, err error) {
	if r.health.checkRunning() != nil {
		return false, nil
	}
	// Keep the entries applied since the last tick, for backups that tail the log.
	previous := r.applied
	r.applied = r.machine.Applied()
	if epoch := r.machine.Store().Epoch(); epoch != r.epoch { // a snapshot has emptied the log, but not its file
		r.epoch, r.logDue = epoch, &logTruncation{tailBytes: math.MaxUint64}
	}
	total, due, err := r.compactionDue()
	switch {
	case err != nil:
		return false, err
	case due:
		return true, r.compact(ctx, logTruncation{previous, max(minLogTailBytes, total/logTailShare)})
	case r.logDue != nil:
		return true, r.reclaimLog(*r.logDue)
	}
	return false, nil
}

// compactionDue reports whether to compact now, and the size of the store.
func (r *reclaimer) compactionDue() (total uint64, due bool, err error) {
	st := r.machine.Store()
	garbage, total, err := st.Garbage()
	if err != nil {
		return 0, false, err
	}
	sweeping := false
	if r.schedule.worthwhile(garbage, total) {
		snap := st.Snapshot()
		_, sweeping, err = snap.TenantWithTombstone()
		snap.Close()
	}
	if err != nil || !r.schedule.tick(garbage, total, sweeping) {
		return 0, false, err
	}
	if err := st.Flush(); err != nil { // the total did not include the memtables
		return 0, false, err
	}
	_, total, err = st.Garbage()
	return total, err == nil && r.schedule.worthwhile(garbage, total), err
}

// compact reclaims the log first: that needs little space and waits for no reader.
func (r *reclaimer) compact(ctx context.Context, t logTruncation) error {
	began, before := time.Now(), r.diskBytes()
	if err := errors.Join(r.reclaimLog(t), r.reclaimStore(ctx)); err != nil {
		return err
	}
	r.schedule = reclaimSchedule{followUp: followUpTicks}
	r.logger.Info("compacted the log and the store", "bytes_before", before, "bytes_after", r.diskBytes(),
		"took", time.Since(began).Round(time.Millisecond))
	return nil
}

// diskBytes is the size of the log and the tables, for a log message.
func (m *maintenance) diskBytes() uint64 {
	_, total, _ := m.machine.Store().Garbage() // fails only once the store is closed
	return total + m.logs.FileBytes()
}

// reclaimLog truncates the log, below minTrailingLogs if need be, and copies the rest to a new file. Padding the log as
// a purge does would need the leader.
func (r *reclaimer) reclaimLog(t logTruncation) error {
	r.logDue = &t
	first, err := r.logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := r.logs.LastIndex()
	if err != nil {
		return err
	}
	keepFrom := first
	if tail, all := r.logs.Newest(t.tailBytes); !all {
		keepFrom = min(t.index, last, last+1-min(tail, last))
	}
	needed := r.oldestNeededEntry(last)
	if needed < keepFrom && first < keepFrom {
		return nil // logDue stays set, so a later tick retries
	}
	if first < keepFrom {
		if err := r.truncateBefore(first, keepFrom); err != nil {
			return fmt.Errorf("truncate the log: %w", err)
		}
	}
	if first < keepFrom || r.logs.Bloated(math.MaxUint64, minBloatedLogBytes) {
		if err := r.logs.Rewrite(); err != nil {
			return err
		}
	}
	r.logDue = nil
	return nil
}

// truncateBefore deletes the entries from first up to an applied entry, once a snapshot covers them.
func (m *maintenance) truncateBefore(first, applied uint64) error {
	if err := m.snapshot(); err != nil {
		return err
	}
	if durable, _ := m.machine.Store().DurableApplied(); durable < applied {
		return fmt.Errorf("store is durable up to entry %d, not %d", durable, applied)
	}
	// The disk watchdog times each call, and gigabytes of log take many transactions.
	step := (applied-first)/(1+m.logs.RetainedBytes()/truncationStepBytes) + 1
	for ; first < applied; first += step {
		if err := m.cache.DeleteRange(first, min(first+step, applied)-1); err != nil {
			return err
		}
	}
	return nil
}

// oldestNeededEntry returns the oldest entry that the leader needs for followers that respond or that are receiving a
// snapshot. On any other node it returns last.
func (m *maintenance) oldestNeededEntry(last uint64) uint64 {
	needed := last
	for _, p := range m.progress() {
		if p.Silence < followerSilence {
			needed = min(needed, p.Match)
		}
	}
	if m.peers != nil {
		needed = min(needed, last-m.peers.transport.EntriesToRetain(last))
	}
	return needed
}

// reclaimStore compacts the store. Like garbage collection, it may use half of the disk reserve. It checks the free
// space, if known, even when no reserve is configured: a store that runs out of space fails the node.
func (m *maintenance) reclaimStore(ctx context.Context) error {
	st := m.machine.Store()
	_, total, err := st.Garbage()
	if err != nil {
		return err
	}
	working := min(total, maxWorkingBytes)
	if disk := m.health.space.State(); disk.Reserve+disk.Free > 0 && disk.Free < working+disk.Reserve/2 {
		return fmt.Errorf("compacting the store needs %d bytes plus half of the reserve of %d, but %s has %d free",
			working, disk.Reserve, disk.Folder, disk.Free)
	}
	return st.Reclaim(ctx, func(index uint64) error { return m.awaitReaders(ctx, index) }, m.raftFSM.exclusive)
}

// Compact frees the disk space of deleted data on this node, however little that is. If ctx ends first, a compaction
// that has begun continues. It does nothing on an in-memory node.
func (n *Node) Compact(ctx context.Context) (c Compaction, err error) {
	if err := n.health.checkRunning(); err != nil || n.config.InMemory {
		return c, err
	}
	st := n.machine.Store()
	if err := st.Flush(); err != nil { // so that the first size includes the memtables
		return c, fmt.Errorf("compact: %w", err)
	}
	if c.StoreBefore, err = st.Bytes(); err != nil {
		return c, fmt.Errorf("compact: %w", err)
	}
	c.LogBefore = n.logs.FileBytes()
	if err := n.maintenance.requestCompaction(ctx); err != nil {
		return c, fmt.Errorf("compact: %w", err)
	}
	wait, cancel := context.WithTimeout(ctx, fileDeletionWait)
	defer cancel()
	_ = n.maintenance.awaitFileDeletion(wait) // files that remain show in the size
	c.LogAfter = n.logs.FileBytes()
	c.StoreAfter, err = st.Bytes()
	return c, err
}

// requestCompaction asks runReclaim for a compaction and waits for the result.
func (m *maintenance) requestCompaction(ctx context.Context) error {
	done := make(chan error, 1)
	for requests := m.compactRequests; ; requests = nil {
		select {
		case requests <- done:
		case err := <-done:
			return err
		case <-m.life.done:
			return errClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

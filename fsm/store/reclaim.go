//go:build !wasip1

package store

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble schedules compactions mostly by what is written, so a store that goes quiet after deletions keeps their space.

// reclaimStepBytes is about how much one step of Reclaim compacts. Each step frees its space before the next begins.
const reclaimStepBytes = 128 << 20

// garbageCount estimates the space that deleted rows occupy.
type garbageCount struct {
	// deleted is the uncompressed size of the rows deleted since the engine was opened. freed is its value at the start
	// of the last complete compaction, and is written under purgeProgress.running.
	deleted, freed atomic.Int64
	// compacted is set once the deletions from before the engine was opened are gone.
	compacted atomic.Bool
}

// markFreed records a complete compaction. deleted is the value that g.deleted had when it started.
func (g *garbageCount) markFreed(deleted int64) { g.freed.Store(max(g.freed.Load(), deleted)) }

// Garbage returns an estimate of the bytes that [Store.Reclaim] would free, and the bytes of all tables. The estimate
// ignores compression and background compactions, so it may exceed the total. It works only on disk.
func (s *Store) Garbage() (garbage, total uint64, err error) {
	err = withPebble(s, func(e *pebbleEngine) error {
		t := e.db.Metrics().Table
		freed := e.garbage.freed.Load() // first, so that the difference is not negative
		garbage, total = uint64(e.garbage.deleted.Load()-freed), t.Local.LiveSize
		if !e.garbage.compacted.Load() {
			// The tables may have tombstones from before a restart, or from another node. Pebble's estimate lacks the
			// redacted creation events, which can be as large as their records.
			garbage = max(garbage, 2*t.Garbage.PointDeletionsBytesEstimate)
		}
		return nil
	})
	return garbage, total, err
}

// Reclaim frees the space of deleted rows. Unlike [Store.Purge] it skips the tables that no deletion overlaps, and does
// not promise that every deleted byte is gone. awaitReaders must return once [Store.OldestRead] has reached index.
// exclusive must run its argument while no Batch is open.
func (s *Store) Reclaim(ctx context.Context, awaitReaders func(index uint64) error, exclusive func(func() error) error) error {
	exclusive = s.withoutDerivedCommits(exclusive)
	return withPebble(s, func(e *pebbleEngine) error {
		deleted := e.garbage.deleted.Load()
		if err := awaitReaders(s.System().Applied); err != nil {
			return err
		}
		e.purge.running.Lock() // after the wait, so that those readers do not block a purge
		defer e.purge.running.Unlock()
		if err := e.flush(); err != nil {
			return err
		}
		levels, err := e.db.SSTables(pebble.WithProperties())
		if err != nil {
			return fmt.Errorf("list tables: %w", e.o.readError(err))
		}
		if err := exclusive(func() error { return e.overlap(withTombstones(levels[len(levels)-1])) }); err != nil {
			return err
		}
		for _, r := range compactionSteps(slices.Concat(levels...), reclaimStepBytes) {
			s.dropReadState() // it would pin the replaced tables
			if err := e.compact(ctx, r.lower, r.upper, true); err != nil {
				return fmt.Errorf("compact: %w", err)
			}
		}
		s.dropReadState()
		e.garbage.markFreed(deleted)
		e.garbage.compacted.Store(true)
		_, err = e.storedTombstones() // stops tracking the tombstones that overlap wrote and compaction dropped
		return err
	})
}

// withTombstones returns the ranges of the tables that have tombstones. In the last level, those are tables that were
// compacted while a reader pinned the deleted rows, and no compaction reaches them unless something newer overlaps.
func withTombstones(tables []pebble.SSTableInfo) (ranges []keyRange) {
	for _, t := range tables {
		if t.Properties.NumDeletions > 0 {
			ranges = append(ranges, tableRange(t))
		}
	}
	return ranges
}

func tableRange(t pebble.SSTableInfo) keyRange {
	return keyRange{lower: t.Smallest.UserKey, upper: extend(t.Largest.UserKey, 0)}
}

// compactionSteps divides the whole keyspace into ranges with about stepBytes of tables each.
func compactionSteps(tables []pebble.SSTableInfo, stepBytes uint64) (steps []keyRange) {
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey) })
	lower, size := []byte{0}, uint64(0)
	for _, t := range tables {
		if start := t.Smallest.UserKey; size >= stepBytes && bytes.Compare(lower, start) < 0 {
			steps = append(steps, keyRange{lower, start})
			lower, size = start, 0
		}
		size += t.Size
	}
	return append(steps, keyRange{lower, []byte{0xff}})
}

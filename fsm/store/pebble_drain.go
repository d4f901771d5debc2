//go:build !wasip1

package store

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble compacts L0 where it is deepest. The tables of rows with ascending keys overlap little, so they stay there. From
// 500 tables on, Pebble compacts after every flush, still where L0 is deepest: it then rewrites the indexes with random
// keys for each flush instead of once for mergedSublevels. This file drains the old tables from L0 before that happens.
//
// It also drains staircases. If three flushes write the keys 1 to 10, 9 to 20 and 19 to 30, no key is in more than two
// tables, so Pebble leaves them. But each table lies on the previous one, and so adds a sublevel that every read searches.

// maxSublevels is the height at which a staircase leaves L0.
const maxSublevels = 2 * mergedSublevels

// Once L0 has maxL0Tables, all but the keptL0Tables newest leave it. Those are more than mergedSublevels flushes write.
const (
	maxL0Tables  = 400
	keptL0Tables = 256
)

const (
	// minMovedBytes is the size below which adjacent tables are merged instead of moved, so that they do not accumulate.
	minMovedBytes = 512 << 10
	// maxMergedBytes bounds the tables of all levels in the range of one merge.
	maxMergedBytes = 32 << 20
)

// listenForDrain adds the drain's callbacks to a listener. They do not block, because Pebble calls them with its mutex held.
// flushed has an element if a flush has ended since the last receive.
//
// steps ends after inService, with the next compaction or background error. Pebble panics if a manual compaction is
// cancelled between being picked and being started, which is likely just after the previous one has ended. But without
// cancellation, a step would wait behind all automatic compactions, and forever behind one that keeps failing.
func listenForDrain(inService context.Context, l *pebble.EventListener) (steps context.Context, flushed <-chan struct{}) {
	steps, cancel := context.WithCancel(context.Background())
	cancelIfEnded := func() {
		if inService.Err() != nil {
			cancel()
		}
	}
	report := l.BackgroundError
	l.BackgroundError = func(err error) {
		cancelIfEnded()
		report(err)
	}
	l.CompactionBegin = func(pebble.CompactionInfo) { cancelIfEnded() }
	signal := make(chan struct{}, 1)
	l.FlushEnd = func(pebble.FlushInfo) {
		select {
		case signal <- struct{}{}:
		default:
		}
	}
	return steps, signal
}

// drainAfterFlushes runs until the engine is replaced or closed.
func (e *pebbleEngine) drainAfterFlushes(steps context.Context, flushed <-chan struct{}) {
	for {
		select {
		case <-e.inService.Done():
			return
		case <-flushed:
			e.drainL0(steps)
		}
	}
}

// drainL0 compacts the old tables of L0, one step at a time. It stops for a purge or a reclaim, which empty L0 themselves,
// and after an error. The next flush starts it again.
func (e *pebbleEngine) drainL0(ctx context.Context) {
	levels, err := e.db.SSTables()
	if err != nil {
		e.o.report(fmt.Errorf("list tables: %w", kindOf(err)))
		return
	}
	for _, step := range drainSteps(levels) {
		if e.inService.Err() != nil || e.purge.isRunning() {
			return
		}
		if e.db.Compact(ctx, step.lower, step.upper, false) != nil {
			return // Pebble reports a failed compaction as a background error
		}
	}
}

// drainSteps returns the ranges to compact, in ascending order. Pebble compacts a range through every level that has
// tables in it, but takes a whole group out of L0 for any of its keys. A step therefore has only the first key of a group,
// or reaches from there to the first key of the last group that is merged with it. A single table is moved, not rewritten.
func drainSteps(levels [][]pebble.SSTableInfo) (steps []keyRange) {
	oldestKept := oldestKeptTable(levels[0])
	afterSmall := false
	for _, g := range overlappingGroups(levels[0]) {
		if g.oldest >= oldestKept && !g.isHighStaircase() {
			afterSmall = false
			continue
		}
		step := keyRange{lower: g.lower, upper: extend(g.lower, 0)}
		small := g.bytes < minMovedBytes
		if small && afterSmall && canMerge(levels, steps[len(steps)-1].lower, g.lower) {
			steps[len(steps)-1].upper = step.upper
		} else {
			steps = append(steps, step)
		}
		afterSmall = small
	}
	return steps
}

// oldestKeptTable returns the sequence number of the oldest of the keptL0Tables newest tables.
// Below maxL0Tables it returns 0, so that no table is drained for its age.
func oldestKeptTable(tables []pebble.SSTableInfo) pebble.SeqNum {
	if len(tables) < maxL0Tables {
		return 0
	}
	return sortedByAge(tables)[len(tables)-keptL0Tables].LargestSeqNum
}

// sortedByAge returns a copy of tables with the oldest first.
func sortedByAge(tables []pebble.SSTableInfo) []pebble.SSTableInfo {
	return slices.SortedFunc(slices.Values(tables), func(a, b pebble.SSTableInfo) int {
		return cmp.Compare(a.LargestSeqNum, b.LargestSeqNum)
	})
}

// tableGroup is a set of L0 tables that overlap, directly or through others. They can leave L0 only together.
type tableGroup struct {
	keyRange
	tables []pebble.SSTableInfo
	bytes  uint64
	oldest pebble.SeqNum
}

// isHighStaircase reports whether the group takes maxSublevels, and is nowhere deep enough for Pebble to compact it.
func (g tableGroup) isHighStaircase() bool {
	return g.sublevels() >= maxSublevels && g.depth() < mergedSublevels
}

// sublevels returns the height of the group. A table lies above all older tables that it overlaps.
func (g tableGroup) sublevels() int {
	tables := sortedByAge(g.tables)
	heights := make([]int, len(tables))
	for i, t := range tables {
		for j, older := range tables[:i] {
			if coversKey(older, t.Smallest.UserKey) || coversKey(t, older.Smallest.UserKey) {
				heights[i] = max(heights[i], heights[j])
			}
		}
		heights[i]++
	}
	return slices.Max(heights)
}

// depth returns the largest number of tables that cover one key.
func (g tableGroup) depth() (deepest int) {
	for _, t := range g.tables {
		depth := 0
		for _, other := range g.tables {
			if coversKey(other, t.Smallest.UserKey) {
				depth++
			}
		}
		deepest = max(deepest, depth)
	}
	return deepest
}

func coversKey(t pebble.SSTableInfo, key []byte) bool {
	return bytes.Compare(t.Smallest.UserKey, key) <= 0 && bytes.Compare(key, t.Largest.UserKey) <= 0
}

// overlappingGroups sorts tables by key, and returns their groups in that order.
func overlappingGroups(tables []pebble.SSTableInfo) (groups []tableGroup) {
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey) })
	for _, t := range tables {
		r := tableRange(t)
		if len(groups) == 0 || bytes.Compare(groups[len(groups)-1].upper, r.lower) <= 0 {
			groups = append(groups, tableGroup{keyRange: r, oldest: t.LargestSeqNum})
		}
		g := &groups[len(groups)-1]
		g.upper = later(g.upper, r.upper)
		g.tables = append(g.tables, t)
		g.bytes += t.Size
		g.oldest = min(g.oldest, t.LargestSeqNum)
	}
	return groups
}

// canMerge reports whether two keys are of one kind, and the tables from one to the other are within maxMergedBytes.
func canMerge(levels [][]pebble.SSTableInfo, first, last []byte) bool {
	if !bytes.Equal(kindPrefix(first), kindPrefix(last)) {
		return false
	}
	var size uint64
	for _, tables := range levels {
		for i := range tables {
			t := &tables[i]
			if bytes.Compare(t.Largest.UserKey, first) >= 0 && bytes.Compare(t.Smallest.UserKey, last) <= 0 {
				size += t.Size
			}
		}
	}
	return size <= maxMergedBytes
}

// kindPrefix returns the prefix that a key shares with all rows of its kind.
func kindPrefix(key []byte) []byte {
	length := 1
	switch {
	case bytes.HasPrefix(key, []byte{spaceTenant}):
		length = tenantPrefixBytes
	case bytes.HasPrefix(key, []byte{spaceDerived}):
		length = 2
	}
	return key[:min(len(key), length)]
}

func (e *pebbleEngine) l0Tables() int64 { return e.db.Metrics().Levels[0].TablesCount }

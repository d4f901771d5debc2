//go:build !wasip1

package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Keys hold text that callers choose, so a purge must remove deleted keys as well as values: from tables, from
// tombstones, and from the MANIFEST, which records the smallest and largest key of every table that was ever added.

// maxManifestBytes is the size from which Pebble starts a new MANIFEST, once the edits in it also name more tables than
// the store has. Pebble has no call that forces a new one, so the limit is low enough for renewManifest to reach.
const maxManifestBytes = 128 << 10

// Limits of dropTombstones.
const (
	pollsPerTombstoneRetry = 50
	maxTombstoneRetries    = 10
)

// purgeProgress is the state of a purge that outlasts a call of Purge.
type purgeProgress struct {
	// running is held during Purge and Reclaim, because both write tombstones again.
	running sync.Mutex
	// staleManifest is the number of the newest MANIFEST that may name keys which Purge has removed.
	staleManifest atomic.Uint64

	mu sync.Mutex
	// tombstones are the deleted keys that a purge wrote again and that may still be in a table. They are visible as
	// deleted from the sequence number tombstoneSeqNum on.
	tombstones      []string
	tombstoneSeqNum pebble.SeqNum
}

// isRunning reports whether a Purge or a Reclaim is in progress.
func (p *purgeProgress) isRunning() bool {
	if !p.running.TryLock() {
		return true
	}
	p.running.Unlock()
	return false
}

var errTombstonePinned = errors.New("a backup, export or long query still pins a deleted key")

// Purge rewrites the tables with keys and values that were deleted before the oldest state that is still read,
// and those under an earlier encryption key.
// The old files are gone once [Store.Outdated] returns 0. exclusive must run its argument while no Batch is open; Purge
// uses it only briefly. poll paces its waits for background compactions and should tick about every 10 ms. If a
// long-running reader is in the way, Purge fails and can be retried.
func (s *Store) Purge(ctx context.Context, exclusive func(func() error) error, poll <-chan time.Time) error {
	return withPebble(s, func(e *pebbleEngine) error {
		e.purge.running.Lock()
		defer e.purge.running.Unlock()
		write := func(do func() error) error {
			defer s.dropReadState() // a read state from before the writes would pin them
			return s.withoutDerivedCommits(exclusive)(do)
		}
		s.dropReadState()
		if e.tombstonesPinned() { // fail early, or every retry would rewrite the store
			return errTombstonePinned
		}
		deleted := e.garbage.deleted.Load()
		if s.OldestRead() < s.System().Applied { // a reader may pin the latest deletions, which are not the purge's
			deleted = 0
		}
		if err := stirAfterKeyChange(s, e, write); err != nil {
			return err
		}
		if err := compactDeleted(ctx, s, e, write); err != nil {
			return err
		}
		e.garbage.markFreed(deleted)
		if err := e.dropTombstones(ctx, write, poll); err != nil {
			return fmt.Errorf("drop tombstones: %w", err)
		}
		if err := e.renewManifest(ctx); err != nil {
			return fmt.Errorf("renew the MANIFEST: %w", err)
		}
		return nil
	})
}

// stirAfterKeyChange makes the next compaction rewrite all tables if any is not under the active encryption key.
func stirAfterKeyChange(s *Store, e *pebbleEngine, write func(func() error) error) error {
	if s.o.Keys == nil {
		return nil
	}
	usage, err := s.KeyUsage()
	if err != nil || usage.StaleTables == 0 {
		return err
	}
	return write(e.stir)
}

// compactDeleted removes every deleted or overwritten row. Such a row is either below a newer table, or in the same table
// as its successor because a reader pinned it. Merging the upper levels into the last removes the first sort, and the
// properties of a table show the second. Other tables are not rewritten.
func compactDeleted(ctx context.Context, s *Store, e *pebbleEngine, write func(func() error) error) error {
	if err := e.flush(); err != nil {
		return err
	}
	levels, err := e.db.SSTables()
	if err != nil {
		return fmt.Errorf("list tables: %w", e.o.readError(err))
	}
	var flushed pebble.SeqNum
	for _, t := range slices.Concat(levels...) {
		flushed = max(flushed, t.LargestSeqNum)
	}
	if err := compactAll(ctx, s, e); err != nil {
		return err
	}
	if levels, err = e.db.SSTables(pebble.WithProperties()); err != nil {
		return fmt.Errorf("list tables: %w", e.o.readError(err))
	}
	var stale []keyRange
	for _, t := range slices.Concat(levels...) {
		hasOldRows := t.Properties.NumDeletions > 0 || t.Properties.SnapshotPinnedKeys > 0
		if hasOldRows && t.SmallestSeqNum <= flushed && !isPadding(t.Largest.UserKey) {
			stale = append(stale, tableRange(t))
		}
	}
	if len(stale) == 0 {
		return nil
	}
	if err := write(func() error { return e.overlap(stale) }); err != nil {
		return err
	}
	return compactAll(ctx, s, e)
}

// CompactAll merges all levels into the last. After [Store.Stir] that rewrites the whole store, so that it holds no row
// twice and none that was deleted before the oldest state that is still read. It may need as much free space as the
// store takes, and works only on disk.
func (s *Store) CompactAll(ctx context.Context) error {
	return withPebble(s, func(e *pebbleEngine) error { return compactAll(ctx, s, e) })
}

func compactAll(ctx context.Context, s *Store, e *pebbleEngine) error {
	if err := e.flush(); err != nil {
		return fmt.Errorf("compact: %w", err)
	}
	if err := e.compact(ctx, []byte{0}, []byte{0xff}, true); err != nil {
		return fmt.Errorf("compact: %w", err)
	}
	s.dropReadState()
	return nil
}

var errReplaced = errors.New("the store was replaced by a snapshot")

// compact compacts a range, and fails once the engine is replaced. Pebble retries the background compaction of a corrupt
// table ahead of any manual one, so the caller would otherwise wait forever and keep the old files on disk.
func (e *pebbleEngine) compact(ctx context.Context, lower, upper []byte, parallel bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(e.inService, cancel)
	defer stop()
	err := e.db.Compact(ctx, lower, upper, parallel)
	if err != nil && e.inService.Err() != nil {
		return errReplaced
	}
	return err
}

// Stir rewrites one row of each table unchanged, so that the next CompactAll reaches every table. A compaction skips
// tables that nothing newer overlaps, and those may hold rows that were deleted while a reader pinned them. Like a
// Batch, it is for the store's single writer.
func (s *Store) Stir() error {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	return withPebble(s, (*pebbleEngine).stir)
}

func (e *pebbleEngine) stir() error {
	levels, err := e.db.SSTables()
	if err != nil {
		return fmt.Errorf("files of the store: %w", err)
	}
	var ranges []keyRange
	for _, t := range slices.Concat(levels...) {
		ranges = append(ranges, tableRange(t))
	}
	return e.overlap(ranges)
}

// overlap writes one key in each range without changing any row. It rewrites a live row if there is one. Otherwise it
// has to delete the first key again, and notes that in purgeProgress.
func (e *pebbleEngine) overlap(ranges []keyRange) (err error) {
	it, err := e.db.NewIter(nil)
	if err != nil {
		return err
	}
	b := e.db.NewBatch()
	defer func() { err = errors.Join(err, it.Close(), b.Close()) }()
	var tombstones []string
	for _, r := range ranges {
		if it.SetBounds(r.lower, r.upper); it.First() {
			err = b.Set(it.Key(), it.Value(), nil)
		} else {
			tombstones = append(tombstones, string(r.lower))
			err = b.Delete(r.lower, nil)
		}
		if err = errors.Join(err, it.Error()); err != nil {
			return fmt.Errorf("row %s: %w", Describe(r.lower), e.o.readError(err))
		}
	}
	if err := b.Commit(pebble.NoSync); err != nil || len(tombstones) == 0 {
		return err
	}
	p := &e.purge
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tombstones = slices.Compact(slices.Sorted(slices.Values(append(tombstones, p.tombstones...))))
	p.tombstoneSeqNum = b.SeqNum() + pebble.SeqNum(b.Count())
	return nil
}

// tombstonesPinned reports whether a snapshot is older than the noted tombstones. No compaction drops them then.
func (e *pebbleEngine) tombstonesPinned() bool {
	p := &e.purge
	p.mu.Lock()
	defer p.mu.Unlock()
	open := e.db.Metrics().Snapshots
	return len(p.tombstones) > 0 && open.Count > 0 && open.EarliestSeqNum < p.tombstoneSeqNum
}

// dropTombstones makes sure that the noted tombstones are gone. One survives a compaction if a snapshot pinned it, or
// if its table overlapped no other and was moved instead of rewritten. Pebble usually rewrites such a table by itself
// within moments. If it does not, the key is deleted and compacted again.
func (e *pebbleEngine) dropTombstones(ctx context.Context, write func(func() error) error, poll <-chan time.Time) error {
	for polls := 1; ; polls++ {
		left, err := e.storedTombstones()
		switch {
		case err != nil || len(left) == 0:
			return err
		case polls%pollsPerTombstoneRetry != 0:
			select {
			case <-poll:
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		case e.tombstonesPinned() || polls > maxTombstoneRetries*pollsPerTombstoneRetry:
			return errTombstonePinned
		}
		if err := write(func() error { return e.overlap(left) }); err != nil {
			return err
		}
		for _, r := range left {
			if err := e.compact(ctx, r.lower, r.upper, false); err != nil {
				return err
			}
		}
	}
}

// storedTombstones forgets the noted tombstones that are gone, and returns the others as ranges of one key.
func (e *pebbleEngine) storedTombstones() (left []keyRange, err error) {
	p := &e.purge
	p.mu.Lock()
	defer p.mu.Unlock()
	it, err := e.db.NewIter(nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	var stored []string
	for _, key := range p.tombstones {
		r := keyRange{lower: []byte(key), upper: extend([]byte(key), 0)}
		it.SetBounds(r.lower, r.upper)
		it.ResetStats()
		// An iterator hides tombstones, but its statistics count them.
		if !it.First() && it.Stats().InternalStats.PointCount > 0 {
			stored, left = append(stored, key), append(left, r)
		}
		if err := it.Error(); err != nil {
			return nil, e.o.readError(err)
		}
	}
	p.tombstones = stored
	return left, nil
}

// renewManifest flushes until Pebble has started two new MANIFEST files, which takes about one small table for each
// table in use. The first new one names only the tables in use. The second makes Pebble delete the original, because it always
// keeps one predecessor.
func (e *pebbleEngine) renewManifest(ctx context.Context) error {
	numbers, err := e.manifests()
	if err != nil {
		return err
	}
	if len(numbers) == 0 {
		return fmt.Errorf("%s has no MANIFEST: %w", e.dir, ErrDamaged)
	}
	stale := numbers[len(numbers)-1]
	e.purge.staleManifest.Store(stale)
	for len(numbers) < 2 || numbers[len(numbers)-2] <= stale {
		if err := errors.Join(ctx.Err(), e.growManifest(ctx, numbers[len(numbers)-1])); err != nil {
			return err
		}
		if numbers, err = e.manifests(); err != nil {
			return err
		}
	}
	return nil
}

// spacePadding is a keyspace without rows, in which each key gets its own table.
const spacePadding = 0x00

// maxPaddingTables bounds one flush of growManifest, which delays the next flush of the writer.
const maxPaddingTables = 256

func isPadding(key []byte) bool { return len(key) > 0 && key[0] == spacePadding }

// growManifest takes the current MANIFEST to maxManifestBytes, and adds and removes tables, which Pebble counts. It
// flushes and compacts deletions of keys that no row has, which changes nothing and needs no coordination with the
// writer. The first key is long, and the MANIFEST gets it twice, as the smallest and the largest of its table.
func (e *pebbleEngine) growManifest(ctx context.Context, current uint64) error {
	missing := int64(0)
	info, err := e.fs.Stat(e.fs.PathJoin(e.dir, fmt.Sprintf("%s%06d", manifestPrefix, current)))
	if err == nil {
		missing = max(0, maxManifestBytes-info.Size())
	} else if !errors.Is(err, fs.ErrNotExist) { // background compactions may have rotated it away
		return err
	}
	suffix := make([]byte, missing/2+1)
	for i := range min(2+e.db.Metrics().Total().TablesCount/4, maxPaddingTables) { // a single table would only be moved
		if err := e.db.Delete(append([]byte{spacePadding, byte(i)}, suffix...), pebble.NoSync); err != nil {
			return err
		}
		suffix = nil
	}
	return e.compact(ctx, []byte{spacePadding}, []byte{spacePadding + 1}, false)
}

const manifestPrefix = "MANIFEST-"

// manifests returns the numbers of the MANIFEST files on disk, in ascending order.
func (e *pebbleEngine) manifests() (numbers []uint64, err error) {
	names, err := e.fs.List(e.dir)
	for _, name := range names {
		digits, ok := strings.CutPrefix(name, manifestPrefix)
		if n, err := strconv.ParseUint(digits, 10, 64); ok && err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// Outdated returns how many obsolete files are still on disk: tables that compactions have replaced, and MANIFEST files
// from before the last Purge. Pebble deletes them shortly, or once the readers of older states have finished.
func (s *Store) Outdated() (files uint64, err error) {
	s.dropReadState() // Pebble may have compacted by itself since the state was made
	err = withPebble(s, func(e *pebbleEngine) error {
		t := e.db.Metrics().Table
		numbers, err := e.manifests()
		stale, _ := slices.BinarySearch(numbers, e.purge.staleManifest.Load()+1)
		files = uint64(t.ObsoleteCount) + uint64(t.ZombieCount) + uint64(stale)
		return err
	})
	return files, err
}

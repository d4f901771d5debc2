//go:build !wasip1

package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
)

const canary = "Zq8xCanaryKey7Wv"

// purgeFixture is a store on disk in which a canary is the boundary key of a table.
type purgeFixture struct {
	*testing.T
	dir string
	s   *Store
}

func newPurgeFixture(t *testing.T) *purgeFixture {
	f := &purgeFixture{T: t, dir: t.TempDir()}
	f.open()
	t.Cleanup(func() { f.must(f.s.Close()) })
	f.commit(func(db *pebble.DB) error { return db.Set(canaryKey(), nil, pebble.NoSync) })
	if !slices.ContainsFunc(f.filesWithCanary(), func(name string) bool { return strings.HasPrefix(name, "MANIFEST") }) {
		t.Fatal("the canary is not a boundary key")
	}
	return f
}

// canaryKey is in a span that gets tables of its own.
func canaryKey() []byte { return append(tenantKey(graph.DefaultTenant, kindNode, 0), canary...) }

func (f *purgeFixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *purgeFixture) open() {
	var err error
	f.s, err = OpenPebble(f.dir, Options{})
	f.must(err)
}

func deleteCanary(db *pebble.DB) error { return db.Delete(canaryKey(), pebble.NoSync) }

// commit makes a change as the next entry, and flushes it.
func (f *purgeFixture) commit(change func(*pebble.DB) error) {
	f.must(withPebble(f.s, func(e *pebbleEngine) error { return change(e.db) }))
	b := f.s.Begin()
	b.System().Applied++
	f.must(errors.Join(b.Commit(), f.s.Flush()))
}

// deletePinned deletes the canary under a reader, so that a compaction keeps it in the last level.
func (f *purgeFixture) deletePinned() {
	reader := f.s.Snapshot()
	defer reader.Close()
	f.commit(deleteCanary)
	f.must(f.s.CompactAll(f.Context()))
}

func (f *purgeFixture) filesWithCanary() (names []string) {
	found, err := remains.Find(f.Context(), f.dir, []string{canary})
	f.must(err)
	for _, path := range found[canary] {
		names = append(names, filepath.Base(path))
	}
	return names
}

func polls() <-chan time.Time { return time.Tick(10 * time.Millisecond) }

func noWriter(do func() error) error { return do() }

// purge does what a node does, and checks the files while the store is still open.
func (f *purgeFixture) purge() {
	f.Helper()
	want := f.s.System()
	f.must(f.s.Purge(f.Context(), noWriter, polls()))
	for began := time.Now(); ; runtime.Gosched() {
		files, err := f.s.Outdated()
		f.must(err)
		if files == 0 {
			break
		}
		if time.Since(began) > time.Minute {
			f.Fatalf("%d obsolete files remain", files)
		}
	}
	if names := f.filesWithCanary(); len(names) > 0 {
		f.Errorf("the deleted key is still in %v", names)
	}
	f.must(f.s.Close())
	f.open()
	if got := f.s.System(); got.Applied != want.Applied {
		f.Errorf("reopened at entry %d, want %d", got.Applied, want.Applied)
	}
}

func TestPurgeRemovesABoundaryKey(t *testing.T) {
	remove := func(f *purgeFixture) { f.commit(deleteCanary) }
	for name, prepare := range map[string]func(*purgeFixture){
		"deleted":                remove,
		"deleted under a reader": (*purgeFixture).deletePinned,
		"with a cached read state": func(f *purgeFixture) {
			f.deletePinned()
			f.s.Snapshot().Close()
		},
		"after a restart": func(f *purgeFixture) {
			remove(f)
			f.must(f.s.Close())
			f.open()
		},
		"among many tables": func(f *purgeFixture) {
			for i := range 12 {
				key := fmt.Appendf([]byte{spaceOutcome}, "%02d", i)
				f.must(withPebble(f.s, func(e *pebbleEngine) error {
					return errors.Join(e.db.Set(key, nil, pebble.NoSync), e.db.Compact(f.Context(), key, extend(key, 0), false))
				}))
			}
			remove(f)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newPurgeFixture(t)
			prepare(f)
			f.purge()
		})
	}
}

// A reader that started after the deletion cannot see the key, but it pins the tombstone that the purge writes.
func TestPurgeFailsWhileAReaderPinsItsTombstone(t *testing.T) {
	t.Parallel()
	f := newPurgeFixture(t)
	older := f.s.Snapshot() // keeps Pebble from dropping the table before the purge has seen it
	f.deletePinned()
	newer := f.s.Snapshot()
	err := f.s.Purge(t.Context(), func(do func() error) error {
		defer older.Close()
		return do()
	}, polls())
	if !errors.Is(err, errTombstonePinned) {
		t.Errorf("got %v, with the key in %v", err, f.filesWithCanary())
	}
	inVain := func(func() error) error { return errors.New("rewriting the store in vain") }
	if err := f.s.Purge(t.Context(), inVain, polls()); !errors.Is(err, errTombstonePinned) {
		t.Errorf("a retry: got %v", err)
	}
	newer.Close()
	f.purge()
}

// Pebble does not rewrite a table of the last level by itself for one tombstone among many rows.
func TestPurgeDropsATombstoneThatPebbleLeaves(t *testing.T) {
	t.Parallel()
	f := newPurgeFixture(t)
	f.commit(func(db *pebble.DB) (err error) {
		for i := range 200 {
			err = errors.Join(err, db.Set(extend(tenantKey(graph.DefaultTenant, kindNode, 0), byte(i)), nil, pebble.NoSync))
		}
		return err
	})
	f.deletePinned()
	f.must(withPebble(f.s, func(e *pebbleEngine) error {
		e.purge.tombstones = []string{string(canaryKey())}
		return e.dropTombstones(t.Context(), noWriter, polls())
	}))
	f.purge()
}

// If a table has a live row, the purge does not write the deleted key again, and newer readers do not delay the purge.
func TestPurgeIgnoresReadersNewerThanTheDeletion(t *testing.T) {
	f := newPurgeFixture(t)
	live := extend(tenantKey(graph.DefaultTenant, kindNode, 0), 0xf0)
	f.commit(func(db *pebble.DB) error { // in one table
		return errors.Join(db.Set(canaryKey(), nil, pebble.NoSync), db.Set(live, nil, pebble.NoSync))
	})
	f.deletePinned()
	reader := f.s.Snapshot()
	err := f.s.Purge(t.Context(), noWriter, polls())
	reader.Close()
	f.must(err)
	f.purge()
}

// The canary is the 16 bytes of an id, as a pack holds it, in a row between two that stay.
func TestPurgeRemovesARowFromItsPack(t *testing.T) {
	f := &purgeFixture{T: t, dir: t.TempDir()}
	f.open()
	t.Cleanup(func() { f.must(f.s.Close()) })
	commit(t, f.s, func(b *Batch) {
		b.System().FeatureLevel = packLevel
		for i, id := range []string{packedID(0), unpackUUID([]byte(canary)), packedID(2)} {
			b.PutOutcome(1, [16]byte{15: byte(i)}, 5, []byte("$"+id))
		}
	})
	if f.must(f.s.Flush()); len(f.filesWithCanary()) == 0 {
		t.Fatal("the canary is in no file")
	}
	commit(t, f.s, func(b *Batch) { b.PutOutcome(1, [16]byte{15: 1}, 5, nil) })
	f.purge()
}

// fillTables stores rows that do not compress, in several tables of the last level, and returns their keys.
func (f *purgeFixture) fillTables(megabytes int) (keys [][]byte) {
	r := rand.NewChaCha8([32]byte{})
	for i := range megabytes * 64 {
		keys = append(keys, positionKey(graph.DefaultTenant, kindState, graph.Position(i)))
	}
	for range 2 { // so that the compaction rewrites the tables instead of moving them
		f.commit(func(db *pebble.DB) (err error) {
			value := make([]byte, 16<<10)
			for _, key := range keys {
				_, _ = r.Read(value) // it never fails
				err = errors.Join(err, db.Set(key, value, pebble.NoSync))
			}
			return err
		})
	}
	f.commit(deleteCanary)
	f.purge()
	return keys
}

func (f *purgeFixture) tables() (names map[string]bool) {
	f.must(withPebble(f.s, func(e *pebbleEngine) (err error) {
		names, err = tableNames(e.db)
		return err
	}))
	return names
}

//test:norace
func TestPurgeRewritesOnlyTheTablesWithDeletedRows(t *testing.T) {
	t.Parallel()
	f := newPurgeFixture(t)
	keys := f.fillTables(12)
	before := f.tables()
	defer f.s.AlignTables()()
	f.commit(func(db *pebble.DB) error {
		return errors.Join(db.Delete(keys[1], pebble.NoSync), db.Delete(keys[len(keys)-2], pebble.NoSync))
	})
	f.purge()
	rewritten := len(before)
	for name := range f.tables() {
		if before[name] {
			rewritten--
		}
	}
	if len(before) < 12 || rewritten != 3 {
		t.Errorf("rewrote %d of %d tables, want those of the two rows and of the system row", rewritten, len(before))
	}
}

// An overwritten value leaves no tombstone, and a reader may have pinned it in any level.
//
//test:norace
func TestPurgeRemovesOverwrittenValuesAfterAnyHistory(t *testing.T) {
	t.Parallel()
	f := newPurgeFixture(t)
	keys := f.fillTables(3)
	keys = append(keys, positionKey(graph.DefaultTenant+1, kindState, 1)) // its table overlaps no other, and is moved
	for history := range 16 {
		key := keys[history%2*(len(keys)-1)]
		f.must(withPebble(f.s, func(e *pebbleEngine) error { return e.db.Set(key, []byte(canary), pebble.NoSync) }))
		if history&2 != 0 {
			f.must(f.s.CompactAll(t.Context()))
		}
		reader := f.s.Snapshot()
		f.commit(func(db *pebble.DB) error { return db.Set(key, []byte("redacted"), pebble.NoSync) })
		if history&4 != 0 {
			f.must(f.s.CompactAll(t.Context()))
		}
		reader.Close()
		if history&8 != 0 {
			f.must(f.s.Close())
			f.open()
		}
		if len(f.filesWithCanary()) == 0 {
			t.Errorf("history %04b: the canary is in no file", history)
		}
		f.purge()
	}
}

//go:build !wasip1

package store

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// No ordinary compaction returns to a table of the last level in which a reader once pinned deleted rows.
func TestReclaimReachesRowsThatAReaderPinned(t *testing.T) {
	f := newPurgeFixture(t)
	f.commit(func(db *pebble.DB) (err error) { // enough live rows around the canary for Pebble to leave the table alone
		for i := range 200 {
			err = errors.Join(err, db.Set(extend(canaryKey()[:tenantPrefixBytes], byte(i)), nil, pebble.NoSync))
		}
		return err
	})
	f.deletePinned()
	f.must(f.s.Reclaim(t.Context(), func(uint64) error { return nil }, noWriter))
	f.must(withPebble(f.s, func(e *pebbleEngine) error {
		levels, err := e.db.SSTables(pebble.WithProperties())
		for level, tables := range levels {
			if left := withTombstones(tables); len(left) > 0 {
				t.Errorf("level %d has tombstones in %q", level, left)
			}
		}
		return err
	}))
}

func TestCompactionStepsCoverEveryKey(t *testing.T) {
	var tables []pebble.SSTableInfo
	for _, first := range []byte{9, 3, 3, 3, 5, 7, 1} {
		var table pebble.SSTableInfo
		table.Size, table.Smallest.UserKey = 10, []byte{first}
		tables = append(tables, table)
	}
	steps, end := compactionSteps(tables, 20), []byte{0}
	for _, s := range steps {
		if !bytes.Equal(s.lower, end) || bytes.Compare(s.lower, s.upper) >= 0 {
			t.Fatalf("steps %v have a gap or an empty range", steps)
		}
		end = s.upper
	}
	if len(steps) != 4 || !bytes.Equal(end, []byte{0xff}) {
		t.Errorf("got %v, want 4 steps up to ff", steps)
	}
}

// A row that moves to another pack frees nothing. If it counted, a node that only takes writes would compact its store.
func TestRewrittenPacksAreNoGarbage(t *testing.T) {
	var garbage [2]int64
	for i, level := range []uint32{1, packLevel} {
		s := engines()["pebble"](t)
		deleted := &s.current.engine.(*pebbleEngine).garbage.deleted
		for n := range byte(20) {
			commit(t, s, func(b *Batch) {
				b.System().FeatureLevel = level
				b.PutOutcome(1, [16]byte{15: 2 * n}, 5, make([]byte, 100))
				b.PutOutcome(1, [16]byte{15: 2*n + 5}, 5, make([]byte, 100))
			})
		}
		if n := deleted.Load(); n != 0 {
			t.Errorf("level %d: %d bytes of garbage without a deletion", level, n)
		}
		commit(t, s, func(b *Batch) {
			if n, err := b.ExpireOutcomes(5, 7); n != 7 || err != nil {
				t.Errorf("level %d: expired %d records, %v; want 7", level, n, err)
			}
		})
		garbage[i] = deleted.Load()
	}
	if garbage[0] != garbage[1] || garbage[0] < 700 {
		t.Errorf("%d bytes of garbage without packs and %d with them, want the same and at least 700", garbage[0], garbage[1])
	}
}

func TestMergingAnIndexLeavesNoGarbageToReclaim(t *testing.T) {
	f := newPurgeFixture(t)
	key := DerivedKey(1, graph.DefaultTenant, []byte("page"))
	for _, change := range []func(*DerivedBatch){
		func(b *DerivedBatch) { b.Set(key, make([]byte, 1<<20)) },
		func(b *DerivedBatch) { b.Delete(key) },
	} {
		sn := f.s.Snapshot()
		b, err := sn.Derived()
		f.must(err)
		b.Sets = []DerivedSet{{FirstKind: 1, LastKind: 1, Version: 1}}
		change(b)
		f.must(b.Commit())
		sn.Close()
	}
	garbage, _, err := f.s.Garbage()
	if f.must(err); garbage >= 1<<20 {
		t.Errorf("the store counts %d bytes of garbage", garbage)
	}
}

//go:build !wasip1

package store

import (
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// flushFixture writes rows of several kinds to a store.
type flushFixture struct {
	*testing.T
	disk   *vfs.MemFS
	s      *Store
	e      *pebbleEngine
	random *rand.ChaCha8
	rows   uint64
}

func newFlushFixture(t *testing.T, o Options) *flushFixture {
	disk := vfs.NewMem()
	s, err := openPebble(disk, crashDir, o)
	noError(t, err)
	e := s.current.engine.(*pebbleEngine)
	return &flushFixture{T: t, disk: disk, s: closing(t, s), e: e, random: rand.NewChaCha8([32]byte{1})}
}

// write adds a row of each kind. Their keys ascend, except for node ids and the session index, where they are random.
func (f *flushFixture) write(value []byte, kinds ...byte) {
	for _, kind := range kinds {
		f.rows++
		at := f.rows
		if kind == kindNodeID || kind == kindSession {
			at = f.random.Uint64()
		}
		noError(f, f.e.db.Set(positionKey(graph.DefaultTenant, kind, graph.Position(at)), value, pebble.NoSync))
	}
}

// flush returns once the compactions and the drain that follow the flush have ended. It needs a bubble of synctest.
func (f *flushFixture) flush() {
	noError(f, f.e.flush())
	synctest.Wait()
}

// flushTables adds tables of one node each to L0, in one flush.
func (f *flushFixture) flushTables(n int) {
	var keys []string
	for range n {
		f.rows++
		key := positionKey(graph.DefaultTenant, kindNode, graph.Position(f.rows))
		keys = append(keys, string(key))
		noError(f, f.e.db.Set(key, nil, pebble.NoSync))
	}
	f.e.boundaries.keys.Store(&keys)
	noError(f, f.e.flush())
	f.e.boundaries.keys.Store(nil)
}

func (f *flushFixture) wantAllRows() {
	f.Helper()
	it, err := f.e.db.NewIter(&pebble.IterOptions{LowerBound: []byte{spaceTenant}})
	noError(f, err)
	var rows uint64
	for it.First(); it.Valid(); it.Next() {
		rows++
	}
	noError(f, it.Close())
	if rows != f.rows {
		f.Errorf("got %d rows, want %d", rows, f.rows)
	}
}

func TestTheDrainMergesSmallAscendingTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlushFixture(t, testOptions(t))
		const flushes = 2 * maxL0Tables
		for i := range flushes {
			f.write([]byte("value"), kindNode)
			f.flush()
			if n := f.s.L0Tables(); n >= maxL0Tables {
				t.Fatalf("L0 has %d tables after flush %d", n, i)
			}
		}
		if below := f.e.db.Metrics().Total().TablesCount - f.s.L0Tables(); below > 4 {
			t.Errorf("%d tables are below L0 after %d flushes of a few bytes, want at most 4", below, flushes)
		}
		f.wantAllRows()
	})
}

func TestAStaircaseOfTablesStaysLow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlushFixture(t, testOptions(t))
		f.write(nil, kindNode)
		var highest int32
		for range 5 * maxSublevels {
			f.rows-- // each flush rewrites the last row of the previous one
			f.write(nil, kindNode, kindNode)
			f.flush()
			highest = max(highest, f.e.db.Metrics().Levels[0].Sublevels)
		}
		if highest != maxSublevels-1 {
			t.Errorf("L0 had up to %d sublevels, want %d", highest, maxSublevels-1)
		}
		f.wantAllRows()
	})
}

func TestTheDrainYieldsToAPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlushFixture(t, testOptions(t))
		f.e.purge.running.Lock()
		f.flushTables(maxL0Tables)
		synctest.Wait()
		during := f.s.L0Tables()
		f.e.purge.running.Unlock()
		f.flushTables(1)
		synctest.Wait()
		if after := f.s.L0Tables(); during != maxL0Tables || after != keptL0Tables {
			t.Errorf("L0 has %d tables during a purge and %d after it, want %d and %d", during, after, maxL0Tables, keptL0Tables)
		}
		f.wantAllRows()
	})
}

// Each round closes the store at another point of its drain, which has a step for each tenant.
func TestAStoreClosesDuringItsDrain(t *testing.T) {
	for moved := range int64(8) {
		f := newFlushFixture(t, testOptions(t))
		var keys []string
		for tenant := range graph.Tenant(maxL0Tables) {
			key := positionKey(tenant, kindEdge, 1)
			keys = append(keys, string(key))
			noError(t, f.e.db.Set(key, nil, pebble.NoSync))
		}
		f.e.boundaries.keys.Store(&keys)
		noError(t, f.e.flush())
		for f.s.L0Tables() > maxL0Tables-moved {
			runtime.Gosched()
		}
		noError(t, f.s.Close())
	}
}

// Pebble retries the compaction of a corrupt table ahead of any step, so only cancellation ends the drain.
func TestACorruptStoreClosesDuringItsDrain(t *testing.T) {
	o := testOptions(t)
	failed := make(chan struct{})
	o.OnError = func(error) {
		select {
		case failed <- struct{}{}:
		default:
		}
	}
	f := newFlushFixture(t, o)
	for i := range 4 * mergedSublevels {
		noError(t, f.e.db.Set([]byte{spaceDerived, 9}, []byte("value"), pebble.NoSync))
		noError(t, f.e.flush())
		if i == 0 {
			levels, err := f.e.db.SSTables()
			noError(t, err)
			flipBit(t, f.disk, f.disk.PathJoin(f.e.dir, levels[0][0].BackingSSTNum.String()+".sst"), int(storefs.HeaderBytes)+1)
		}
	}
	f.flushTables(maxL0Tables)
	for range 10 { // lets the drain reach its first step
		<-failed
	}
	noError(t, f.s.Close())
}

func TestDrainSteps(t *testing.T) {
	key := func(kind byte, at uint64) []byte { return positionKey(graph.DefaultTenant, kind, graph.Position(at)) }
	table := func(kind byte, first, last, size uint64) (t pebble.SSTableInfo) {
		t.Smallest.UserKey = key(kind, first)
		t.Largest.UserKey = key(kind, last)
		t.Size = size
		return t
	}
	node := func(first, last, size uint64) pebble.SSTableInfo { return table(kindNode, first, last, size) }
	type tables = []pebble.SSTableInfo
	const large = minMovedBytes
	for name, tt := range map[string]struct {
		old, below tables
		want       [][2]uint64 // the first and the last position of each step
	}{
		"large tables move alone": {old: tables{node(1, 2, large), node(3, 4, large)}, want: [][2]uint64{{1, 1}, {3, 3}}},
		"small tables merge": {
			old:  tables{node(1, 2, large), node(3, 4, 1), node(5, 6, 1), node(7, 8, 1)},
			want: [][2]uint64{{1, 1}, {3, 7}},
		},
		"overlapping tables take one step": {old: tables{node(1, 3, 1), node(3, 9, 1), node(5, 6, 1)}, want: [][2]uint64{{1, 1}}},
		"kinds stay apart":                 {old: tables{node(1, 2, 1), table(kindEdge, 3, 4, 1)}, want: [][2]uint64{{1, 1}, {3, 3}}},
		"no merge across much data": {
			old: tables{node(1, 2, 1), node(8, 9, 1)}, below: tables{node(4, 5, maxMergedBytes)},
			want: [][2]uint64{{1, 1}, {8, 8}},
		},
	} {
		// The other tables are one group that the old ones precede. Its step is the last.
		l0 := slices.Clone(tt.old)
		for i := len(l0); i < maxL0Tables; i++ {
			other := table(kindSession, 0, 1, 1)
			other.LargestSeqNum = pebble.SeqNum(i)
			l0 = append(l0, other)
		}
		if steps := drainSteps([]tables{slices.Clone(l0[1:]), tt.below}); len(steps) > 0 {
			t.Errorf("%s: %d steps below the limit", name, len(steps))
		}
		var got [][2]uint64
		for _, step := range drainSteps([]tables{l0, tt.below}) {
			first := binary.BigEndian.Uint64(step.lower[tenantPrefixBytes:])
			last := binary.BigEndian.Uint64(step.upper[tenantPrefixBytes:])
			got = append(got, [2]uint64{first, last})
		}
		if diff := cmp.Diff(append(tt.want, [2]uint64{}), got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

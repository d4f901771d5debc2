//go:build !wasip1

package store

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

func testLookupPrefix(i int) []byte {
	sum := sha256.Sum256(fmt.Append(nil, i))
	return lookupPrefix(graph.Tenant(1+i%3), graph.Position(i%2), sum[:graph.LookupKeyBytes])
}

// reopenedWithLookups returns a store whose filter has none of its lookup rows yet.
func reopenedWithLookups(t *testing.T, rows int) *purgeFixture {
	f := &purgeFixture{T: t, dir: t.TempDir()}
	f.open()
	t.Cleanup(func() { f.must(f.s.Close()) })
	commit(t, f.s, func(b *Batch) {
		for i := range rows {
			b.rows.set(be64(testLookupPrefix(i), 1), nil)
		}
	})
	f.must(f.s.Close())
	f.open()
	return f
}

func TestTheLookupFilterIsFilledWithoutFurtherCommits(t *testing.T) {
	const rows = 20 * rowsPerFill
	for name, duringFill := range map[string]func(*purgeFixture){
		"undisturbed": func(*purgeFixture) {},
		"restart": func(f *purgeFixture) {
			f.must(f.s.Close())
			f.open()
			commit(f.T, f.s, func(*Batch) {})
		},
		"install": func(f *purgeFixture) {
			checkpoint, err := f.s.OpenCheckpoint()
			f.must(err)
			staged, err := f.s.Stage(checkpoint)
			f.must(err)
			f.must(checkpoint.Close())
			f.must(f.s.Install(staged, f.s.System().Applied, 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := reopenedWithLookups(t, rows)
			commit(t, f.s, func(*Batch) {})
			duringFill(f)
			f.must(withPebble(f.s, func(e *pebbleEngine) error {
				e.background.Wait()
				if !e.lookups.Load().complete.Load() {
					t.Error("the filter is incomplete")
				}
				for i := range rows {
					if e.lookups.Load().excludes(testLookupPrefix(i)) {
						return fmt.Errorf("the filter excludes the stored key %d", i)
					}
				}
				return nil
			}))
		})
	}
}

func TestTheLookupFilterExcludesOnlyAbsentKeys(t *testing.T) {
	const rows = 3 * rowsPerFill
	prefix := testLookupPrefix
	f := reopenedWithLookups(t, rows)
	older := f.s.Snapshot()
	defer older.Close()
	wantRow := func(sn *Snapshot, i int) {
		for _, cut := range []int{0, 8, 9} {
			key := prefix(i)
			c, err := sn.reader().open(prefixRange(key[:len(key)-cut]), false)
			f.must(err)
			if !c.first() || sn.reader().lacks(key[:len(key)-cut]) {
				t.Errorf("key %d is not found without its last %d bytes", i, cut)
			}
			c.close()
		}
	}
	for step := range 5 { // the filter becomes complete meanwhile
		commit(t, f.s, func(b *Batch) {
			b.rows.remove(be64(prefix(step), 1))
			b.rows.set(be64(prefix(rows+step), 1), nil)
		})
		for i := range rows {
			wantRow(older, i)
		}
		newer := f.s.Snapshot()
		wantRow(newer, rows+step)
		newer.Close()
	}
	sought := 0
	f.must(withPebble(f.s, func(e *pebbleEngine) error {
		e.background.Wait()
		for i := range 1000 {
			if !e.lookups.Load().excludes(prefix(2*rows + i)) {
				sought++
			}
		}
		return nil
	}))
	if sought > 10 {
		t.Errorf("%d of 1000 absent keys are sought in the engine", sought)
	}
}

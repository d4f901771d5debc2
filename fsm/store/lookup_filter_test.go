//go:build !wasip1

package store

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

func TestTheLookupFilterExcludesOnlyAbsentKeys(t *testing.T) {
	const rows = 3 * rowsPerFill
	prefix := func(i int) []byte {
		sum := sha256.Sum256(fmt.Append(nil, i))
		return lookupPrefix(graph.Tenant(1+i%3), graph.Position(i%2), sum[:graph.LookupKeyBytes])
	}
	f := &purgeFixture{T: t, dir: t.TempDir()}
	f.open()
	defer func() { f.must(f.s.Close()) }()
	commit(t, f.s, func(b *Batch) {
		for i := range rows {
			b.rows.set(be64(prefix(i), 1), nil)
		}
	})
	f.must(f.s.Close())
	f.open()
	older := f.s.Snapshot()
	defer older.Close()
	wantRow := func(sn *Snapshot, i int) {
		for _, cut := range []int{0, 8, 9} {
			key := prefix(i)
			c, err := sn.reader().open(prefixRange(key[:len(key)-cut]), false)
			f.must(err)
			if !c.first() {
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
		for i := range 1000 {
			if !e.lookups.excludes(prefixRange(prefix(2*rows + i))) {
				sought++
			}
		}
		return nil
	}))
	if sought > 10 {
		t.Errorf("%d of 1000 absent keys are sought in the engine", sought)
	}
}

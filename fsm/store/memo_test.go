package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// rowsFrom returns what a cursor yields after a seek or, without a key, from its start.
func rowsFrom(t *testing.T, rows reader, r keyRange, reverse bool, key []byte) (all []string) {
	t.Helper()
	c, err := rows.open(r, reverse)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	ok := c.first()
	if key != nil {
		ok = c.seek(key)
	}
	for ; ok; ok = c.next() {
		value, err := c.value()
		all = append(all, fmt.Sprintf("%x=%x %v", c.key(), value, err))
	}
	return all
}

func TestAMemoReadsAsItsState(t *testing.T) {
	eachEngine(t, func(t *testing.T, s *Store) {
		rng := rand.New(rand.NewPCG(1, 1))
		keyOf := func(node graph.Position) []byte { // nodes 1 and 2 have few edges, and node 3 too many for a group
			edge := graph.Position(rng.IntN(int(node * node * node * node)))
			return adjacencyKey(1, kindIn, node, 1, edge)
		}
		commit(t, s, func(b *Batch) {
			for range 600 {
				key := keyOf(graph.Position(1 + rng.IntN(3)))
				key[tenantPrefixBytes+8] += byte(rng.IntN(3))
				b.rows.set(key, []byte("xy")[:rng.IntN(3)])
			}
		})
		sn := s.Snapshot()
		defer sn.Close()
		plain := sn.reader()
		counted := &countingReader{reader: plain}
		m := &memo{reader: counted, loadsGroups: true, keepsRows: true}
		for range 500 {
			node := graph.Position(1 + rng.IntN(4))
			key, prefix := keyOf(node), adjacencyPrefix(1, kindIn, node)
			want, exists, _ := plain.get(key)
			if got, ok, err := m.get(key); err != nil || ok != exists || !bytes.Equal(got, want) {
				t.Fatalf("get %x: %x, %v, %v; want %x, %v", key, got, ok, err, want, exists)
			}
			r := []keyRange{
				prefixRange(prefix), prefixRange(extend(prefix, 2)), {key, successor(prefix)}, {prefix, key}, {key, nil},
			}[rng.IntN(5)]
			reverse, seek := rng.IntN(2) == 0, [][]byte{nil, keyOf(node)}[rng.IntN(2)]
			if got, want := rowsFrom(t, m, r, reverse, seek), rowsFrom(t, plain, r, reverse, seek); !slices.Equal(got, want) {
				t.Fatalf("range %x, reverse %v, seek %x:\ngot  %v\nwant %v", r, reverse, seek, got, want)
			}
		}
		for node, want := range map[graph.Position]int{2: 0, 3: 1} {
			counted.opened = 0
			rowsFrom(t, m, prefixRange(adjacencyPrefix(1, kindIn, node)), false, nil)
			if counted.opened != want {
				t.Errorf("node %d: %d cursors were opened, want %d", node, counted.opened, want)
			}
		}
	})
}

package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// engineRows returns the rows as the engine holds them.
func engineRows(t testing.TB, s *Store) (rows []*write) {
	t.Helper()
	stored := s.current.engine.live()
	err := scan(stored, keyRange{lower: []byte{0}}, func(key, value []byte) (bool, error) {
		rows = append(rows, &write{key: bytes.Clone(key), value: bytes.Clone(value)})
		return true, nil
	})
	if err := errors.Join(err, stored.close()); err != nil {
		t.Fatal(err)
	}
	return rows
}

// packGame writes rows that the digest does not cover, in and around a few segments, to a store and to a map.
type packGame struct {
	*testing.T
	rng  *rand.Rand
	want map[string]string
}

// key returns a key, which is sometimes shorter than its segment, or of a keyspace that is never packed.
func (g packGame) key() []byte {
	n := uint64(g.rng.IntN(90) + 220)
	keys := [][]byte{
		feedKey(EventKey{Revision: graph.Revision(n)}),
		adjacencyKey(1, kindOut, graph.Position(n), 1, graph.Position(g.rng.IntN(2))),
		adjacencyKey(1, kindIn, graph.Position(n), 1, 1),
		appendPlace(append(attributePrefix(1, 7, "a\x00"[:1+n%2]), 2), graph.Place{Time: int64(n << 26), Position: 1}),
	}
	key := keys[g.rng.IntN(len(keys))]
	if g.rng.IntN(8) == 0 {
		key = key[:tenantPrefixBytes+g.rng.IntN(len(key)-tenantPrefixBytes)]
	}
	return key
}

func (g packGame) value() string {
	id := fmt.Sprintf("$%08x-0000-4000-8000-000000000000", g.rng.Uint32())
	values := []string{"", "", "\x01", "\x01" + id, "\x01$" + id + id + "$", "\x01" + strings.Repeat("x", g.rng.IntN(maxPackBytes*5/4))}
	return values[g.rng.IntN(len(values))]
}

func (g packGame) write(b *Batch) {
	removals := g.rng.IntN(4)
	for range 1 + g.rng.IntN(1<<g.rng.IntN(10)) {
		key := g.key()
		if g.rng.IntN(3) < removals {
			b.rows.remove(key)
			delete(g.want, string(key))
		} else {
			g.want[string(key)] = g.value()
			b.rows.set(key, []byte(g.want[string(key)]))
		}
	}
}

// compare reads single keys, and moves cursors over random ranges in both directions.
func (g packGame) compare(rows reader) {
	all := slices.Sorted(maps.Keys(g.want))
	for range 12 {
		key := g.key()
		want, there := g.want[string(key)]
		if got, ok, err := rows.get(key); err != nil || ok != there || string(got) != want || ok && got == nil {
			g.Fatalf("get %x: %q, %v, %v; want %q, %v", key, got, ok, err, want, there)
		}
		ends := [][]byte{g.key(), g.key()}
		slices.SortFunc(ends, bytes.Compare)
		r, reverse := keyRange{ends[0], ends[1]}, g.rng.IntN(2) == 0
		if g.rng.IntN(8) == 0 {
			r.upper = nil
		}
		inRange := slices.DeleteFunc(slices.Clone(all), func(k string) bool { return k < string(r.lower) || r.upper != nil && k >= string(r.upper) })
		if reverse {
			slices.Reverse(inRange)
		}
		c, err := rows.open(r, reverse)
		if err != nil {
			g.Fatal(err)
		}
		g.follow(c, c.first(), inRange)
		for range 3 {
			to := g.key()
			g.follow(c, c.seek(to), slices.DeleteFunc(slices.Clone(inRange), func(k string) bool { return k < string(to) != reverse }))
		}
		c.close()
	}
}

// follow moves a cursor over the first 40 of the wanted keys, or to their end.
func (g packGame) follow(c cursor, ok bool, want []string) {
	for _, key := range want[:min(len(want), 40)] {
		if !ok {
			g.Fatalf("the cursor ends before %x: %v", key, c.err())
		}
		if value, err := c.value(); err != nil || string(c.key()) != key || string(value) != g.want[key] {
			g.Fatalf("the cursor is at %x = %q, %v; want %x = %q", c.key(), value, err, key, g.want[key])
		}
		ok = c.next()
	}
	if ok != (len(want) > 40) || c.err() != nil {
		g.Fatalf("after %d of %d keys the cursor moved: %v, %v", min(len(want), 40), len(want), ok, c.err())
	}
}

//test:norace
func TestPackedRowsReadAsAMap(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			eachEngine(t, func(t *testing.T, s *Store) {
				g, packs := packGame{t, rand.New(rand.NewPCG(seed, 1)), map[string]string{}}, 0
				plain := int(seed%2) * 5 // batches at level 1
				for n := range 30 {
					commit(t, s, func(b *Batch) {
						if n >= plain {
							b.System().FeatureLevel = packLevel
						}
						g.write(b)
					})
					sn := s.Snapshot()
					g.compare(sn.reader())
					sn.Close()
					for _, row := range engineRows(t, s) {
						if isPack(row.value) {
							packs++
						}
					}
					if n < plain && packs > 0 {
						t.Fatal("a pack was written at feature level 1")
					}
				}
				if packs == 0 {
					t.Error("no pack was written at feature level 2")
				}
			})
		})
	}
}

// countingReader counts the cursors that are opened.
type countingReader struct {
	reader
	opened int
}

func (r *countingReader) open(k keyRange, reverse bool) (cursor, error) {
	r.opened++
	return r.reader.open(k, reverse)
}

func TestAppendsToAKnownSegmentSeekNothing(t *testing.T) {
	stored, spans := &countingReader{reader: newMemoryEngine().live()}, segmentSpans{}
	for _, step := range []struct{ position, opened int }{{5, 1}, {7, 1}, {3, 1}, {7, 2}, {3, 3}, {4, 4}, {256, 5}} {
		w := &write{key: adjacencyKey(1, kindOut, graph.Position(step.position), 1, 1)}
		if _, err := new(packer).pack(stored, spans, []*write{w}); err != nil || stored.opened != step.opened {
			t.Errorf("position %d: %d seeks so far, %v; want %d", step.position, stored.opened, err, step.opened)
		}
	}
}

func packedID(n int) string { return fmt.Sprintf("0190f3c2-7e1a-8c3b-9d4e-5f60718293%02x", n) }

// packedStore writes n rows of every kind that is packed, in one batch.
func packedStore(t testing.TB, s *Store, n int) {
	commit(t, s, func(b *Batch) {
		b.System().FeatureLevel = packLevel
		x := b.Tx(1)
		for i := range n {
			at := x.NextPosition()
			x.PutNode(graph.NodeRecord{Created: 3, Modified: 3, Position: at}, testPrompt(at, "text"))
			x.PutEdge(graph.EdgeRecord{Created: 3, Modified: 3, Position: x.NextPosition(), From: at, To: at}, &pb.Edge{Id: packedID(i), Type: 9})
			b.PutEvent(EventKey{3, uint32(i)}, 1, 0, pb.EventType_EVENT_TYPE_NODE_CREATED, []byte("$"+packedID(i)))
			b.PutOutcome(1, [16]byte{1: 1, 15: byte(i)}, 5, []byte("$"+packedID(i)))
		}
	})
}

func TestPacksAreAsTheyEverWere(t *testing.T) {
	eachEngine(t, func(t *testing.T, s *Store) {
		packedStore(t, s, 2)
		var text strings.Builder
		for _, row := range engineRows(t, s) {
			if isPack(row.value) {
				fmt.Fprintf(&text, "%s\n\t%x %x\n\t%x\n", Describe(row.key), row.key[:segmentLen(row.key)], row.key[segmentLen(row.key):], row.value)
			}
		}
		golden(t, "packs.golden", text.String())
	})
}

// The first, a middle and the last row of a pack, whose key is the pack's.
func TestNothingOfARemovedRowStaysInAPack(t *testing.T) {
	for i := range 3 {
		s := closing(t, OpenMemory())
		packedStore(t, s, 3)
		id, _ := packUUID(packedID(i))
		traces := func() (n int) {
			for _, row := range engineRows(t, s) {
				both := slices.Concat(row.key, row.value)
				n += bytes.Count(both, id[:]) + bytes.Count(both, []byte(packedID(i)))
			}
			return n
		}
		if traces() < 3 {
			t.Fatalf("row %d: found %d traces before the removal, want at least 3", i, traces())
		}
		commit(t, s, func(b *Batch) {
			b.Tx(1).RemoveEdge(mustEdge(t, b, packedID(i)))
			b.SetEvent(EventKey{3, uint32(i)}, nil)
			if err := b.RemoveOutcome(1, [16]byte{1: 1, 15: byte(i)}); err != nil {
				t.Fatal(err)
			}
		})
		if n := traces(); n > 0 {
			t.Errorf("row %d: found %d traces after the removal", i, n)
		}
	}
}

func TestCorruptPacksAreErrors(t *testing.T) {
	first, middle, last := positionKey(1, kindEdge, 2), positionKey(1, kindEdge, 3), positionKey(1, kindEdge, 4)
	pack := func(keys ...[]byte) []byte {
		var rows []packRow
		for _, key := range keys {
			rows = append(rows, packRow{key: key, value: encodeEdge(graph.EdgeRecord{})})
		}
		return new(packer).encode(rows)
	}
	whole := pack(first, last)
	cases := map[string][2][]byte{
		"out of order":        {last, pack(middle, first, last)},
		"other last key":      {last, pack(first, middle)},
		"leaves its segment":  {last, pack(positionKey(1, kindEdge, 1<<8), last)},
		"overlaps":            {middle, encodeEdge(graph.EdgeRecord{})},
		"truncated UUID":      {last, {packFormat, 13, 1, 4, 3, 1, rowFormat, 7}},
		"shares too much key": {last, {packFormat, 99, 1, 4, 0}},
	}
	for n := 1; n < len(whole); n++ {
		cases[fmt.Sprint("cut after ", n)] = [2][]byte{last, whole[:n]}
	}
	for name, row := range cases {
		s := closing(t, OpenMemory())
		packedStore(t, s, 2)
		write1(t, s, row[0], row[1])
		sn := s.Snapshot()
		if _, err := sn.Digest(); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "edge at position") {
			t.Errorf("%s: a scan returned %v, want corruption that names an edge", name, err)
		}
		found := false
		if _, err := sn.Check(CheckOptions{Report: func(f Finding) { found = found || f.Fault == FaultRead }}); err != nil || !found {
			t.Errorf("%s: a check found no unreadable row: %v", name, err)
		}
		sn.Close()
		if name == "overlaps" || name == "truncated UUID" { // a write does not look at either
			continue
		}
		b := s.Begin()
		b.rows.remove(first)
		b.rows.write(first).known = true // so that only the packer reads the pack
		b.rows.write(first).before = encodeEdge(graph.EdgeRecord{})
		b.rows.set(last, encodeEdge(graph.EdgeRecord{}))
		if err := b.Commit(); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: a write over the pack returned %v, want corruption", name, err)
		}
	}
}

func FuzzShortValuesExpandToThemselves(f *testing.F) {
	id := "$" + packedID(1)
	for _, value := range []string{"", "$", id, id[:uuidText], id + id, "$" + id + "x", strings.ToUpper(id)} {
		f.Add([]byte(value))
	}
	for c := range 256 {
		f.Add([]byte(id[:2] + string([]byte{byte(c)}) + id[3:]))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		if got, err := appendExpanded(nil, appendShort(nil, value)); err != nil || !bytes.Equal(got, value) {
			t.Errorf("%q became %q, %v", value, got, err)
		}
	})
}

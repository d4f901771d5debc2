package derived

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

func emptyTx(t *testing.T) *Tx {
	sn := store.OpenMemory().Snapshot()
	t.Cleanup(sn.Close)
	return must(newTx(sn, must(sn.Derived()), 1))
}

func scanned(scan func(*Tx, Range, func(key, value []byte) (bool, error)) error, tx *Tx, r Range) (rows []Row) {
	must(0, scan(tx, r, func(key, value []byte) (bool, error) {
		rows = append(rows, Row{bytes.Clone(key), bytes.Clone(value)})
		return true, nil
	}))
	return rows
}

//test:norace
func TestGroupedRowsReadAsPlainOnesAndEqualARebuild(t *testing.T) {
	g := Grouped{Kind: 1, PrefixBytes: 1}
	random := rand.New(rand.NewPCG(1, 1))
	key := func() []byte { return []byte{byte(random.IntN(2)), byte(random.IntN(3)), byte(random.IntN(3))} }
	grouped, plain := emptyTx(t), emptyTx(t)
	form := func() int { return min(len(must(grouped.Get(g.Kind, []byte{0}))), 2) } // absent, split or joined
	transitions := map[[2]int]bool{}
	for step := range 1000 {
		wantEqual := func(what string, got, want []Row) {
			if !slices.EqualFunc(got, want, func(a, b Row) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) }) {
				t.Fatalf("step %d, %s: got %.4x, want %.4x", step, what, got, want)
			}
		}
		var changes []Row
		deletions := random.IntN(3)
		for range random.IntN(60) {
			c := Row{Key: key()}
			if random.IntN(2) >= deletions {
				c.Value = bytes.Repeat([]byte{byte(step)}, random.IntN(maxGroupBytes/3))
			}
			plain.Put(g.Kind, c.Key, c.Value)
			changes = append(changes, c)
		}
		before := form()
		must(0, g.Update(grouped, changes))
		transitions[[2]int{before, form()}] = true

		k := key()
		wantEqual("get", []Row{{k, must(g.Get(grouped, k))}}, []Row{{k, must(plain.Get(g.Kind, k))}})
		for _, r := range []Range{{Prefix: k[:1]}, {Prefix: k[:2]}, {Prefix: k[:1], From: key(), To: key()}} {
			r.Kind = g.Kind
			r.Reverse = step%2 == 0
			wantEqual(fmt.Sprint("scan ", r), scanned(g.Scan, grouped, r), scanned((*Tx).Scan, plain, r))
		}
		all := Range{Kind: g.Kind}
		rebuilt := emptyTx(t)
		must(0, g.Update(rebuilt, scanned((*Tx).Scan, plain, all)))
		wantEqual("stored rows", scanned((*Tx).Scan, grouped, all), scanned((*Tx).Scan, rebuilt, all))
	}
	if len(transitions) != 9 {
		t.Errorf("the group changed its form only in the ways %v", transitions)
	}
}

func TestATruncatedGroupIsAnError(t *testing.T) {
	tx := emptyTx(t)
	value := appendRow(nil, Row{[]byte("key"), []byte("value")})
	for length := 1; length < len(value); length++ {
		tx.Set(1, []byte("p"), value[:length])
		if _, err := (Grouped{Kind: 1, PrefixBytes: 1}).Get(tx, []byte("pkey")); !errors.Is(err, store.ErrDamaged) {
			t.Errorf("%d bytes: got %v, want ErrDamaged", length, err)
		}
	}
}

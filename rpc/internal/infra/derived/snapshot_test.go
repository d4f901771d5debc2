package derived

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

func optional(c Consumer) Consumer {
	c.Optional = true
	return c
}

//test:norace
func TestRowsAtAreCompleteOrAbsentAtAnyLag(t *testing.T) {
	s := store.OpenMemory()
	r := rand.New(rand.NewPCG(1, 2))
	var x *Indexer
	answered := map[bool]int{}
	for i := range 600 {
		if i%150 == 0 {
			x = New(s, hclog.NewNullLogger(), mirror(1, 1), optional(mirror(2, uint64(1+i))))
			x.StepBytes = 1200
		}
		write(t, s, r, featureLevel)
		for range r.IntN(3) {
			must(x.Step())
		}
		if r.IntN(30) == 0 {
			must(0, x.CatchUp())
		}
		sn := s.Snapshot()
		tx := must(x.consumers[1].RowsAt(sn, graph.Tenant(1+r.IntN(2)), 1<<(8+r.IntN(10))))
		answered[tx != nil]++
		if tx != nil {
			wantAllNodes(t, sn, tx, 2)
		}
		sn.Close()
	}
	if answered[true] < 100 || answered[false] < 100 {
		t.Errorf("answered = %v, want both outcomes often", answered)
	}
}

func wantAllNodes(t *testing.T, sn *store.Snapshot, tx *Tx, kind byte) {
	t.Helper()
	got := map[graph.Position]string{}
	must(0, tx.Scan(Range{Kind: kind}, func(key, value []byte) (bool, error) {
		got[graph.Position(binary.BigEndian.Uint64(key))] = string(value)
		return true, nil
	}))
	want := map[graph.Position]string{}
	for e, err := range tx.View.Walk(graph.Walk{}) {
		want[must(e, err).Position] = describe(must(sn.NodeVersion(tx.Tenant, e.Position)))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("at entry %d (-want +got):\n%s", sn.System().Applied, diff)
	}
}

func TestAnOptionalConsumerIsBuiltAfterTheNodeIsReady(t *testing.T) {
	s := store.OpenMemory()
	r := rand.New(rand.NewPCG(1, 3))
	for s.System().Position < 4*readyLag {
		write(t, s, r, featureLevel)
	}
	must(0, New(s, hclog.NewNullLogger(), mirror(1, 1)).CatchUp())

	x := New(s, hclog.NewNullLogger(), mirror(1, 2), optional(mirror(2, 1))) // an upgrade
	x.StepBytes = 16 << 10
	for x.Ready() != nil {
		must(x.Step())
	}
	if progress := must(x.Progress("1")); must(x.Progress("2")) > progress {
		t.Errorf("the optional consumer is ahead of the rebuild, which is at %.2f", progress)
	}
	must(0, x.CatchUp())

	x = New(s, hclog.NewNullLogger(), mirror(1, 2), optional(mirror(3, 1)))
	if err := x.Ready(); err != nil {
		t.Errorf("without the optional rows: %v", err)
	}
	must(0, x.CatchUp())
	sn := s.Snapshot()
	defer sn.Close()
	wantAllNodes(t, sn, must(x.consumers[1].StoredRows(sn, 1)), 3)
}

func TestNoReadWaitsForAnOptionalConsumer(t *testing.T) {
	x := New(store.OpenMemory(), hclog.NewNullLogger(), optional(mirror(1, 1)))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := x.Read(ended, "1", 1); err == nil || errors.Is(err, ErrBehind) {
		t.Errorf("got %v, want a refusal to wait", err)
	}
}

package derived

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func describe(v *store.NodeVersion) string {
	if v == nil {
		return ""
	}
	return fmt.Sprintf("%s %d", must(v.Node()).GetWrittenBy(), v.State)
}

// mirror keeps a row for each node, and fails if a change does not begin at the state that the last one ended with.
func mirror(kind byte, version uint64) Consumer {
	return Consumer{Name: fmt.Sprint(kind), FirstKind: kind, LastKind: kind, Version: version, Apply: func(tx *Tx, changes []Change) error {
		for _, c := range changes {
			key := binary.BigEndian.AppendUint64(nil, uint64(c.Position))
			if has := string(must(tx.Get(kind, key))); has != describe(c.Old) {
				return fmt.Errorf("position %d is %q, but the change begins at %q", c.Position, has, describe(c.Old))
			}
			got, _, err := tx.View.NodeAt(c.Position - 1)
			want, _, storedErr := must(newTx(tx.nodes, tx.batch, tx.Tenant)).View.NodeAt(c.Position - 1)
			must(0, errors.Join(err, storedErr))
			if !cmp.Equal(got, want) {
				return fmt.Errorf("the view has %v, but the store has %v", got, want)
			}
			if tx.Delete(kind, key); c.New != nil {
				tx.Set(kind, key, []byte(describe(c.New)))
			}
		}
		return nil
	}}
}

// write creates, changes, hides and removes session nodes of two tenants in one batch.
func write(t *testing.T, s *store.Store, r *rand.Rand, level uint32) {
	b := s.Begin()
	b.System().Applied++
	b.System().FeatureLevel = level
	for range 1 + r.IntN(6) {
		tx := b.Tx(graph.Tenant(1 + r.IntN(2)))
		at := graph.Position(1 + r.Uint64N(b.System().Position+1))
		rec, exists, err := tx.Unhidden().NodeAt(at)
		if err != nil {
			t.Fatal(err)
		}
		if !exists {
			at = tx.NextPosition()
		}
		n := &pb.Node{Id: fmt.Sprint(at), Type: pb.NodeType_NODE_TYPE_SESSION, WrittenBy: fmt.Sprint(r.Uint32())}
		switch op := r.IntN(4); {
		case !exists:
			tx.PutNode(graph.NodeRecord{Position: at, Session: at}, n)
			tx.PutSession(graph.SessionRecord{Position: at, State: graph.SessionActive})
		case op == 0:
			tx.ReplaceNode(rec, 0, n)
		case op == 1:
			tx.PutSession(graph.SessionRecord{Position: at, State: graph.SessionState(1 + r.IntN(3)), Updated: r.Int64()})
		case op == 2:
			tx.PutTombstone(graph.Tombstone{Position: at, Session: true})
		default:
			tx.ClearTombstone(graph.Tombstone{Position: at, Session: true})
			tx.RemoveNode(rec)
			tx.RemoveSession(at)
		}
	}
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
}

// wantMirror reads through a running indexer, and compares the rows with the visible nodes.
func wantMirror(t *testing.T, x *Indexer, kind byte, tenant graph.Tenant) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); x.Run(ctx, func() <-chan struct{} { return nil }) }()
	defer func() { cancel(); <-done }()
	r := must(x.Read(ctx, fmt.Sprint(kind), tenant))
	defer r.Close()
	got, want := map[graph.Position]string{}, map[graph.Position]string{}
	err := errors.Join(r.ExcludeHidden(), r.Scan(Range{Kind: kind}, func(key, value []byte) (bool, error) {
		got[graph.Position(binary.BigEndian.Uint64(key))] = string(value)
		return true, nil
	}))
	for e, failed := range r.Snapshot.View(tenant).Walk(graph.Walk{}) {
		want[e.Position], err = describe(must(r.Snapshot.NodeVersion(tenant, e.Position))), errors.Join(err, failed)
	}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Fatalf("kind %d, tenant %d: %v (-want +got):\n%s", kind, tenant, err, diff)
	}
}

func findings(s *store.Store) (found []store.Finding) {
	sn := s.Snapshot()
	defer sn.Close()
	must(sn.Check(store.CheckOptions{Report: func(f store.Finding) {
		if f.Space == "derived" {
			found = append(found, f)
		}
	}}))
	return found
}

func derivedKeys(t *testing.T, s *store.Store, prefix ...byte) (n int) {
	sn := s.Snapshot()
	defer sn.Close()
	if err := sn.WalkRows(func(key, _ []byte) error {
		if bytes.HasPrefix(key, append([]byte{0x20}, prefix...)) {
			n++
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return n
}

func reinstall(t *testing.T, s *store.Store) {
	c := must(s.OpenCheckpoint())
	staged := must(s.Stage(c))
	if err := errors.Join(c.Close(), s.Install(staged, s.System().Applied, 1)); err != nil {
		t.Fatal(err)
	}
}

//test:norace
func TestRowsFollowTheNodesThroughStepsInstallsAndNewVersions(t *testing.T) {
	for seed := range uint64(4) {
		s := store.OpenMemory()
		if seed == 0 {
			s = must(store.OpenPebble(t.TempDir(), store.Options{CacheBytes: 1 << 20, MemTableBytes: 1 << 20}))
		}
		r := rand.New(rand.NewPCG(seed, 1))
		var x *Indexer
		for i := range 400 {
			if i%50 == 0 { // a restart, sometimes without the second consumer or with another version of it
				x = New(s, hclog.NewNullLogger(), []Consumer{mirror(1, 1), mirror(2, 1+r.Uint64N(2))}[:1+r.IntN(2)]...)
				x.StepBytes = 600
			}
			switch write(t, s, r, 2); r.IntN(40) {
			case 0:
				reinstall(t, s)
			case 1, 2:
				wantMirror(t, x, byte(len(x.consumers)), graph.Tenant(1+r.IntN(2)))
			default:
				for range r.IntN(3) {
					must(x.Step())
				}
			}
			if len(x.suspended) > 0 {
				t.Fatalf("seed %d: a consumer failed", seed)
			}
		}
		if found := findings(s); len(found) > 0 {
			t.Errorf("seed %d: check finds %v", seed, found)
		}
		if err := New(s, hclog.NewNullLogger()).CatchUp(); err != nil || derivedKeys(t, s) != 2 {
			t.Errorf("seed %d: %d rows without consumers, want the state and the journal's head; %v", seed, derivedKeys(t, s), err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestNoRowIsWrittenBelowFeatureLevel2(t *testing.T) {
	s, r := store.OpenMemory(), rand.New(rand.NewPCG(1, 1))
	x := New(s, hclog.NewNullLogger(), mirror(1, 1))
	for range 20 {
		write(t, s, r, 1)
		must(x.Step())
	}
	if n := derivedKeys(t, s); n != 0 {
		t.Errorf("%d derived rows at level 1, which the previous release reports as corrupt", n)
	}
	write(t, s, r, 2)
	wantMirror(t, x, 1, 1)
}

func TestAPurgeWaitsForTheJournalAndForItsReaders(t *testing.T) {
	s, r := store.OpenMemory(), rand.New(rand.NewPCG(1, 1))
	x := New(s, hclog.NewNullLogger(), mirror(1, 1))
	write(t, s, r, 2)
	must(x.Step())
	for range 20 {
		write(t, s, r, 2)
	}
	index, reader := s.System().Applied, s.Snapshot()
	got := []bool{must(s.DerivedPurged(index))}
	must(0, x.CatchUp())
	got = append(got, must(s.DerivedPurged(index)))
	reader.Close()
	if got = append(got, must(s.DerivedPurged(index))); !cmp.Equal(got, []bool{false, false, true}) {
		t.Errorf("purged before the step, with an old reader, and without = %v", got)
	}
}

func TestAFailingConsumerLosesItsRowsAndDoesNotStopTheOthers(t *testing.T) {
	s, r := store.OpenMemory(), rand.New(rand.NewPCG(1, 1))
	x := New(s, hclog.NewNullLogger(), mirror(1, 1), mirror(2, 1))
	write(t, s, r, 2)
	must(0, x.CatchUp())
	x.consumers[0].Apply = func(*Tx, []Change) error { panic("broken") }
	for range 10 {
		write(t, s, r, 2)
	}
	if _, err := x.Step(); !errors.Is(err, panics.ErrPanic) {
		t.Fatalf("step = %v, want the panic", err)
	}
	wantMirror(t, x, 2, 1)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := x.Read(ended, "1", 1); !errors.Is(err, ErrBehind) || derivedKeys(t, s, 1) != 0 {
		t.Errorf("read = %v with %d rows, want ErrBehind and none", err, derivedKeys(t, s, 1))
	}
}

func TestInsertedAndCachedRowsKeepTheDigestWithoutASecondRead(t *testing.T) {
	s := must(store.OpenPebble(t.TempDir(), store.Options{}))
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	sets := []store.DerivedSet{{FirstKind: 1, LastKind: 1, Version: 1}}
	key := []byte("key")
	for _, c := range []struct {
		name  string
		first func(*Tx)
		put   func(tx *Tx, kind byte, key, value []byte)
		reads uint64
	}{
		{"insert", func(*Tx) {}, (*Tx).Insert, 0},
		{"get and set", func(tx *Tx) { must(tx.Get(1, key)) }, (*Tx).Set, 1},
		{"delete and insert", func(tx *Tx) { tx.Delete(1, key) }, (*Tx).Insert, 1},
	} {
		sn := s.Snapshot()
		batch := must(sn.Derived())
		batch.Sets = sets
		batch.CacheReads = true
		tx := must(newTx(sn, batch, 1))
		before := must(s.Operations()).PointReads
		c.first(tx)
		c.put(tx, 1, key, []byte(c.name))
		must(0, batch.Commit())
		sn.Close()
		reads := must(s.Operations()).PointReads - before
		if found := findings(s); reads != c.reads || len(found) > 0 {
			t.Errorf("%s: %d reads, want %d; check finds %v", c.name, reads, c.reads, found)
		}
	}
}

func TestCheckFindsRowsThatDoNotMatchTheirDigest(t *testing.T) {
	s := store.OpenMemory()
	write(t, s, rand.New(rand.NewPCG(1, 1)), 2)
	must(0, New(s, hclog.NewNullLogger(), mirror(1, 1)).CatchUp())
	sn := s.Snapshot()
	defer sn.Close()
	batch := must(sn.Derived())
	batch.Sets[0] = store.DerivedSet{FirstKind: 1, LastKind: 1, Version: 1} // loses the digest
	must(0, batch.Commit())
	if found := findings(s); len(found) != 1 || !strings.Contains(found[0].Problem, "digest") {
		t.Errorf("check finds %v, want the digest", found)
	}
}

// The journal's copy of a removed node and its derived rows may be deleted long after the compaction that freed the node.
//
//test:norace
func TestRemovalsCountAsGarbage(t *testing.T) {
	const size = 1 << 20
	s := must(store.OpenPebble(t.TempDir(), store.Options{}))
	defer s.Close()
	garbageOf := func(x *Indexer, change func(*store.Tx)) uint64 {
		b := s.Begin()
		b.System().Applied++
		b.System().FeatureLevel = featureLevel
		change(b.Tx(1))
		must(0, b.Commit())
		before, _, err := s.Garbage()
		must(0, errors.Join(err, x.CatchUp()))
		after, _, err := s.Garbage()
		return must(after-before, err)
	}
	x := New(s, hclog.NewNullLogger(), mirror(1, 1))
	if got := garbageOf(x, func(tx *store.Tx) {
		for range 2 {
			at := tx.NextPosition()
			n := &pb.Node{Id: fmt.Sprint(at), Type: pb.NodeType_NODE_TYPE_SESSION, WrittenBy: strings.Repeat("x", size)}
			tx.PutNode(graph.NodeRecord{Position: at, Session: at}, n)
			tx.PutSession(graph.SessionRecord{Position: at, State: graph.SessionActive})
		}
	}); got != 0 {
		t.Errorf("indexing left %d bytes of garbage", got)
	}
	if got := garbageOf(x, func(tx *store.Tx) {
		rec, _, err := tx.NodeAt(1)
		tx.RemoveNode(must(rec, err))
		tx.RemoveSession(1)
	}); got/size != 2 {
		t.Errorf("a removal left %d bytes of garbage, want its journal entry and its row, of %d each", got, size)
	}
	if got := garbageOf(New(s, hclog.NewNullLogger()), func(*store.Tx) {}); got/size != 1 {
		t.Errorf("turning the consumer off left %d bytes of garbage, want its row of %d", got, size)
	}
}

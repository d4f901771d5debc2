package derived

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// grow adds more nodes than a ready index may lack.
func grow(s *store.Store) {
	b := s.Begin()
	b.System().Applied++
	tx := b.Tx(1)
	for range 2 * readyLag {
		at := tx.NextPosition()
		tx.PutNode(graph.NodeRecord{Position: at, Session: at}, &pb.Node{Id: fmt.Sprint(at), Type: pb.NodeType_NODE_TYPE_SESSION})
		tx.PutSession(graph.SessionRecord{Position: at, State: graph.SessionActive})
	}
	must(0, b.Commit())
}

func TestReadyWaitsForABuildButNotForLaterWrites(t *testing.T) {
	s := store.OpenMemory()
	write(t, s, rand.New(rand.NewPCG(1, 1)), featureLevel)
	grow(s)
	for version := range uint64(2) {
		x := New(s, hclog.NewNullLogger(), mirror(1, version+1))
		want := func(when string, want error) {
			if err := x.Ready(); !errors.Is(err, want) {
				t.Errorf("version %d, %s: got %v, want %v", version+1, when, err, want)
			}
		}
		want("before the build", ErrBehind)
		must(0, x.CatchUp())
		want("after the build", nil)
		grow(s)
		want("behind new writes", nil)
		reinstall(t, s)
		want("behind an installed snapshot", ErrBehind)
		must(0, x.CatchUp())
		want("at the end", nil)
	}
}

func TestReadUnlessBuildingRefusesOnlyToWaitForABuild(t *testing.T) {
	s := store.OpenMemory()
	write(t, s, rand.New(rand.NewPCG(1, 1)), featureLevel)
	grow(s)
	must(0, New(s, hclog.NewNullLogger(), mirror(1, 1)).CatchUp())
	x := New(s, hclog.NewNullLogger(), mirror(1, 1), mirror(2, 1))
	ended, cancel := context.WithCancel(t.Context()) // a read that waits fails with ErrBehind
	cancel()
	want := func(what, consumer string, want error) {
		r, err := x.ReadUnlessBuilding(ended, consumer, 1)
		if err == nil {
			r.Close()
		}
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", what, err, want)
		}
	}
	want("a missing index", "2", ErrBuilding)
	want("a current index", "1", nil)
	grow(s)
	want("an index that shares the steps of a build", "1", ErrBuilding)
	must(0, x.CatchUp())
	grow(s)
	if x.Ready() == nil {
		t.Error("the reads have lowered the target of Ready")
	}
	must(0, x.CatchUp())
	grow(s)
	want("an index behind new writes", "2", ErrBehind)
}

func TestAConsumerWithPriorityIsBuiltFirst(t *testing.T) {
	s := store.OpenMemory()
	r := rand.New(rand.NewPCG(1, 1))
	write(t, s, r, featureLevel)
	grow(s)
	must(0, New(s, hclog.NewNullLogger(), mirror(1, 1), mirror(3, 1)).CatchUp())
	write(t, s, r, featureLevel)
	first := mirror(1, 2)
	first.Priority = true
	x := New(s, hclog.NewNullLogger(), first, mirror(2, 1), mirror(3, 1))
	x.StepBytes = 8 << 10
	for must(x.Step()) && must(x.Progress("1")) < 1 {
		if rows, built := derivedKeys(t, s, 2), must(x.Progress("3")); rows > 0 || built < 1 {
			t.Fatalf("the second build has %d rows and the built index is at %v, want 0 and 1", rows, built)
		}
	}
	if must(x.Progress("2")) == 1 {
		t.Error("both builds ended together")
	}
	wantMirror(t, x, 2, 1)
}

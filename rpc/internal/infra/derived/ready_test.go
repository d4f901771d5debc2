package derived

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestReadyWaitsForABuildButNotForLaterWrites(t *testing.T) {
	s := store.OpenMemory()
	write(t, s, rand.New(rand.NewPCG(1, 1)), featureLevel)
	grow := func() {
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
	grow()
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
		grow()
		want("behind new writes", nil)
		reinstall(t, s)
		want("behind an installed snapshot", ErrBehind)
		must(0, x.CatchUp())
		want("at the end", nil)
	}
}

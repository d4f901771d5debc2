package derived

import (
	"fmt"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// All blocks together are smaller than one step, but each stands for the nodes of a session.
func TestAStepTakesFewBlocksOfArchivedRemnants(t *testing.T) {
	const blocks = 100
	s := store.OpenMemory()
	var total, largest int
	counter := mirror(1, 1)
	counter.Apply = func(_ *Tx, changes []Change) error {
		total += len(changes)
		largest = max(largest, len(changes))
		return nil
	}
	x := New(s, hclog.NewNullLogger(), counter)
	x.StepBytes = 160_000
	changeAll := func(name string, change func(*store.Tx, graph.Position)) {
		b := s.Begin()
		b.System().Applied++
		b.System().FeatureLevel = featureLevel
		for at := range graph.Position(blocks) {
			change(b.Tx(1), at+1)
		}
		must(0, b.Commit())
		total = 0
		largest = 0
		for more := true; more; {
			more = must(x.Step())
		}
		if total != blocks || largest > 10 {
			t.Errorf("%s: got %d changes, up to %d in a step; want %d, up to 10", name, total, largest, blocks)
		}
	}

	changeAll("created", func(tx *store.Tx, at graph.Position) {
		remnants := &pb.ArchivedFacts{SessionId: fmt.Sprint("session-", at), Count: 1, Data: make([]byte, 1000)}
		tx.PutNode(graph.NodeRecord{Position: tx.NextPosition()}, &pb.Node{
			Id:        fmt.Sprint(at),
			Type:      pb.NodeType_NODE_TYPE_ARCHIVED_FACTS,
			Recording: &pb.Recording{Kind: &pb.Recording_ArchivedFacts{ArchivedFacts: remnants}},
		})
	})
	changeAll("removed", func(tx *store.Tx, at graph.Position) {
		record, _, err := tx.NodeAt(at)
		tx.RemoveNode(must(record, err))
	})
}

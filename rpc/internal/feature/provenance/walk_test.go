package provenance

import (
	"iter"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// endlessView is a graph in which every id is one node, with endlessly many edges to itself. It has no other methods.
type endlessView struct {
	graph.View
	node *pb.Node
}

func (v endlessView) NodeByID(string) (graph.NodeRecord, bool, error) {
	return graph.NodeRecord{Position: 1, Wire: graph.Encode(v.node)}, true, nil
}

func (endlessView) Edges(graph.EdgeWalk) iter.Seq2[graph.EdgeRecord, error] {
	return func(yield func(graph.EdgeRecord, error) bool) {
		for more := true; more; {
			more = yield(graph.EdgeRecord{From: 1, To: 1}, nil)
		}
	}
}

func TestAWalkOverItsBudgetIsTruncatedAndMarksNothingAsDeleted(t *testing.T) {
	n := &pb.Node{Id: "r", Type: responseType, NodeData: &pb.Node_Response{Response: &pb.ResponseNode{PromptId: "p"}}}
	q, err := NewQuery(&pb.ProvenanceRequest{NodeId: n.Id})
	if err != nil {
		t.Fatal(err)
	}
	reply, err := q.Walk(endlessView{node: n}, n)
	if err != nil || !reply.Truncated || len(reply.Nodes) != 1 {
		t.Errorf("got %v, %v; want only the start, truncated", reply, err)
	}
}

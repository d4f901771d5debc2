package provenance

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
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
	reply, _, err := q.walk(endlessView{node: n}, n, maxRows)
	if err != nil || !reply.Truncated || len(reply.Nodes) != 1 {
		t.Errorf("got %v, %v; want only the start, truncated", reply, err)
	}
}

// hubView is a graph in which node 1 has endlessly many edges to agents.
type hubView struct{ endlessView }

func (hubView) NodeAt(at graph.Position) (graph.NodeRecord, bool, error) {
	return graph.NodeRecord{Position: at, Wire: graph.Encode(&pb.Node{Id: fmt.Sprint(at), Type: agentType})}, true, nil
}

func (hubView) Edges(w graph.EdgeWalk) iter.Seq2[graph.EdgeRecord, error] {
	return func(yield func(graph.EdgeRecord, error) bool) {
		for to, more := graph.Position(2), w.Node == 1; more; to++ {
			more = yield(graph.EdgeRecord{From: 1, To: to}, nil)
		}
	}
}

func TestAWalkSaysThatItHasStoppedAtAHub(t *testing.T) {
	n := &pb.Node{Id: "hub", Type: responseType}
	q, err := NewQuery(&pb.ProvenanceRequest{NodeId: n.Id, EdgeTypes: []pb.EdgeType{handledBy}, NodeTypes: []pb.NodeType{toolType}})
	if err != nil {
		t.Fatal(err)
	}
	reply, _, err := q.walk(hubView{endlessView{node: n}}, n, maxRows)
	if err != nil || len(reply.Warnings) != 1 {
		t.Fatalf("got %v, %v; want one warning", reply, err)
	}
	if !reply.Nodes[0].Truncated || !strings.Contains(reply.Warnings[0], "hub has over 10000 relations") {
		t.Errorf("got %v", reply)
	}
}

func TestOnlyALongWalkWaitsForMemoryAndIsBoundedByIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := admission.New(admission.Config{RequestBudget: 8 << 20})
		s := &Service{Memory: budget.HeavyWork()}
		n := &pb.Node{Id: "r", Type: responseType}
		walk := func(v graph.View) (*pb.ProvenanceResponse, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			q, _ := NewQuery(&pb.ProvenanceRequest{NodeId: n.Id, EdgeTypes: []pb.EdgeType{handledBy}})
			return s.walk(ctx, 0, q, v, n)
		}
		release, err := s.Memory.Reserve(t.Context(), 0, s.Memory.Limit())
		if err != nil {
			t.Fatal(err)
		}
		if reply, err := walk(hubView{endlessView{node: n}}); err != nil || len(reply.Nodes) != defaultLimit {
			t.Errorf("a short walk: got %d nodes, %v", len(reply.GetNodes()), err)
		}
		if _, err := walk(endlessView{node: n}); !errors.Is(err, admission.ErrQueueFull) {
			t.Errorf("a long walk without free memory: got %v", err)
		}
		release()
		reply, err := walk(endlessView{node: n})
		want := "the walk ended after about 12288 row reads: continue at a truncated node, or raise the node's --memory or --request-memory"
		if err != nil || !reply.Truncated || fmt.Sprint(reply.Warnings) != "["+want+"]" || budget.Usage().Bytes != 0 {
			t.Errorf("a long walk: got %v, %v, and %d bytes stay reserved", reply, err, budget.Usage().Bytes)
		}
	})
}

package provenance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
)

// obj is a JSON object.
type obj = map[string]any

type rig struct {
	*calltest.Graph
	service *provenance.Service
}

func start(t *testing.T) *rig {
	g := calltest.New(t)
	return &rig{Graph: g, service: &provenance.Service{Graph: g.Engine}}
}

func (r *rig) provenance(req *pb.ProvenanceRequest) *pb.ProvenanceResponse {
	r.T.Helper()
	return txntest.Must(r.service.Provenance(r.T.Context(), req))(r.T)
}

func (r *rig) link(from string, t pb.EdgeType, to string) {
	r.T.Helper()
	txntest.Must(r.CreateEdge(r.T.Context(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: from, ToNodeId: to, Type: t}}))(r.T)
}

func TestProvenanceIsBounded(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := r.Record(obj{
		"session_key": "k", "call_id": "c", "tools": []any{"t"}, "template": obj{"name": "T", "text": "."},
		"input": calltest.Say("s:rules", "q1", "a:a1", "q2", "a:a2", "q3"), "output": "a3",
	})
	graphtest.WantProvenance(t, r.provenance(&pb.ProvenanceRequest{NodeId: "c", Limit: 5}), true, `saw ["t"]`, "saw rules", "saw a2", "saw q3", "responds_to q3")
	all := []string{`saw ["t"]`, "saw rules", "saw q1", "saw a1", "saw q2", "saw a2", "saw q3", "responds_to q3"}
	graphtest.WantProvenance(t, r.provenance(&pb.ProvenanceRequest{NodeId: "c", Depth: 1}), true, append(all, "responds_to q2", "responds_to q1")...)
	graphtest.WantProvenance(t, r.provenance(&pb.ProvenanceRequest{NodeId: "c", Depth: 2, Limit: 9}), false,
		append(all, "instantiates T.", "responds_to q2", "responds_to q1")...)

	long := r.Prompt(call.SessionId, strings.Repeat("é", 1000))
	if got := r.provenance(&pb.ProvenanceRequest{NodeId: long.Id}).Nodes[0].Text; got != strings.Repeat("é", 240)+"…" {
		t.Errorf("the text is %q, want 240 characters and an ellipsis", got)
	}

	properties := map[string]string{}
	for i := range 60 {
		properties[fmt.Sprint(i)] = strings.Repeat("x", 240)
	}
	for i := range 300 {
		edge := &pb.Edge{FromNodeId: long.Id, ToNodeId: r.Agent(fmt.Sprint(i)).Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES, Properties: properties}
		txntest.Must(r.CreateEdge(t.Context(), &pb.CreateEdgeRequest{Edge: edge}))(t)
	}
	if reply := r.provenance(&pb.ProvenanceRequest{NodeId: long.Id, Limit: 2000}); !reply.Truncated || !reply.Nodes[0].Truncated {
		t.Errorf("a reply of %d large edges is not truncated", len(reply.Edges))
	}
}

func TestProvenanceMarksDeletedNodes(t *testing.T) {
	t.Parallel()
	r := start(t)
	note := r.Prompt(r.Session().Id, "note")
	call := r.Record(obj{"session_key": "k", "agent": "A", "memory_ids": []string{note.Id},
		"input": calltest.Say("s:rules", "secret"), "output": calltest.CallsTools("x")})
	graphtest.WantProvenance(t, r.provenance(&pb.ProvenanceRequest{NodeId: note.SessionId, Direction: "downstream"}), false,
		"member note", "references ", "invoked_by find")
	remove := func(id string) { txntest.Must(r.DeleteNode(t.Context(), &pb.DeleteNodeRequest{NodeId: id}))(t) }
	remove(call.PromptId)
	remove(note.Id)
	remove(r.NodesOf(pb.NodeType_NODE_TYPE_AGENT)[0].Id)
	graphtest.WantProvenance(t, r.provenance(&pb.ProvenanceRequest{NodeId: call.ResponseId}), false, "saw rules", "saw deleted NODE_TYPE_PROMPT",
		"responds_to deleted NODE_TYPE_PROMPT", "handled_by deleted NODE_TYPE_AGENT", "references deleted NODE_TYPE_UNSPECIFIED")
	remove(call.ResponseId)
	graphtest.WantProvenance(t, r.provenance(&pb.ProvenanceRequest{NodeId: call.ToolInvocationIds[0]}), false, "invoked_by deleted NODE_TYPE_RESPONSE")
}

func TestProvenanceRefusesBadRequests(t *testing.T) {
	t.Parallel()
	r := start(t)
	id := r.Turn("k", "q", "a:a").ResponseId
	for _, c := range []struct {
		field string
		req   *pb.ProvenanceRequest
	}{
		{"node_id", &pb.ProvenanceRequest{}},
		{"node_id", &pb.ProvenanceRequest{NodeId: r.NodesOf(pb.NodeType_NODE_TYPE_CONTEXT_ENTRY)[0].Id}},
		{"direction", &pb.ProvenanceRequest{NodeId: id, Direction: "sideways"}},
		{"edge_types", &pb.ProvenanceRequest{NodeId: id, EdgeTypes: []pb.EdgeType{0}}},
		{"node_types", &pb.ProvenanceRequest{NodeId: id, NodeTypes: []pb.NodeType{99}}},
		{"filters[colour]", &pb.ProvenanceRequest{NodeId: id, Filters: map[string]string{"colour": "red"}}},
		{"depth", &pb.ProvenanceRequest{NodeId: id, Depth: 101}},
		{"limit", &pb.ProvenanceRequest{NodeId: id, Limit: -1}},
	} {
		_, err := r.service.Provenance(t.Context(), c.req)
		graphtest.WantRefusal(t, err, graph.Invalid, "", c.field)
	}
	_, err := r.service.Provenance(t.Context(), &pb.ProvenanceRequest{NodeId: "nothing"})
	graphtest.WantRefusal(t, err, graph.NotFound, "Node not found: nothing", "")
}

//test:norace-file

package rpc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func (r *rig) provenance(req *pb.ProvenanceRequest) *pb.ProvenanceResponse {
	r.t.Helper()
	return must[*pb.ProvenanceResponse](r.t)(graphgrpc.NewProvenanceServiceClient(r.conn).Provenance(r.ctx(), req))
}

func (r *rig) link(from string, t pb.EdgeType, to string) {
	r.t.Helper()
	must[*pb.Edge](r.t)(r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: from, ToNodeId: to, Type: t}}))
}

// wantProvenance checks the edges of a reply, each as its relation and the text of the node that it leads to.
func (r *rig) wantProvenance(req *pb.ProvenanceRequest, truncated bool, want ...string) {
	r.t.Helper()
	reply, texts := r.provenance(req), map[string]string{}
	for _, n := range reply.Nodes {
		if texts[n.Id] = n.Name + n.Text; n.Deleted {
			texts[n.Id] += "deleted " + n.Type.String()
		}
	}
	var got []string
	for _, e := range reply.Edges {
		far := e.ToNodeId
		if reply.Direction == "downstream" {
			far = e.FromNodeId
		}
		got = append(got, e.Relation+" "+texts[far])
	}
	if diff := cmp.Diff(want, got); diff != "" || reply.Truncated != truncated {
		r.t.Errorf("%v: truncated is %v; edges (-want +got):\n%s", req, reply.Truncated, diff)
	}
}

func TestProvenanceIsBounded(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := r.record(obj{
		"session_key": "k", "call_id": "c", "tools": []any{"t"}, "template": obj{"name": "T", "text": "."},
		"input": say("s:rules", "q1", "a:a1", "q2", "a:a2", "q3"), "output": "a3",
	})
	r.wantProvenance(&pb.ProvenanceRequest{NodeId: "c", Limit: 5}, true, `saw ["t"]`, "saw rules", "saw a2", "saw q3", "responds_to q3")
	all := []string{`saw ["t"]`, "saw rules", "saw q1", "saw a1", "saw q2", "saw a2", "saw q3", "responds_to q3"}
	r.wantProvenance(&pb.ProvenanceRequest{NodeId: "c", Depth: 1}, true, append(all, "responds_to q2", "responds_to q1")...)
	r.wantProvenance(&pb.ProvenanceRequest{NodeId: "c", Depth: 2, Limit: 9}, false, append(all, "instantiates T.", "responds_to q2", "responds_to q1")...)

	long := r.prompt(call.SessionId, strings.Repeat("é", 1000))
	if got := r.provenance(&pb.ProvenanceRequest{NodeId: long.Id}).Nodes[0].Text; got != strings.Repeat("é", 240)+"…" {
		t.Errorf("the text is %q, want 240 characters and an ellipsis", got)
	}

	properties := map[string]string{}
	for i := range 60 {
		properties[fmt.Sprint(i)] = strings.Repeat("x", 240)
	}
	for i := range 300 {
		edge := &pb.Edge{FromNodeId: long.Id, ToNodeId: r.agent(fmt.Sprint(i)).Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES, Properties: properties}
		must[*pb.Edge](t)(r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: edge}))
	}
	if reply := r.provenance(&pb.ProvenanceRequest{NodeId: long.Id, Limit: 2000}); !reply.Truncated || !reply.Nodes[0].Truncated {
		t.Errorf("a reply of %d large edges is not truncated", len(reply.Edges))
	}
}

func TestProvenanceMarksDeletedNodes(t *testing.T) {
	t.Parallel()
	r := start(t)
	note := r.prompt(r.session().Id, "note")
	call := r.record(obj{"session_key": "k", "agent": "A", "memory_ids": []string{note.Id}, "input": say("s:rules", "secret"), "output": callsTools("x")})
	r.wantProvenance(&pb.ProvenanceRequest{NodeId: note.SessionId, Direction: "downstream"}, false, "member note", "references ", "invoked_by find")
	remove := func(id string) { must[*emptypb.Empty](t)(r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: id})) }
	remove(call.PromptId)
	remove(note.Id)
	remove(r.nodesOf(pb.NodeType_NODE_TYPE_AGENT)[0].Id)
	r.wantProvenance(&pb.ProvenanceRequest{NodeId: call.ResponseId}, false, "saw rules", "saw deleted NODE_TYPE_PROMPT",
		"responds_to deleted NODE_TYPE_PROMPT", "handled_by deleted NODE_TYPE_AGENT", "references deleted NODE_TYPE_UNSPECIFIED")
	remove(call.ResponseId)
	r.wantProvenance(&pb.ProvenanceRequest{NodeId: call.ToolInvocationIds[0]}, false, "invoked_by deleted NODE_TYPE_RESPONSE")
}

func TestProvenanceRefusesBadRequests(t *testing.T) {
	t.Parallel()
	r := start(t)
	id := r.turn("k", "q", "a:a").ResponseId
	client := graphgrpc.NewProvenanceServiceClient(r.conn)
	for _, c := range []struct {
		field string
		req   *pb.ProvenanceRequest
	}{
		{"node_id", &pb.ProvenanceRequest{}},
		{"node_id", &pb.ProvenanceRequest{NodeId: r.nodesOf(pb.NodeType_NODE_TYPE_CONTEXT_ENTRY)[0].Id}},
		{"direction", &pb.ProvenanceRequest{NodeId: id, Direction: "sideways"}},
		{"depth", &pb.ProvenanceRequest{NodeId: id, Depth: 101}},
		{"limit", &pb.ProvenanceRequest{NodeId: id, Limit: -1}},
	} {
		_, err := client.Provenance(r.ctx(), c.req)
		refusedWith(t, err, codes.InvalidArgument, "", c.field)
	}
	_, err := client.Provenance(r.ctx(), &pb.ProvenanceRequest{NodeId: "nothing"})
	refusedWith(t, err, codes.NotFound, "Node not found: nothing", "")
}

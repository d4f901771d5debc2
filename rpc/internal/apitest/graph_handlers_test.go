package apitest

import (
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

func TestTheConversation(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	p := r.prompt(s.Id, "What is the capital of France?")
	if p.Metadata.Model != "unknown" || p.Metadata.Temperature != 0.7 || p.Timestamp == nil {
		t.Errorf("prompt is %v", p)
	}
	a := r.response(p.Id, "Paris")
	if a.TokenUsage.TotalTokens != 40 || a.Metadata.FinishReason != "stop" {
		t.Errorf("response is %v", a)
	}
	tool := must[*pb.ToolInvocationNode](t)(r.AddToolInvocation(r.ctx(), &pb.AddToolInvocationRequest{
		ToolInvocation: &pb.ToolInvocationNode{ResponseId: a.Id, ToolName: "search", Parameters: "{}"},
	}))
	if tool.Status != "pending" || tool.Result != nil {
		t.Errorf("tool invocation is %v", tool)
	}
	n := must[*pb.Node](t)(r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: tool.Id}))
	n.GetToolInvocation().Status, n.GetToolInvocation().Result = "SUCCESS", proto.String(`{"hits":3}`)
	stale := n.Revision - 1
	_, err := r.UpdateNode(r.ctx(), &pb.UpdateNodeRequest{Node: proto.CloneOf(n), ExpectedRevision: &stale})
	fixture.RefusedWith(t, err, codes.Aborted, "", "")
	updated := must[*pb.Node](t)(r.UpdateNode(r.ctx(), &pb.UpdateNodeRequest{Node: n, ExpectedRevision: &n.Revision}))
	if got := updated.GetToolInvocation(); got.Status != "success" || got.GetResult() != `{"hits":3}` {
		t.Errorf("updated to %v", got)
	}
	edges := must[*pb.GetEdgesResponse](t)(r.GetEdges(r.ctx(), &pb.GetEdgesRequest{
		NodeId: p.Id, Direction: pb.EdgeDirection_EDGE_DIRECTION_BOTH.Enum(),
	}))
	if len(edges.Edges) != 2 {
		t.Errorf("edges of the prompt: %v", edges.Edges)
	}
	_, err = r.DeleteEdge(r.ctx(), &pb.DeleteEdgeRequest{EdgeId: edges.Edges[0].Id})
	fixture.RefusedWith(t, err, codes.FailedPrecondition, "", "")
	if _, err := r.DeleteNode(r.ctx(keyCascade, "true"), &pb.DeleteNodeRequest{NodeId: p.Id}); err != nil {
		t.Fatal(err)
	}
	_, err = r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: tool.Id})
	fixture.RefusedWith(t, err, codes.NotFound, "Node not found: "+tool.Id, "")
}

func TestDeleteNodeWithoutCascadeKeepsWhatHangsBelow(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.prompt(r.session().Id, "x")
	a := r.response(p.Id, "y")
	if _, err := r.DeleteNode(r.ctx(keyCascade, "false"), &pb.DeleteNodeRequest{NodeId: p.Id}); err != nil {
		t.Fatal(err)
	}
	must[*pb.Node](t)(r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: a.Id}))
}

func TestQueryPages(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	var want []string
	for _, content := range []string{"one", "two", "three", "four", "five"} {
		want = append([]string{r.prompt(s.Id, content).Id}, want...)
	}
	kind := pb.NodeType_NODE_TYPE_PROMPT.Enum()
	var got []string
	req := &pb.QueryRequest{SessionId: &s.Id, NodeType: kind, Limit: 2}
	for {
		page := must[*pb.QueryResponse](t)(r.Query(r.ctx(), req))
		if page.TotalCount != 5 {
			t.Errorf("total is %d", page.TotalCount)
		}
		for _, n := range page.Nodes {
			got = append(got, n.Id)
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			break
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("prompts (-want +got):\n%s", diff)
	}
	beyond := must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{SessionId: &s.Id, Offset: 100, SkipTotal: true}))
	if len(beyond.Nodes) != 0 || beyond.TotalCount != 0 {
		t.Errorf("beyond the end: %v", beyond)
	}
	for _, c := range []struct {
		req  *pb.QueryRequest
		want []string
	}{
		{&pb.QueryRequest{SessionId: &s.Id, NodeType: kind}, want},
		{&pb.QueryRequest{SessionId: &s.Id, NodeType: kind, Limit: 2, Offset: 1}, want[1:3]},
		{&pb.QueryRequest{NodeType: kind, Filters: map[string]string{"content": "e"}}, []string{want[0], want[2], want[4]}},
	} {
		if diff := cmp.Diff(c.want, r.streamQuery(c.req)); diff != "" {
			t.Errorf("StreamQuery %v (-want +got):\n%s", c.req, diff)
		}
	}
	page := must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{NodeType: kind, Limit: 2}))
	rest := r.streamQuery(&pb.QueryRequest{NodeType: kind, PageToken: page.NextPageToken, Offset: 7})
	if diff := cmp.Diff(want[2:], rest); diff != "" {
		t.Errorf("StreamQuery after a page (-want +got):\n%s", diff)
	}
}

func (r *rig) streamQuery(req *pb.QueryRequest) []string {
	r.t.Helper()
	stream, err := r.StreamQuery(r.ctx(), req)
	if err != nil {
		r.t.Fatal(err)
	}
	var ids []string
	for {
		n, err := stream.Recv()
		if err == io.EOF {
			return ids
		}
		if err != nil {
			r.t.Fatal(err)
		}
		ids = append(ids, n.Id)
	}
}

func encodeUpdate(n *pb.Node) ([]byte, error) {
	return proto.Marshal(&logpb.Command{Tenant: uint32(graph.DefaultTenant), Operation: &logpb.Command_UpdateNode{
		UpdateNode: &logpb.UpdateNode{Node: n},
	}})
}

package graphapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
)

func TestSessions(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	meta := map[string]string{"user": "alice"}
	s := txntest.Must(r.CreateSession(t.Context(), &pb.CreateSessionRequest{Metadata: meta}))(t)
	if !s.IsActive || s.CreatedAt == nil || !proto.Equal(s.CreatedAt, s.UpdatedAt) {
		t.Errorf("a new session is %v", s)
	}
	got := txntest.Must(r.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: strings.ToUpper(s.Id)}))(t)
	if diff := cmp.Diff(s, got, protocmp.Transform()); diff != "" {
		t.Errorf("got another session (-made +got):\n%s", diff)
	}
	closed := txntest.Must(r.CloseSession(t.Context(), &pb.CloseSessionRequest{SessionId: s.Id}))(t)
	if closed.IsActive {
		t.Error("a closed session is active")
	}
	_, err := r.AddPrompt(t.Context(), &pb.AddPromptRequest{SessionId: s.Id, Content: "x"})
	graphtest.WantRefusal(t, err, graph.Precondition, "", "")
	if got := graphtest.Refusal(err).Reason; got != graph.ReasonSessionClosed {
		t.Errorf("reason is %q", got)
	}
	if _, err := r.DeleteSession(t.Context(), &pb.DeleteSessionRequest{SessionId: s.Id}); err != nil {
		t.Fatal(err)
	}
	_, err = r.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: s.Id})
	graphtest.WantRefusal(t, err, graph.NotFound, "Session not found: "+s.Id, "")
}

func TestListSessionsPages(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	var want []string
	for range 5 {
		want = append([]string{r.Session().Id}, want...)
	}
	var got []string
	req := &pb.ListSessionsRequest{Limit: 2}
	for {
		page := txntest.Must(r.ListSessions(t.Context(), req))(t)
		if page.TotalCount != 5 {
			t.Errorf("total is %d", page.TotalCount)
		}
		for _, s := range page.Sessions {
			got = append(got, s.Id)
		}
		if page.NextPageToken == "" {
			break
		}
		req = &pb.ListSessionsRequest{Limit: 3, PageToken: page.NextPageToken}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("sessions (-want +got):\n%s", diff)
	}
	rest := txntest.Must(r.ListSessions(t.Context(), &pb.ListSessionsRequest{Offset: 4}))(t)
	if len(rest.Sessions) != 1 || rest.Sessions[0].Id != want[4] {
		t.Errorf("offset 4 gives %v", rest.Sessions)
	}
}

func TestBatches(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	s := r.Session()
	made := txntest.Must(r.BatchCreateNodes(t.Context(), &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{
		{Id: "p1", NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "x"}}},
		{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{PromptId: "p1", TokenUsage: &pb.TokenUsage{}}}},
	}}))(t)
	if made.CreatedCount != 2 || made.Nodes[0].Id != "p1" || made.Nodes[1].Id == "" {
		t.Errorf("made %v", made)
	}
	got := txntest.Must(r.BatchGetNodes(t.Context(), &pb.BatchGetNodesRequest{
		NodeIds: []string{made.Nodes[1].Id, "nobody", "p1", "p1"},
	}))(t)
	var ids []string
	for _, n := range got.Nodes {
		ids = append(ids, n.Id)
	}
	if diff := cmp.Diff([]string{made.Nodes[1].Id, "p1", "p1"}, ids); diff != "" {
		t.Errorf("nodes (-want +got):\n%s", diff)
	}
	_, err := r.BatchCreateNodes(t.Context(), &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{
		{Id: "p2", NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "x"}}},
		{Id: "p1", NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "x"}}},
	}})
	graphtest.WantRefusal(t, err, graph.Exists, "", "")
	_, err = r.GetNode(t.Context(), &pb.GetNodeRequest{NodeId: "p2"})
	graphtest.WantRefusal(t, err, graph.NotFound, "Node not found: p2", "")
}

func TestBatchGetPages(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	ids := []string{r.Agent("a").Id, "nobody", r.Agent("b").Id, r.Agent("c").Id}
	var got []string
	req := &pb.BatchGetNodesRequest{NodeIds: ids, PageSize: 2}
	for {
		page := txntest.Must(r.BatchGetNodes(t.Context(), req))(t)
		for _, n := range page.Nodes {
			got = append(got, n.Id)
		}
		if page.NextPageToken == "" {
			break
		}
		req = &pb.BatchGetNodesRequest{NodeIds: ids, PageSize: 1, PageToken: page.NextPageToken}
	}
	if diff := cmp.Diff([]string{ids[0], ids[2], ids[3]}, got); diff != "" {
		t.Errorf("nodes (-want +got):\n%s", diff)
	}
}

func TestEdges(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	p := r.Prompt(r.Session().Id, "x")
	a := r.Response(p.Id, "y")
	agent := r.Agent("coder")
	for range 3 {
		e := txntest.Must(r.CreateEdge(t.Context(), &pb.CreateEdgeRequest{Edge: &pb.Edge{
			FromNodeId: a.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO,
			Properties: map[string]string{"priority": "high"},
		}}))(t)
		if e.Id == "" || e.Revision == 0 || e.Properties["priority"] != "high" {
			t.Errorf("edge is %v", e)
		}
	}
	all := txntest.Must(r.GetEdges(t.Context(), &pb.GetEdgesRequest{NodeId: a.Id, Direction: pb.EdgeDirection_EDGE_DIRECTION_BOTH.Enum()}))(t)
	var paged []*pb.Edge
	req := &pb.GetEdgesRequest{NodeId: a.Id, Direction: pb.EdgeDirection_EDGE_DIRECTION_BOTH.Enum(), PageSize: 2}
	for {
		page := txntest.Must(r.GetEdges(t.Context(), req))(t)
		paged = append(paged, page.Edges...)
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			break
		}
	}
	if diff := cmp.Diff(all.Edges, paged, protocmp.Transform()); diff != "" || len(all.Edges) != 5 {
		t.Errorf("%d edges; paged differently (-all +paged):\n%s", len(all.Edges), diff)
	}
	if _, err := r.DeleteEdge(t.Context(), &pb.DeleteEdgeRequest{EdgeId: all.Edges[4].Id}); err != nil {
		t.Error(err)
	}
}

func TestTemplates(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	s, tpl := r.Session(), r.Template()
	p := txntest.Must(r.InstantiateTemplate(t.Context(), &pb.InstantiateTemplateRequest{
		TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"name": "Alice", "other": "x"},
	}))(t)
	if p.Content != "Hey Alice, welcome" {
		t.Errorf("content is %q", p.Content)
	}
	edges := txntest.Must(r.GetEdges(t.Context(), &pb.GetEdgesRequest{
		NodeId: p.Id, Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES.Enum(),
	}))(t)
	if len(edges.Edges) != 1 || edges.Edges[0].Properties["variable_bindings"] != `{"name":"Alice","what":"welcome"}` {
		t.Errorf("edges are %v", edges.Edges)
	}
	n := txntest.Must(r.GetNode(t.Context(), &pb.GetNodeRequest{NodeId: tpl.Id}))(t)
	if n.GetTemplate().UsageCount != 1 {
		t.Errorf("usage_count is %d", n.GetTemplate().UsageCount)
	}
	_, err := r.InstantiateTemplate(t.Context(), &pb.InstantiateTemplateRequest{TemplateId: tpl.Id, SessionId: s.Id})
	graphtest.WantRefusal(t, err, graph.Invalid, "Required variable 'name' is missing", "variable_values[name]")
	_, err = r.InstantiateTemplate(t.Context(), &pb.InstantiateTemplateRequest{TemplateId: "nobody", SessionId: s.Id})
	graphtest.WantRefusal(t, err, graph.NotFound, "Template not found: nobody", "")
	_, err = r.InstantiateTemplate(t.Context(), &pb.InstantiateTemplateRequest{TemplateId: p.Id, SessionId: s.Id})
	graphtest.WantRefusal(t, err, graph.Invalid, "", "template_id")
}

// A prompt rendered from an outdated version of the template is not committed.
func TestAChangedTemplateIsRenderedAgain(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	s, tpl := r.Session(), r.Template()
	moves := 2
	r.Log = racingLog{r.Log, func() {
		if moves == 0 {
			return
		}
		moves--
		moved := proto.CloneOf(tpl)
		moved.TemplateText = strings.Repeat("Hello ", moves+1) + "{{name}}"
		n := &pb.Node{Id: tpl.Id, Type: pb.NodeType_NODE_TYPE_TEMPLATE, NodeData: &pb.Node_Template{Template: moved}}
		txntest.Must(r.UpdateNode(t.Context(), &pb.UpdateNodeRequest{Node: n}))(t)
	}}
	p := txntest.Must(r.InstantiateTemplate(r.Keyed("once"), &pb.InstantiateTemplateRequest{
		TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"name": "Bob"},
	}))(t)
	if p.Content != "Hello Bob" {
		t.Errorf("content is %q", p.Content)
	}
	moves = 8 // the limit of attempts
	_, err := r.InstantiateTemplate(r.T.Context(), &pb.InstantiateTemplateRequest{
		TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"name": "Bob"},
	})
	graphtest.WantRefusal(t, err, graph.Stale, "", "")
	if got := graphtest.Refusal(err).Reason; got != graph.ReasonTemplateStale {
		t.Errorf("reason is %q", got)
	}
}

// racingLog calls before ahead of each instantiation.
type racingLog struct {
	txn.Log
	before func()
}

func (l racingLog) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	c := &logpb.Command{}
	if proto.Unmarshal(command, c) == nil && c.GetInstantiate() != nil {
		l.before()
	}
	return l.Log.Propose(ctx, command)
}

package transfer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

type rig struct {
	*graphtest.Graph
	transfer *Service
}

func start(t *testing.T) *rig {
	g := graphtest.New(t)
	return &rig{g, &Service{Engine: g.Engine, KeepQuarantined: g.KeepQuarantined}}
}

func (r *rig) importChunks(chunks ...*pb.ImportRequest) (*pb.ImportResponse, error) {
	stream := &graphtest.Stream[pb.ImportRequest, pb.ImportResponse]{Ctx: r.As(auth.Operator), Requests: chunks}
	if err := r.transfer.Import(stream); err != nil {
		return nil, err
	}
	return stream.Replies[0], nil
}

// exportAs returns the messages of an export, and how many edges it left out.
func (r *rig) exportAs(req *pb.ExportRequest) (chunks []*pb.ImportRequest, leftOut int64) {
	r.T.Helper()
	for _, m := range txntest.Must(graphtest.Collect(r.T.Context(), r.transfer.Export, req))(r.T) {
		if want := fsm.Revision(r.Machine.Store().System()); m.Revision != uint64(want) {
			r.T.Errorf("a message has revision %d, want %d", m.Revision, want)
		}
		chunks = append(chunks, &pb.ImportRequest{Nodes: m.Nodes, Edges: m.Edges})
		leftOut = m.EdgesLeftOut
	}
	return chunks, leftOut
}

// export collects an export.
func (r *rig) export(sessions ...string) (chunks []*pb.ImportRequest, nodes map[string]*pb.Node, edges map[string]*pb.Edge) {
	r.T.Helper()
	chunks, _ = r.exportAs(&pb.ExportRequest{SessionIds: sessions})
	nodes, edges = map[string]*pb.Node{}, map[string]*pb.Edge{}
	for _, m := range chunks {
		for _, n := range m.Nodes {
			if n.SessionId != "" && nodes[n.SessionId] == nil && n.Id != n.SessionId {
				r.T.Errorf("%s comes before its session", n.Id)
			}
			nodes[n.Id] = proto.CloneOf(n)
			nodes[n.Id].Revision = 0
		}
		for _, e := range m.Edges {
			edges[e.Id] = proto.CloneOf(e)
			edges[e.Id].Revision = 0
		}
	}
	return chunks, nodes, edges
}

func agentChunk(names ...string) *pb.ImportRequest {
	req := &pb.ImportRequest{}
	for _, name := range names {
		req.Nodes = append(req.Nodes, &pb.Node{Id: name, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name}}})
	}
	return req
}

// populate creates two sessions that share an agent and a template, with an edge from the first into the second.
func (r *rig) populate() (first, second *pb.Session, agent *pb.Node) {
	r.T.Helper()
	first, second, agent = r.Session(), r.Session(), r.Agent("coder")
	r.Agent("bystander")
	tpl := r.Template()
	for _, s := range []*pb.Session{first, second} {
		p := r.Prompt(s.Id, "x")
		a := r.Response(p.Id, strings.Repeat("y", 300_000))
		txntest.Must(r.AddToolInvocation(r.T.Context(), &pb.AddToolInvocationRequest{
			ToolInvocation: &pb.ToolInvocationNode{ResponseId: a.Id, ToolName: "t", Parameters: strings.Repeat("z", 800_000)},
		}))(r.T)
		txntest.Must(r.CreateEdge(r.T.Context(), &pb.CreateEdgeRequest{Edge: &pb.Edge{
			FromNodeId: a.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY,
		}}))(r.T)
		txntest.Must(r.InstantiateTemplate(r.T.Context(), &pb.InstantiateTemplateRequest{
			TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"name": "A"},
		}))(r.T)
	}
	txntest.Must(r.CreateEdge(r.T.Context(), &pb.CreateEdgeRequest{Edge: &pb.Edge{
		Id: "cross", FromNodeId: first.Id, ToNodeId: second.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES,
	}}))(r.T)
	return first, second, agent
}

//test:norace
func TestAnExportGivesBackTheSameGraph(t *testing.T) {
	t.Parallel()
	from, to := start(t), start(t)
	from.populate()
	chunks, nodes, edges := from.export()
	if len(nodes) != 2+2+1+2*4 || len(edges) == 0 || len(chunks) < 2 {
		t.Errorf("%d nodes, %d edges in %d messages", len(nodes), len(edges), len(chunks))
	}
	done := txntest.Must(to.importChunks(chunks...))(t)
	if int(done.NodesCreated) != len(nodes) || int(done.EdgesCreated) != len(edges) {
		t.Errorf("imported %v", done)
	}
	_, gotNodes, gotEdges := to.export()
	if diff := cmp.Diff(nodes, gotNodes, protocmp.Transform()); diff != "" {
		t.Errorf("nodes (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(edges, gotEdges, protocmp.Transform()); diff != "" {
		t.Errorf("edges (-want +got):\n%s", diff)
	}
	again := txntest.Must(to.importChunks(chunks...))(t)
	if again.NodesCreated+again.EdgesCreated != 0 || int(again.NodesUnchanged) != len(nodes) || int(again.EdgesUnchanged) != len(edges) {
		t.Errorf("the second import did %v", again)
	}
}

func TestAnExportOfSessions(t *testing.T) {
	t.Parallel()
	r := start(t)
	first, second, agent := r.populate()
	_, nodes, edges := r.export(first.Id, strings.ToUpper(first.Id))
	if nodes[second.Id] != nil || nodes[first.Id] == nil || nodes[agent.Id] == nil || len(nodes) != 1+4+2 {
		t.Errorf("%d nodes", len(nodes))
	}
	if edges["cross"] == nil {
		t.Error("the edge out of the session is missing")
	}
	_, _, edges = r.export(second.Id)
	if edges["cross"] == nil {
		t.Error("the edge into the session is missing")
	}
	for id, e := range edges {
		if e.Type == pb.EdgeType_EDGE_TYPE_HANDLED_BY && e.ToNodeId != agent.Id {
			t.Errorf("edge %s is %v", id, e)
		}
	}
	for _, c := range []struct {
		req   *pb.ExportRequest
		kind  graph.Kind
		field string
	}{
		{&pb.ExportRequest{SessionIds: []string{"x"}}, graph.Invalid, "session_ids[0]"},
		{&pb.ExportRequest{SessionIds: make([]string, 10_001)}, graph.Invalid, "session_ids"},
		{&pb.ExportRequest{SessionIds: []string{"00000000-0000-4000-8000-000000000000"}}, graph.NotFound, ""},
	} {
		_, err := graphtest.Collect(t.Context(), r.transfer.Export, c.req)
		graphtest.WantRefusal(t, err, c.kind, "", c.field)
	}
}

// All edges end inside the export, and templates include those they inherit from.
func TestASelfContainedExportGoesIntoAnEmptyStore(t *testing.T) {
	t.Parallel()
	r := start(t)
	first, second, agent := r.populate()
	parent := r.Template()
	child := txntest.Must(r.CreateTemplate(t.Context(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Name: "child", TemplateText: "x", Metadata: map[string]string{"parent_id": parent.Id},
	}}))(t)
	txntest.Must(r.InstantiateTemplate(t.Context(), &pb.InstantiateTemplateRequest{TemplateId: child.Id, SessionId: first.Id}))(t)
	txntest.Must(r.CreateEdge(t.Context(), &pb.CreateEdgeRequest{Edge: &pb.Edge{
		Id: "from an agent", FromNodeId: agent.Id, ToNodeId: first.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES,
	}}))(t)
	chunks, leftOut := r.exportAs(&pb.ExportRequest{SessionIds: []string{first.Id}, SelfContained: true})
	if leftOut != 1 {
		t.Errorf("%d edges left out, want the one into the other session", leftOut)
	}
	to := start(t)
	txntest.Must(to.importChunks(chunks...))(t)
	_, nodes, edges := to.export()
	if nodes[parent.Id] == nil || nodes[second.Id] != nil || edges["from an agent"] == nil || edges["cross"] != nil {
		t.Errorf("%d nodes, %d edges", len(nodes), len(edges))
	}
	chunks, leftOut = r.exportAs(&pb.ExportRequest{SessionIds: []string{first.Id, second.Id}, SelfContained: true})
	if last := chunks[len(chunks)-1].Edges; leftOut != 0 || last[len(last)-1].Id != "from an agent" && last[len(last)-1].Id != "cross" {
		t.Errorf("%d edges left out, the last of the rest is %v", leftOut, last[len(last)-1])
	}
}

func TestAnExportOfUpdatedSessions(t *testing.T) {
	t.Parallel()
	r := start(t)
	first, second := r.Session(), r.Session()
	r.Prompt(first.Id, "x")
	moved := txntest.Must(r.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: first.Id}))(t)
	for _, c := range []struct {
		req  *pb.ExportRequest
		want int
	}{
		{&pb.ExportRequest{UpdatedSince: moved.UpdatedAt}, 2},
		{&pb.ExportRequest{UpdatedSince: second.UpdatedAt}, 3},
		{&pb.ExportRequest{UpdatedSince: moved.UpdatedAt, SessionIds: []string{second.Id}}, 0},
		{&pb.ExportRequest{UpdatedSince: timestamppb.New(moved.UpdatedAt.AsTime().Add(1))}, 0},
	} {
		chunks, _ := r.exportAs(c.req)
		nodes := 0
		for _, chunk := range chunks {
			nodes += len(chunk.Nodes)
		}
		if nodes != c.want {
			t.Errorf("%v: %d nodes, want %d", c.req, nodes, c.want)
		}
	}
	_, err := graphtest.Collect(t.Context(), r.transfer.Export, &pb.ExportRequest{UpdatedSince: &timestamppb.Timestamp{Nanos: -1}})
	graphtest.WantRefusal(t, err, graph.Invalid, "", "updated_since")
}

func TestAnEmptyExportReportsItsRevision(t *testing.T) {
	t.Parallel()
	r := start(t)
	chunks, nodes, _ := r.export()
	if len(chunks) != 1 || len(nodes) != 0 {
		t.Errorf("%d messages", len(chunks))
	}
}

func TestAnImportResumes(t *testing.T) {
	t.Parallel()
	r := start(t)
	bad := &pb.ImportRequest{Edges: []*pb.Edge{{Id: "e", FromNodeId: "a", ToNodeId: "nobody", Type: pb.EdgeType_EDGE_TYPE_REFERENCES}}}
	_, err := r.importChunks(agentChunk("a", "b"), &pb.ImportRequest{}, bad)
	graphtest.WantRefusal(t, err, graph.NotFound, "Node not found: nobody", "")
	token := graphtest.Metadata(err)["resume_token"]
	if notes := graphtest.Metadata(err); notes["chunks"] != "2" || notes["nodes_created"] != "2" || notes["edges_unchanged"] != "0" {
		t.Errorf("the error notes %v", notes)
	}
	if token == "" {
		t.Fatal("no resume_token")
	}
	with := func(c *pb.ImportRequest, token string) *pb.ImportRequest {
		c.ResumeToken = token
		return c
	}
	_, err = r.importChunks(with(agentChunk("a", "c"), token), &pb.ImportRequest{}, agentChunk("d"))
	graphtest.WantRefusal(t, err, graph.Invalid, "resume_token: does not match the chunks that were sent", "resume_token")
	_, err = r.importChunks(with(agentChunk("a", "b"), token))
	graphtest.WantRefusal(t, err, graph.Invalid, "", "resume_token")
	_, err = r.importChunks(with(agentChunk("a", "b"), "AAAA"))
	graphtest.WantRefusal(t, err, graph.Invalid, "", "resume_token")
	_, err = r.importChunks(agentChunk("a", "b"), with(&pb.ImportRequest{}, token))
	graphtest.WantRefusal(t, err, graph.Invalid, "", "resume_token")
	done := txntest.Must(r.importChunks(with(agentChunk("a", "b"), token), &pb.ImportRequest{}, agentChunk("d")))(t)
	if done.NodesCreated != 1 || done.NodesUnchanged != 0 {
		t.Errorf("resumed to %v", done)
	}
	done = txntest.Must(r.importChunks(with(agentChunk("a", "b"), done.ResumeToken), &pb.ImportRequest{}, agentChunk("d")))(t)
	if done.NodesCreated+done.NodesUnchanged != 0 || done.ResumeToken == "" {
		t.Errorf("nothing was left, but it did %v", done)
	}
}

func TestBadImports(t *testing.T) {
	t.Parallel()
	r := start(t)
	txntest.Must(r.importChunks(agentChunk("a")))(t)
	many := &pb.ImportRequest{}
	for i := range 1001 {
		many.Nodes = append(many.Nodes, agentChunk(fmt.Sprint(i)).Nodes...)
	}
	for _, c := range []struct {
		chunk *pb.ImportRequest
		kind  graph.Kind
		field string
	}{
		{many, graph.Invalid, "nodes"},
		{&pb.ImportRequest{Nodes: []*pb.Node{{}}}, graph.Invalid, "nodes[0].node_data"},
		{&pb.ImportRequest{Edges: []*pb.Edge{{FromNodeId: "a", ToNodeId: "a"}}}, graph.Invalid, "edges[0].id"},
		{&pb.ImportRequest{Nodes: []*pb.Node{{Id: "a", NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "other"}}}}}, graph.Exists, ""},
	} {
		_, err := r.importChunks(c.chunk)
		graphtest.WantRefusal(t, err, c.kind, "", c.field)
		if graphtest.Metadata(err)["resume_token"] != "" {
			t.Error("a token names nothing")
		}
	}
	empty := txntest.Must(r.importChunks())(t)
	if empty.NodesCreated != 0 {
		t.Errorf("an empty import did %v", empty)
	}
}

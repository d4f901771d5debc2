//test:norace-file

package apitest

import (
	"math"
	"slices"
	"strings"
	"testing"

	protobuf "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// exported returns the tenant's graph as an import request, after a round trip through the file format.
func (a *auditRig) exported() *pb.ImportRequest {
	a.t.Helper()
	all := &pb.ImportRequest{}
	for line := range strings.Lines(strings.Join(a.lines(), "")) {
		l := must[jsonl.Line](a.t)(jsonl.Decode([]byte(line)))
		if l.Node != nil {
			all.Nodes = append(all.Nodes, l.Node)
		} else if l.Edge != nil {
			all.Edges = append(all.Edges, l.Edge)
		}
	}
	return all
}

// writers returns the distinct values of written_by in the tenant's graph.
func (a *auditRig) writers() (ids []string) {
	all := a.exported()
	for _, n := range all.Nodes {
		if ids = append(ids, n.WrittenBy); n.GetSession() != nil {
			ids = append(ids, n.GetSession().WrittenBy)
		}
	}
	for _, e := range all.Edges {
		ids = append(ids, e.WrittenBy)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func TestClientsCannotSetServerFields(t *testing.T) {
	t.Parallel()
	operator := startAuditRig(t)
	writer := operator.caller("default", "writer")
	forgedTime := &timestamppb.Timestamp{Seconds: 1}
	session := writer.session()
	forge := func(n *pb.Node) *pb.Node {
		n.WrittenBy, n.CreatedAt, n.Revision, n.SessionId = "forged", forgedTime, math.MaxInt64, noSuchSession
		return n
	}
	agent := func() *pb.Node {
		return forge(&pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "a", CreatedAt: forgedTime}}})
	}
	template := &pb.TemplateNode{Name: "t", TemplateText: "text", UsageCount: 99, CreatedAt: forgedTime}
	nodes := must[*pb.BatchCreateNodesResponse](t)(writer.BatchCreateNodes(writer.ctx(), &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{
		agent(), forge(&pb.Node{NodeData: &pb.Node_Template{Template: template}}),
		forge(&pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: session.Id, Content: "x"}}}),
	}})).Nodes
	nodes = append(nodes, must[*pb.Node](t)(writer.CreateNode(writer.ctx(), &pb.CreateNodeRequest{Node: agent()})))
	for _, n := range nodes {
		updated := must[*pb.Node](t)(writer.UpdateNode(writer.ctx(), &pb.UpdateNodeRequest{Node: forge(protobuf.CloneOf(n))}))
		for _, n := range []*pb.Node{n, updated} {
			if n.WrittenBy != writer.id || n.CreatedAt.Seconds == 1 || n.Revision == math.MaxInt64 || n.SessionId == noSuchSession ||
				n.GetTemplate().GetUsageCount() != 0 || n.GetAgent().GetCreatedAt().GetSeconds() == 1 || n.GetTemplate().GetCreatedAt().GetSeconds() == 1 {
				t.Errorf("a client has set a server field: %v", n)
			}
		}
	}
	edge := must[*pb.Edge](t)(writer.CreateEdge(writer.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{
		FromNodeId: nodes[0].Id, ToNodeId: nodes[1].Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES, WrittenBy: "forged", CreatedAt: forgedTime, Revision: math.MaxInt64,
	}}))
	if edge.CreatedAt.Seconds == 1 || edge.Revision == math.MaxInt64 {
		t.Errorf("a client has set a server field: %v", edge)
	}
	must[*pb.PromptNode](t)(writer.InstantiateTemplate(writer.ctx(), &pb.InstantiateTemplateRequest{TemplateId: nodes[1].Id, SessionId: session.Id}))
	writer.response(writer.prompt(session.Id, "x").Id, "y")
	if got := operator.writers(); !slices.Equal(got, []string{writer.id}) || session.WrittenBy != writer.id {
		t.Errorf("the writers are %q and that of the session %q, want only %s", got, session.WrittenBy, writer.id)
	}
	if n := must[*pb.Node](t)(operator.UpdateNode(operator.ctx(), &pb.UpdateNodeRequest{Node: nodes[0]})); n.WrittenBy != operator.id {
		t.Errorf("after an update by %s, written_by is %s", operator.id, n.WrittenBy)
	}
}

func TestOnlyAnOperatorImportsWrittenBy(t *testing.T) {
	t.Parallel()
	source, target := startAuditRig(t), startAuditRig(t)
	writer, admin := source.caller("default", "writer"), target.caller("acme", "admin")
	writer.prompt(writer.session().Id, "x")
	file := source.exported()
	for importer, want := range map[*auditRig]string{target: writer.id, admin: admin.id} {
		for range 2 { // the second import changes nothing
			must[int](t)(importer.send(graphgrpc.GraphTransferService_Import_FullMethodName, file))
		}
		if got := importer.writers(); !slices.Equal(got, []string{want}) {
			t.Errorf("after an import by %s the writers are %q, want %s", importer.id, got, want)
		}
	}
	file.Edges[0].WrittenBy = strings.Repeat("x", 257)
	if _, err := target.send(graphgrpc.GraphTransferService_Import_FullMethodName, file); fixture.FieldOf(err) != "edges[0].written_by" {
		t.Errorf("a long value: %v", err)
	}
}

// The session was written partly without a credential, and is restored with one.
func TestArchiveAndRestoreKeepWrittenBy(t *testing.T) {
	t.Parallel()
	r := startArchiveRig(t)
	open := &auditRig{rig: r.rig}
	admin := open.caller("default", "admin")
	session := admin.session().Id
	open.prompt(session, "anonymous")
	admin.prompt(session, "signed")
	before := r.graphNow()
	restorer := open.caller("default", "admin")
	must[int](t)(restorer.send(graphgrpc.ArchiveService_Archive_FullMethodName, &pb.ArchiveSessionRequest{SessionId: session}))
	must[int](t)(restorer.send(graphgrpc.ArchiveService_Restore_FullMethodName, &pb.RestoreSessionRequest{SessionId: session}))
	if got := r.graphNow(); !slices.Equal(got, before) || !slices.Equal(open.writers(), []string{"", admin.id}) {
		t.Errorf("the graph was\n%s\nand is\n%s", before, got)
	}
}

const noSuchSession = "00000000-0000-4000-8000-000000000000"

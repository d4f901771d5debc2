//test:norace-file

package apitest

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// masking is a plugin that masks one word, refuses another, and tags the records that it has masked.
func masking(mark string) *hooked {
	return on("guard", func(_ context.Context, c *sdk.Call) error {
		for name, value := range c.Texts() {
			if strings.Contains(value, "forbidden") {
				return sdk.Refuse(name, "is forbidden")
			}
			if strings.Contains(value, "secret") {
				c.Set(name, strings.ReplaceAll(value, "secret", mark))
			}
		}
		return nil
	})
}

// chat is an import of every kind of record, with the word in the texts of all.
func chat(word string) *pb.ImportRequest {
	const session = "00000000-0000-4000-8000-000000000001"
	then := &timestamppb.Timestamp{Seconds: 1_700_000_000}
	return &pb.ImportRequest{Nodes: []*pb.Node{
		{Id: session, CreatedAt: then, NodeData: &pb.Node_Session{Session: &pb.Session{Id: session, IsActive: true, Metadata: map[string]string{"a": word}}}},
		{Id: "t", CreatedAt: then, NodeData: &pb.Node_Template{Template: &pb.TemplateNode{Name: "t", TemplateText: word, CreatedAt: then, UsageCount: 7}}},
		{Id: "p", CreatedAt: then, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: session, Content: word, Timestamp: then}}},
		{Id: "plain", CreatedAt: then, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "plain"}}},
	}, Edges: []*pb.Edge{
		{Id: "e", FromNodeId: "p", ToNodeId: "t", Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES, Properties: map[string]string{"variable_bindings": word}},
	}}
}

// Masked text is not stored, and the rest of the record is stored as it was sent.
func TestImportsPassPlugins(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, masking("***"))))
	must[*pb.ImportResponse](t)(r.importChunks(chat("a secret")))
	_, nodes, edges := r.export()
	for id, n := range nodes {
		if strings.Contains(n.String(), "secret") || id != "plain" && !strings.Contains(n.String(), "a ***") {
			t.Errorf("stored %v", n)
		}
	}
	want := chat("").Nodes[1]
	if got := nodes["t"]; got.GetTemplate().UsageCount != 7 || got.GetTemplate().CreatedAt.Seconds != want.CreatedAt.Seconds || edges["e"].Properties["variable_bindings"] != "a ***" {
		t.Errorf("stored %v and %v", got, edges["e"])
	}
	_, err := r.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{agentChunk("b").Nodes[0], agentChunk("forbidden").Nodes[0]}})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "refused by plugin guard: is forbidden", "nodes[1].agent.name")

	verbatim := &pb.ImportRequest{Nodes: agentChunk("secret").Nodes, WithoutPlugins: true}
	must[*pb.ImportResponse](t)(r.importChunks(verbatim))
	if n := must[*pb.Node](t)(r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: "secret"})); n.GetAgent().Name != "secret" {
		t.Errorf("a record that is none of the plugins' business became %v", n)
	}
}

// A second import completes the first, whichever plugins were enabled during the first.
func TestAnImportThatPluginsChangeIsCompletedByAnother(t *testing.T) {
	t.Parallel()
	host := plugged(t)
	r := start(t, with(host))
	must[*pb.ImportResponse](t)(r.importChunks(chat("a secret")))
	for _, mark := range []string{"***", "###"} {
		guard := masking(mark)
		guard.meta.Version = map[string]string{"***": "1.0.0", "###": "1.0.1"}[mark]
		if err := host.Install(guard.source()); err != nil {
			t.Fatal(err)
		}
		host.Follow([]plugin.Setting{{Name: "guard", Enabled: true}})
		again := chat("a secret")
		again.Nodes = append(again.Nodes, agentChunk("secret "+mark).Nodes...)
		done := must[*pb.ImportResponse](t)(r.importChunks(again))
		want := &pb.ImportResponse{NodesCreated: 1, NodesUnchanged: 4, EdgesUnchanged: 1, ResumeToken: done.ResumeToken}
		if !proto.Equal(done, want) {
			t.Errorf("got %v, want %v", done, want)
		}
	}
	// A stored record that a plugin now refuses does not block the records that belong to it.
	must[*pb.ImportResponse](t)(r.importChunks(&pb.ImportRequest{Nodes: agentChunk("forbidden").Nodes, WithoutPlugins: true}))
	more := &pb.ImportRequest{Nodes: append(agentChunk("forbidden").Nodes, agentChunk("allowed").Nodes...)}
	if done := must[*pb.ImportResponse](t)(r.importChunks(more)); done.NodesCreated != 1 || done.NodesUnchanged != 1 {
		t.Errorf("beside a record that is refused and there: %v", done)
	}
	// Records that plugins do not modify are compared, and an error names their index in the request.
	other := chat("a secret")
	other.Nodes[3].GetAgent().Name = "another"
	_, err := r.importChunks(other)
	fixture.RefusedWith(t, err, codes.AlreadyExists, "", "")
	lost := chat("a secret")
	lost.Edges = append(lost.Edges, &pb.Edge{Id: "f", FromNodeId: "plain", ToNodeId: "plain", Type: pb.EdgeType_EDGE_TYPE_FOLLOWS})
	_, err = r.importChunks(lost)
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "edges[1].from_node_id")
}

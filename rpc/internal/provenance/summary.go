package provenance

import (
	"cmp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxTextRunes bounds each text of a reply.
const maxTextRunes = 240

// shorten returns the beginning of a text in memory of its own, so that the whole text can be freed.
func shorten(text string) string {
	runes := 0
	for i := range text {
		if runes++; runes > maxTextRunes {
			return strings.Clone(text[:i]) + "…"
		}
	}
	return text
}

// summarize returns what a reply shows of a node.
func summarize(n *pb.Node) *pb.ProvenanceNode {
	r := n.GetRecording()
	s := &pb.ProvenanceNode{
		Id: n.Id, Type: n.Type, SessionId: n.SessionId, Timestamp: graph.Timestamp(graph.Time(n)),
		Refused: r.GetRefused(), Changed: len(r.GetChanged()) > 0,
	}
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
		s.Role, s.Name, s.Text = "user", d.Prompt.GetMetadata().GetCustom()["name"], d.Prompt.GetContent()
	case *pb.Node_Response:
		metadata := d.Response.GetMetadata()
		s.Role, s.Name, s.Text = "assistant", metadata.GetCustom()["name"], d.Response.GetContent()
		if metadata.GetModel() != "unknown" {
			s.Model = metadata.GetModel()
		}
		if r.GetCall().GetFailed() {
			s.Status, s.Text = "failed", cmp.Or(s.Text, metadata.GetCustom()["error"])
		}
	case *pb.Node_ToolInvocation:
		t := d.ToolInvocation
		s.Role, s.Name, s.Status = "tool", t.GetToolName(), t.GetStatus()
		s.Text, s.Arguments = cmp.Or(t.GetResult(), t.GetError()), shorten(t.GetParameters())
	case *pb.Node_Agent:
		s.Role, s.Name = d.Agent.GetRole(), d.Agent.GetName()
	case *pb.Node_Template:
		s.Name, s.Version, s.Text = d.Template.GetName(), d.Template.GetVersion(), d.Template.GetTemplateText()
	case *pb.Node_Session:
		s.Name = d.Session.GetMetadata()["session_key"]
	default:
		s.Role, s.Name, s.Text = r.GetRole(), r.GetName(), r.GetText()
	}
	if m := r.GetMemory(); m != nil {
		if s.Text, s.Name = graph.MemoryValue(m), strings.Join(m.Namespace, "/"); m.Key != m.Id {
			s.Name = strings.Join(append(m.Namespace, m.Key), "/")
		}
		if m.SupersededBy != "" {
			s.Status = "superseded"
		}
	}
	s.Role, s.Name, s.Text = shorten(s.Role), shorten(s.Name), shorten(s.Text)
	return s
}

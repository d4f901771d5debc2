package provenance

import (
	"cmp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// maxTextRunes bounds each text of a reply.
const maxTextRunes = 240

func shorten(text string) string { return truncate.RunesMarked(text, maxTextRunes) }

// Summarize returns what a reply shows of a node.
func Summarize(n *pb.Node) *pb.ProvenanceNode {
	r := n.GetRecording()
	s := &pb.ProvenanceNode{
		Id: n.Id, Type: n.Type, SessionId: n.SessionId, Timestamp: graph.Timestamp(graph.Time(n)),
		Refused: r.GetRefused(), Changed: len(r.GetChanged()) > 0, Archived: stored.IsArchived(n),
	}
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
		s.Role = "user"
		s.Name = stored.Speaker(n)
		s.Text = d.Prompt.GetContent()
	case *pb.Node_Response:
		s.Role = "assistant"
		s.Name = stored.Speaker(n)
		s.Text = d.Response.GetContent()
		s.Model = stored.Model(n)
		if message, failed := stored.Failure(n); failed {
			s.Status = "failed"
			s.Text = cmp.Or(s.Text, message)
		}
	case *pb.Node_ToolInvocation:
		t := d.ToolInvocation
		s.Role = "tool"
		s.Name = t.GetToolName()
		s.Status = t.GetStatus()
		s.Text = cmp.Or(t.GetResult(), t.GetError())
		s.Arguments = shorten(t.GetParameters())
	case *pb.Node_Agent:
		s.Role, s.Name = d.Agent.GetRole(), d.Agent.GetName()
	case *pb.Node_Template:
		s.Name = d.Template.GetName()
		s.Version = stored.TemplateVersion(n)
		s.Text = d.Template.GetTemplateText()
	case *pb.Node_Session:
		s.Name = d.Session.GetMetadata()[stored.SessionKeyMetadata]
	default:
		s.Role = r.GetRole()
		s.Name = r.GetName()
		s.Text = r.GetText()
		// Releases before 0.8.0 stored credentials unmasked.
		s.Text = message.MaskCredentials(s.Text, recorded.PlaceOf(message.Role(s.Role)))
		if stored.IsAppendedBlock(s.Role, s.Name) {
			s.Role = "user"
		}
	}
	if d := r.GetDocument(); d != nil {
		s.Name, s.Timestamp = cmp.Or(d.Source, d.Id), cmp.Or(d.RetrievedAt, s.Timestamp)
	}
	if m := r.GetMemory(); m != nil {
		s.Text, s.Name = graph.MemoryValue(m), strings.Join(m.Namespace, "/")
		if m.Key != m.Id {
			s.Name = strings.Join(append(m.Namespace, m.Key), "/")
		}
		if m.SupersededBy != "" {
			s.Status = "superseded"
		}
	}
	s.Role = shorten(s.Role)
	s.Name = shorten(s.Name)
	s.Text = shorten(s.Text)
	return s
}

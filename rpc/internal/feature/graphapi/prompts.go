package graphapi

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
)

// addNode validates and creates the node of an Add or Create call.
func (s *Service) addNode(ctx context.Context, w *txn.Write, path string, n *pb.Node) (*pb.Node, error) {
	if err := graph.CheckAdd(path, n); err != nil {
		return nil, err
	}
	assignID(n)
	done, err := w.Propose(ctx, createNodes(n))
	return txn.FirstNode(done), toRequestField(err, path)
}

// toRequestField rewrites the field path in an error from the command's only node to the request.
func toRequestField(err error, path string) error {
	err = txn.RenameField(err, "nodes[0].", "")
	if path != "" {
		return err
	}
	return txn.RenameField(txn.RenameField(err, "prompt.", ""), "response.", "")
}

// AddPrompt appends a prompt to a session.
func (s *Service) AddPrompt(ctx context.Context, req *pb.AddPromptRequest) (*pb.PromptNode, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	n, err := s.addNode(ctx, w, "", &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{
		SessionId: req.GetSessionId(), Content: req.GetContent(), Metadata: req.GetMetadata(),
	}}})
	if err != nil {
		return nil, err
	}
	return n.GetPrompt(), nil
}

// AddResponse adds a response to a prompt.
func (s *Service) AddResponse(ctx context.Context, req *pb.AddResponseRequest) (*pb.ResponseNode, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	n, err := s.addNode(ctx, w, "", &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{
		PromptId: req.GetPromptId(), Content: req.GetContent(), TokenUsage: req.GetTokenUsage(), Metadata: req.GetMetadata(),
	}}})
	if err != nil {
		return nil, err
	}
	return n.GetResponse(), nil
}

// AddToolInvocation records a tool call of a response.
func (s *Service) AddToolInvocation(ctx context.Context, req *pb.AddToolInvocationRequest) (*pb.ToolInvocationNode, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	n, err := s.addNode(ctx, w, "tool_invocation", &pb.Node{NodeData: &pb.Node_ToolInvocation{ToolInvocation: req.GetToolInvocation()}})
	if err != nil {
		return nil, err
	}
	return n.GetToolInvocation(), nil
}

// CreateTemplate stores a prompt template.
func (s *Service) CreateTemplate(ctx context.Context, req *pb.CreateTemplateRequest) (*pb.TemplateNode, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	n, err := s.addNode(ctx, w, "template", &pb.Node{NodeData: &pb.Node_Template{Template: req.GetTemplate()}})
	if err != nil {
		return nil, err
	}
	return n.GetTemplate(), nil
}

// maxRenders bounds how often a template is rendered when it keeps changing concurrently.
const maxRenders = 8

// InstantiateTemplate renders a template into a prompt. If the template changes before the commit, it renders again.
func (s *Service) InstantiateTemplate(ctx context.Context, req *pb.InstantiateTemplateRequest) (*pb.PromptNode, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	if err := graph.CheckID("template_id", req.GetTemplateId()); err != nil {
		return nil, err
	}
	sessionID, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if stored, ok, err := w.LookupResult(ctx); err != nil || ok {
		return txn.FirstNode(stored).GetPrompt(), err
	}
	if err := s.Engine.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	for try := 1; ; try++ {
		command, err := s.render(ctx, req, sessionID)
		if err != nil {
			return nil, err
		}
		done, err := w.Propose(ctx, command)
		if txn.HasReason(err, graph.ReasonTemplateStale) && try < maxRenders {
			if err := s.Engine.Machine.WaitRevision(ctx, done.Revision); err != nil {
				return nil, err
			}
			continue
		}
		return txn.FirstNode(done).GetPrompt(), err
	}
}

// render renders this node's current version of a template and returns the command.
func (s *Service) render(ctx context.Context, req *pb.InstantiateTemplateRequest, sessionID string) (*logpb.Command, error) {
	st, err := s.Engine.OpenSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	t, _, err := stored.Get(st.Graph, "template", "Template", req.GetTemplateId())
	if err != nil {
		return nil, err
	}
	if t.GetTemplate() == nil {
		return nil, graph.Invalidf("template_id", "%s is %v, not a template", req.GetTemplateId(), t.GetType())
	}
	text, bindings, err := prompt.Render(t, req.GetVariableValues())
	if err != nil {
		return nil, err
	}
	values, err := txn.EncodeBindings(bindings)
	if err != nil {
		return nil, err
	}
	n := &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: sessionID, Content: text}}}
	if err := graph.CheckAdd("", n); err != nil {
		return nil, err
	}
	assignID(n)
	return &logpb.Command{Operation: &logpb.Command_Instantiate{Instantiate: &logpb.Instantiate{
		TemplateId: req.GetTemplateId(), TemplateRevision: t.GetRevision(), Prompt: n, VariableBindings: values,
	}}}, nil
}

package rpc

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// addNode validates and creates the node of an Add or Create call.
func (s *Server) addNode(ctx context.Context, w *write, path string, n *pb.Node) (*pb.Node, error) {
	if err := graph.CheckAdd(path, n); err != nil {
		return nil, err
	}
	assignID(n)
	done, err := w.propose(ctx, createNodes(n))
	return firstNode(done), toRequestField(err, path)
}

// toRequestField rewrites the field path in an error from the command's only node to the request.
func toRequestField(err error, path string) error {
	err = renameField(err, "nodes[0].", "")
	if path != "" {
		return err
	}
	return renameField(renameField(err, "prompt.", ""), "response.", "")
}

// AddPrompt appends a prompt to a session.
func (s *Server) AddPrompt(ctx context.Context, req *pb.AddPromptRequest) (*pb.PromptNode, error) {
	w := s.newWrite(ctx, req, 0)
	n, err := s.addNode(ctx, w, "", &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{
		SessionId: req.GetSessionId(), Content: req.GetContent(), Metadata: req.GetMetadata(),
	}}})
	if err != nil {
		return nil, err
	}
	return n.GetPrompt(), nil
}

// AddResponse adds a response to a prompt.
func (s *Server) AddResponse(ctx context.Context, req *pb.AddResponseRequest) (*pb.ResponseNode, error) {
	w := s.newWrite(ctx, req, 0)
	n, err := s.addNode(ctx, w, "", &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{
		PromptId: req.GetPromptId(), Content: req.GetContent(), TokenUsage: req.GetTokenUsage(), Metadata: req.GetMetadata(),
	}}})
	if err != nil {
		return nil, err
	}
	return n.GetResponse(), nil
}

// AddToolInvocation records a tool call of a response.
func (s *Server) AddToolInvocation(ctx context.Context, req *pb.AddToolInvocationRequest) (*pb.ToolInvocationNode, error) {
	w := s.newWrite(ctx, req, 0)
	n, err := s.addNode(ctx, w, "tool_invocation", &pb.Node{NodeData: &pb.Node_ToolInvocation{ToolInvocation: req.GetToolInvocation()}})
	if err != nil {
		return nil, err
	}
	return n.GetToolInvocation(), nil
}

// CreateTemplate stores a prompt template.
func (s *Server) CreateTemplate(ctx context.Context, req *pb.CreateTemplateRequest) (*pb.TemplateNode, error) {
	w := s.newWrite(ctx, req, 0)
	n, err := s.addNode(ctx, w, "template", &pb.Node{NodeData: &pb.Node_Template{Template: req.GetTemplate()}})
	if err != nil {
		return nil, err
	}
	return n.GetTemplate(), nil
}

// maxRenders bounds how often a template is rendered when it keeps changing concurrently.
const maxRenders = 8

// InstantiateTemplate renders a template into a prompt. If the template changes before the commit, it renders again.
func (s *Server) InstantiateTemplate(ctx context.Context, req *pb.InstantiateTemplateRequest) (*pb.PromptNode, error) {
	w := s.newWrite(ctx, req, 0)
	if err := graph.CheckID("template_id", req.GetTemplateId()); err != nil {
		return nil, err
	}
	sessionID, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if stored, ok, err := w.lookupResult(ctx); err != nil || ok {
		return firstNode(stored).GetPrompt(), err
	}
	if err := s.awaitConsistency(ctx); err != nil {
		return nil, err
	}
	for try := 1; ; try++ {
		command, err := s.render(ctx, req, sessionID)
		if err != nil {
			return nil, err
		}
		done, err := w.propose(ctx, command)
		var refusal *graph.Error
		if errors.As(err, &refusal) && refusal.Reason == graph.ReasonTemplateStale && try < maxRenders {
			if err := s.machine.WaitRevision(ctx, done.Revision); err != nil {
				return nil, err
			}
			continue
		}
		return firstNode(done).GetPrompt(), err
	}
}

// render renders this node's current version of a template and returns the command.
func (s *Server) render(ctx context.Context, req *pb.InstantiateTemplateRequest, sessionID string) (*logpb.Command, error) {
	st, err := s.openSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	t, _, err := nodeOf(st.view, "template", "Template", req.GetTemplateId())
	if err != nil {
		return nil, err
	}
	if t.GetTemplate() == nil {
		return nil, graph.Invalidf("template_id", "%s is %v, not a template", req.GetTemplateId(), t.GetType())
	}
	text, bindings, err := graph.Render(t.GetTemplate(), req.GetVariableValues())
	if err != nil {
		return nil, err
	}
	values, err := encodeBindings(bindings)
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

// encodeBindings encodes the values that a template was rendered with as a JSON object.
func encodeBindings(bindings map[string]string) (string, error) {
	values, err := json.Marshal(bindings)
	if err == nil && len(values) > graph.MaxContentBytes {
		err = graph.Invalidf("variable_values", "are %d bytes as JSON, at most %d", len(values), graph.MaxContentBytes)
	}
	return string(values), err
}

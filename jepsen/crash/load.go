package crash

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

type client = graphgrpc.MemoryGraphServiceClient

// maxNodes keeps a writer's sessions small enough to be looked at after every crash.
const maxNodes = 150

// next decides on a write that must succeed.
func (w *writer) next() *operation {
	w.count++
	op := w.choose()
	op.key = fmt.Sprintf("%s-%d", w.name, w.count)
	return op
}

func (w *writer) choose() *operation {
	m := w.model
	if len(m.sessions) < 2 || w.chance(2) {
		return w.createSession()
	}
	s := m.sessions[w.random.IntN(len(m.sessions))]
	if len(m.sessions) > 4 || m.size() > maxNodes || w.chance(1) {
		return w.deleteSession(s.id)
	}
	prompts, responses := w.of(s, promptKind), w.of(s, responseKind)
	switch {
	case len(prompts) > 0 && w.chance(25):
		return w.addResponse(w.pick(prompts))
	case len(responses) > 0 && w.chance(15):
		return w.addTool(w.pick(responses))
	case len(prompts) > 0 && w.chance(12):
		return w.update(w.pick(prompts))
	case len(s.order) > 0 && w.chance(10):
		return w.deleteNode(w.pick(s.order))
	case len(s.order) > 1 && w.chance(8):
		return w.createEdge(w.pick(s.order), w.pick(s.order))
	case len(m.links) > 0 && w.chance(20):
		return w.deleteEdge(w.pick(slices.Sorted(maps.Keys(m.links))))
	case s.closed:
		return w.createSession()
	case w.chance(2):
		return w.closeSession(s.id)
	case w.chance(20):
		return w.batch(s.id)
	case len(m.uses) == 0:
		return w.createTemplate()
	case w.chance(20):
		return w.instantiate(s.id, w.pick(slices.Sorted(maps.Keys(m.uses))))
	default:
		return w.addPrompt(s.id)
	}
}

func (w *writer) chance(percent int) bool { return w.random.IntN(100) < percent }

func (w *writer) pick(ids []string) string { return ids[w.random.IntN(len(ids))] }

// of are the live nodes of a kind in a session.
func (w *writer) of(s *session, kind graphpb.NodeType) []string {
	return slices.DeleteFunc(slices.Clone(s.order), func(id string) bool { return w.model.nodes[id].kind != kind })
}

// text is content that no other write has.
func (w *writer) text() string {
	return fmt.Sprintf("%s-%d-%x", w.name, w.count, make([]byte, w.random.IntN(400)))
}

// call is an operation that sends one request. done updates the model with the reply.
func call[Q any, M proto.Message](name string, send method[Q, M], request Q, done func(reply M)) *operation {
	op := &operation{name: name}
	op.send = func(ctx context.Context, c client) (proto.Message, error) { return send(c, ctx, request) }
	op.acknowledged = func(reply proto.Message) {
		done(reply.(M))
		op.made = idsOf(reply)
	}
	return op
}

// A method is a unary method of the client.
type method[Q, M any] func(client, context.Context, Q, ...grpc.CallOption) (M, error)

// idsOf are the ids of the records in a reply.
func idsOf(reply proto.Message) []string {
	switch m := reply.(type) {
	case *graphpb.BatchCreateNodesResponse:
		return recordIDs(m.GetNodes())
	case interface{ GetId() string }:
		return []string{m.GetId()}
	}
	return nil
}

func (w *writer) createSession() *operation {
	request := &graphpb.CreateSessionRequest{Metadata: map[string]string{"writer": w.name, "text": w.text()}}
	return call("CreateSession", client.CreateSession, request, w.model.opens)
}

func (w *writer) closeSession(id string) *operation {
	request := &graphpb.CloseSessionRequest{SessionId: id}
	return call("CloseSession", client.CloseSession, request, func(s *graphpb.Session) {
		w.model.closes(id)
	})
}

func (w *writer) deleteSession(id string) *operation {
	request := &graphpb.DeleteSessionRequest{SessionId: id}
	return call("DeleteSession", client.DeleteSession, request, func(*emptypb.Empty) { w.model.drops(id) })
}

func (w *writer) addPrompt(session string) *operation {
	request := &graphpb.AddPromptRequest{SessionId: session, Content: w.text()}
	return call("AddPrompt", client.AddPrompt, request, func(p *graphpb.PromptNode) {
		w.model.addsPrompt(p, "")
	})
}

func (w *writer) addResponse(prompt string) *operation {
	request := &graphpb.AddResponseRequest{
		PromptId: prompt, Content: w.text(), TokenUsage: &graphpb.TokenUsage{PromptTokens: 1, CompletionTokens: 2},
	}
	return call("AddResponse", client.AddResponse, request, w.model.addsResponse)
}

func (w *writer) addTool(response string) *operation {
	request := &graphpb.AddToolInvocationRequest{ToolInvocation: &graphpb.ToolInvocationNode{
		ResponseId: response, ToolName: "tool", Parameters: w.text(),
	}}
	return call("AddToolInvocation", client.AddToolInvocation, request, w.model.addsTool)
}

// batch makes a prompt, its response and two tool calls at once, and an agent.
func (w *writer) batch(session string) *operation {
	id := func(part string) string { return fmt.Sprintf("%s-%d-%s", w.name, w.count, part) }
	request := &graphpb.BatchCreateNodesRequest{Nodes: []*graphpb.Node{
		{Id: id("p"), NodeData: &graphpb.Node_Prompt{Prompt: &graphpb.PromptNode{SessionId: session, Content: w.text()}}},
		{Id: id("r"), NodeData: &graphpb.Node_Response{Response: &graphpb.ResponseNode{
			PromptId: id("p"), TokenUsage: &graphpb.TokenUsage{},
		}}},
		{NodeData: &graphpb.Node_ToolInvocation{ToolInvocation: &graphpb.ToolInvocationNode{ResponseId: id("r"), ToolName: "x"}}},
		{NodeData: &graphpb.Node_Agent{Agent: &graphpb.AgentNode{Name: id("a")}}},
		{NodeData: &graphpb.Node_ToolInvocation{ToolInvocation: &graphpb.ToolInvocationNode{ResponseId: id("r"), ToolName: "y"}}},
	}}
	return call("BatchCreateNodes", client.BatchCreateNodes, request, func(reply *graphpb.BatchCreateNodesResponse) {
		for _, node := range reply.GetNodes() {
			w.model.addsNode(node)
		}
	})
}

func (w *writer) update(prompt string) *operation {
	request := &graphpb.UpdateNodeRequest{Node: &graphpb.Node{
		Id: prompt, NodeData: &graphpb.Node_Prompt{Prompt: &graphpb.PromptNode{Content: w.text()}},
	}}
	return call("UpdateNode", client.UpdateNode, request, w.model.changes)
}

func (w *writer) deleteNode(id string) *operation {
	doomed := []string{id}
	cascade := w.chance(50)
	if cascade {
		doomed = w.model.below(id)
	}
	send := func(c client, ctx context.Context, r *graphpb.DeleteNodeRequest, _ ...grpc.CallOption) (*emptypb.Empty, error) {
		if cascade {
			ctx = metadata.AppendToOutgoingContext(ctx, "memory-graph-cascade", "true")
		}
		return c.DeleteNode(ctx, r)
	}
	request := &graphpb.DeleteNodeRequest{NodeId: id}
	return call("DeleteNode", send, request, func(*emptypb.Empty) { w.model.removes(doomed...) })
}

func (w *writer) createTemplate() *operation {
	request := &graphpb.CreateNodeRequest{Node: &graphpb.Node{
		NodeData: &graphpb.Node_Template{Template: &graphpb.TemplateNode{Name: "n", TemplateText: w.text()}},
	}}
	return call("CreateNode", client.CreateNode, request, w.model.addsNode)
}

func (w *writer) instantiate(session, template string) *operation {
	request := &graphpb.InstantiateTemplateRequest{TemplateId: template, SessionId: session}
	return call("InstantiateTemplate", client.InstantiateTemplate, request, func(p *graphpb.PromptNode) {
		w.model.addsPrompt(p, template)
		w.model.uses[template]++
	})
}

func (w *writer) createEdge(from, to string) *operation {
	request := &graphpb.CreateEdgeRequest{Edge: &graphpb.Edge{
		Type: graphpb.EdgeType_EDGE_TYPE_REFERENCES, FromNodeId: from, ToNodeId: to,
	}}
	return call("CreateEdge", client.CreateEdge, request, func(edge *graphpb.Edge) {
		w.model.links[edge.GetId()] = edge
	})
}

func (w *writer) deleteEdge(id string) *operation {
	request := &graphpb.DeleteEdgeRequest{EdgeId: id}
	return call("DeleteEdge", client.DeleteEdge, request, func(*emptypb.Empty) { delete(w.model.links, id) })
}

// recordIDs returns the ids of nodes or edges, in their order.
func recordIDs[R interface{ GetId() string }](records []R) (ids []string) {
	for _, r := range records {
		ids = append(ids, r.GetId())
	}
	return ids
}

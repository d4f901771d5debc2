package oracle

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

// maxNodes keeps a writer's sessions small enough to be verified after every crash.
const maxNodes = 150

// Choose returns a random write that must succeed.
func (w *Writer) Choose() *Operation {
	m := w.model
	sessions := m.sessions[w.reserved:]
	if len(sessions) < 2 || w.chance(2) {
		return w.createSession()
	}
	s := sessions[w.random.IntN(len(sessions))]
	switch {
	case w.mix != Graph && w.chance(15):
		return w.modelCall()
	case w.mix == Bulk:
		return w.AddPrompt(s.id, w.text())
	case len(sessions) > 4, m.size() > maxNodes, w.chance(1):
		return w.deleteSession(s.id)
	}
	prompts, responses := w.of(s, promptKind), w.of(s, responseKind)
	switch {
	case len(prompts) > 0 && w.chance(25):
		return w.addResponse(w.pick(prompts))
	case len(responses) > 0 && w.chance(15):
		return w.addTool(w.pick(responses))
	case len(prompts) > 0 && w.chance(12):
		return w.Update(w.pick(prompts), w.text())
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
		return w.CreateTemplate()
	case w.chance(20):
		return w.instantiate(s.id, w.pick(slices.Sorted(maps.Keys(m.uses))))
	default:
		return w.AddPrompt(s.id, w.text())
	}
}

func (w *Writer) chance(percent int) bool { return w.random.IntN(100) < percent }

func (w *Writer) pick(ids []string) string { return ids[w.random.IntN(len(ids))] }

// of returns the live nodes of a kind in a session.
func (w *Writer) of(s *session, kind graphpb.NodeType) []string {
	return slices.DeleteFunc(slices.Clone(s.order), func(id string) bool { return w.model.nodes[id].kind != kind })
}

// text returns content that no other write has, and that hardly compresses.
func (w *Writer) text() string {
	size := w.random.IntN(400)
	if w.mix == Bulk {
		size = 2<<10 + w.random.IntN(22<<10)
	}
	text := fmt.Appendf(nil, "%s-%d-", w.name, w.count)
	for len(text) < size {
		text = fmt.Appendf(text, "%016x", w.random.Uint64())
	}
	return string(text)
}

// ReserveSession creates a session that random writes leave alone. It must precede them.
func (w *Writer) ReserveSession() *Operation {
	w.reserved++
	return w.createSession()
}

// UseTemplate makes the writer instantiate a template that another one created.
func (w *Writer) UseTemplate(id string) { w.model.uses[id] = 0 }

// call is an operation that sends one request. done updates the model with the reply.
func call[Q any, M proto.Message](name string, send method[Q, M], request Q, done func(reply M)) *Operation {
	op := &Operation{Name: name}
	op.send = func(ctx context.Context, c client, o ...grpc.CallOption) (proto.Message, error) {
		return send(c, metadata.AppendToOutgoingContext(ctx, "idempotency-key", op.key), request, o...)
	}
	op.acknowledged = func(reply proto.Message) {
		done(reply.(M))
		op.Made = idsOf(reply)
	}
	return op
}

// A method is a unary method of the client.
type method[Q, M any] func(client, context.Context, Q, ...grpc.CallOption) (M, error)

// idsOf are the ids of the records in a reply.
func idsOf(reply proto.Message) []string {
	switch m := reply.(type) {
	case *graphpb.BatchCreateNodesResponse:
		return RecordIDs(m.GetNodes())
	case interface{ GetId() string }:
		return []string{m.GetId()}
	}
	return nil
}

func (w *Writer) createSession() *Operation {
	request := &graphpb.CreateSessionRequest{Metadata: map[string]string{"writer": w.name, "write": fmt.Sprint(w.count)}}
	return call("CreateSession", client.CreateSession, request, w.model.opens)
}

func (w *Writer) closeSession(id string) *Operation {
	request := &graphpb.CloseSessionRequest{SessionId: id}
	return call("CloseSession", client.CloseSession, request, func(s *graphpb.Session) {
		w.model.closes(id)
	})
}

func (w *Writer) deleteSession(id string) *Operation {
	request := &graphpb.DeleteSessionRequest{SessionId: id}
	op := call("DeleteSession", client.DeleteSession, request, func(*emptypb.Empty) { w.model.drops(id) })
	op.Removes = slices.Clone(w.model.session(id).order)
	return op
}

// AddPrompt adds a prompt to a session.
func (w *Writer) AddPrompt(session, content string) *Operation {
	request := &graphpb.AddPromptRequest{SessionId: session, Content: content}
	return call("AddPrompt", client.AddPrompt, request, func(p *graphpb.PromptNode) {
		w.model.addsPrompt(p, "")
	})
}

func (w *Writer) addResponse(prompt string) *Operation {
	request := &graphpb.AddResponseRequest{
		PromptId: prompt, Content: w.text(), TokenUsage: &graphpb.TokenUsage{PromptTokens: 1, CompletionTokens: 2},
	}
	return call("AddResponse", client.AddResponse, request, w.model.addsResponse)
}

func (w *Writer) addTool(response string) *Operation {
	request := &graphpb.AddToolInvocationRequest{ToolInvocation: &graphpb.ToolInvocationNode{
		ResponseId: response, ToolName: "tool", Parameters: w.text(),
	}}
	return call("AddToolInvocation", client.AddToolInvocation, request, w.model.addsTool)
}

// batch makes a prompt, its response and two tool calls at once, and an agent.
func (w *Writer) batch(session string) *Operation {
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

// Update replaces the content of a prompt.
func (w *Writer) Update(prompt, content string) *Operation {
	request := &graphpb.UpdateNodeRequest{Node: &graphpb.Node{
		Id: prompt, NodeData: &graphpb.Node_Prompt{Prompt: &graphpb.PromptNode{Content: content}},
	}}
	op := call("UpdateNode", client.UpdateNode, request, w.model.changes)
	op.Updates = prompt
	return op
}

func (w *Writer) deleteNode(id string) *Operation {
	removed := []string{id}
	cascade := w.chance(50)
	if cascade {
		removed = w.model.below(id)
	}
	send := func(c client, ctx context.Context, r *graphpb.DeleteNodeRequest, o ...grpc.CallOption) (*emptypb.Empty, error) {
		if cascade {
			ctx = metadata.AppendToOutgoingContext(ctx, "memory-graph-cascade", "true")
		}
		return c.DeleteNode(ctx, r, o...)
	}
	request := &graphpb.DeleteNodeRequest{NodeId: id}
	op := call("DeleteNode", send, request, func(*emptypb.Empty) { w.model.removes(removed...) })
	op.Removes = removed
	return op
}

// CreateTemplate creates a template.
func (w *Writer) CreateTemplate() *Operation {
	request := &graphpb.CreateNodeRequest{Node: &graphpb.Node{
		NodeData: &graphpb.Node_Template{Template: &graphpb.TemplateNode{Name: "n", TemplateText: w.text()}},
	}}
	return call("CreateNode", client.CreateNode, request, w.model.addsNode)
}

func (w *Writer) instantiate(session, template string) *Operation {
	request := &graphpb.InstantiateTemplateRequest{TemplateId: template, SessionId: session}
	return call("InstantiateTemplate", client.InstantiateTemplate, request, func(p *graphpb.PromptNode) {
		w.model.addsPrompt(p, template)
		w.model.uses[template]++
	})
}

func (w *Writer) createEdge(from, to string) *Operation {
	request := &graphpb.CreateEdgeRequest{Edge: &graphpb.Edge{
		Type: graphpb.EdgeType_EDGE_TYPE_REFERENCES, FromNodeId: from, ToNodeId: to,
	}}
	return call("CreateEdge", client.CreateEdge, request, func(edge *graphpb.Edge) {
		w.model.links[edge.GetId()] = edge
	})
}

func (w *Writer) deleteEdge(id string) *Operation {
	request := &graphpb.DeleteEdgeRequest{EdgeId: id}
	return call("DeleteEdge", client.DeleteEdge, request, func(*emptypb.Empty) { delete(w.model.links, id) })
}

// RecordIDs returns the ids of nodes or edges, in their order.
func RecordIDs[R interface{ GetId() string }](records []R) (ids []string) {
	for _, r := range records {
		ids = append(ids, r.GetId())
	}
	return ids
}

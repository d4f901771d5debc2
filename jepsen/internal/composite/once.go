package composite

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// requests is the idempotency workload. It sends writes of every kind up to four times under one key, sequentially or
// concurrently.
type requests struct {
	mu   sync.Mutex
	uses int
	// fixtures hold the effects of the writes.
	fixtures []fixture
}

// A fixture is a session with the records that any kind of request needs.
type fixture struct{ session, prompt, response, template string }

// fixtureUses is the number of requests after which a new fixture is used.
const fixtureUses = 200

func (r *requests) open(ctx context.Context, c *client) error { return r.renew(ctx, c) }

func (r *requests) renew(ctx context.Context, c *client) (err error) {
	p := fixture{prompt: c.unique(), response: c.unique()}
	if p.session, err = c.session(ctx); err != nil {
		return err
	}
	if p.template, err = c.template(ctx); err != nil {
		return err
	}
	err = c.must(ctx, "BatchCreateNodes", send(graph.BatchCreateNodes, &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{
		promptNode(p.prompt, p.session),
		{Id: p.response, NodeData: &pb.Node_Response{Response: &pb.ResponseNode{PromptId: p.prompt, Content: p.response, TokenUsage: &pb.TokenUsage{}}}},
	}}))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fixtures = append(r.fixtures, p)
	return err
}

func (r *requests) step(ctx context.Context, c *client) error {
	r.mu.Lock()
	r.uses++
	p := r.fixtures[len(r.fixtures)-1]
	full := r.uses%fixtureUses == 0
	r.mu.Unlock()
	if full {
		return r.renew(ctx, c)
	}
	w := call{What: history.What{F: check.OnceSend, Request: c.unique()}}
	w.RPC, w.do = p.request(c.random.IntN(len(changes)), w.Request)
	w.Value = w.RPC
	attempts := 1 + c.random.IntN(mostAttempts)
	if c.random.IntN(2) == 0 {
		return c.writeAtOnce(ctx, slices.Repeat([]call{w}, attempts))
	}
	for range attempts {
		if _, err := c.write(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// made is the recorded answer to a request: the id of what it created.
type made struct {
	ID string `json:"id"`
}

// changes lists the RPCs. Each creates one record or edge that contains the idempotency key.
var changes = []string{"AddPrompt", "AddResponse", "AddToolInvocation", "InstantiateTemplate", "CreateEdge", "BatchCreateNodes"}

// request returns the write changes[kind].
func (p fixture) request(kind int, key string) (rpc string, do do) {
	usage := &pb.TokenUsage{PromptTokens: 1}
	return changes[kind], func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		switch changes[kind] {
		case "AddPrompt":
			return idOf(g.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: p.session, Content: key}, o...))
		case "AddResponse":
			return idOf(g.AddResponse(ctx, &pb.AddResponseRequest{PromptId: p.prompt, Content: key, TokenUsage: usage}, o...))
		case "AddToolInvocation":
			tool := &pb.ToolInvocationNode{ResponseId: p.response, ToolName: "tool", Parameters: key}
			return idOf(g.AddToolInvocation(ctx, &pb.AddToolInvocationRequest{ToolInvocation: tool}, o...))
		case "InstantiateTemplate":
			values := map[string]string{"v": key}
			return idOf(g.InstantiateTemplate(ctx, &pb.InstantiateTemplateRequest{TemplateId: p.template, SessionId: p.session, VariableValues: values}, o...))
		case "CreateEdge":
			edge := &pb.Edge{FromNodeId: p.prompt, ToNodeId: p.response, Type: pb.EdgeType_EDGE_TYPE_REFERENCES, Properties: map[string]string{keyProperty: key}}
			return idOf(g.CreateEdge(ctx, &pb.CreateEdgeRequest{Edge: edge}, o...))
		default:
			node := promptNode("", p.session)
			node.GetPrompt().Content = key
			r, err := g.BatchCreateNodes(ctx, &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{node}}, o...)
			if err != nil || len(r.GetNodes()) != 1 {
				return nil, err
			}
			return idOf(r.GetNodes()[0], nil)
		}
	}
}

// keyProperty is the edge property that holds the key.
const keyProperty = "chunk_id"

func idOf(thing interface{ GetId() string }, err error) (any, error) { return made{thing.GetId()}, err }

// last counts the effects of each request at a node.
func (r *requests) last(ctx context.Context, c *client, address string) error {
	return c.ask(ctx, call{
		What:   history.What{F: check.OnceCount, Node: address, RPC: "StreamQuery"},
		within: exportWithin,
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			effects := map[string]int{}
			for _, p := range r.fixtures {
				if err := p.count(ctx, g, effects); err != nil {
					return nil, err
				}
			}
			return effects, nil
		},
	})
}

func (p fixture) count(ctx context.Context, g graph, effects map[string]int) error {
	stream, err := g.StreamQuery(ctx, &pb.QueryRequest{SessionId: &p.session})
	err = receive.Each(stream, err, func(n *pb.Node) {
		for _, text := range []string{n.GetPrompt().GetContent(), n.GetResponse().GetContent(), n.GetToolInvocation().GetParameters()} {
			if text != "" && n.GetId() != p.prompt && n.GetId() != p.response {
				effects[text]++
			}
		}
	})
	if err != nil {
		return err
	}
	kind := pb.EdgeType_EDGE_TYPE_REFERENCES
	r, err := g.GetEdges(ctx, &pb.GetEdgesRequest{NodeId: p.prompt, Type: &kind})
	for _, e := range r.GetEdges() {
		effects[e.GetProperties()[keyProperty]]++
	}
	return err
}

package composite

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// lists is the list-append workload. A list is a session's prompts or an agent's edges, in order of creation. One call
// can append to several: a batch to two sessions, an edge to one agent's outgoing and another's incoming edges.
type lists struct {
	mu sync.Mutex
	// full holds the last few groups that were replaced.
	full []listGroup
	now  listGroup
}

// A listGroup is a set of lists that are appended to together.
type listGroup struct {
	sessions, agents [2]string
	appends          int
}

// A group is replaced after listAppends appends. The last listsLast replaced groups are read at the end.
const listAppends, listsLast = 60, 8

func (l *lists) open(ctx context.Context, c *client) error { return l.renew(ctx, c) }

// renew switches to new lists.
func (l *lists) renew(ctx context.Context, c *client) (err error) {
	var next listGroup
	for i := range next.sessions {
		if next.sessions[i], err = c.session(ctx); err != nil {
			return err
		}
		if next.agents[i], err = c.agent(ctx); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.now.appends > 0 {
		l.full = append(l.full, l.now)
		l.full = l.full[max(0, len(l.full)-listsLast):]
	}
	l.now = next
	return nil
}

// agent creates an agent for a workload.
func (c *client) agent(ctx context.Context) (id string, err error) {
	id = c.unique()
	return id, c.must(ctx, "CreateNode", send(graph.CreateNode, &pb.CreateNodeRequest{Node: agentNode(id, id)}))
}

func agentNode(id, name string) *pb.Node {
	return &pb.Node{Id: id, Type: pb.NodeType_NODE_TYPE_AGENT, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name}}}
}

// take counts appends and returns the current group. full is true once, for the client that fills the group.
func (l *lists) take(appends int) (g listGroup, full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.now.appends
	l.now.appends += appends
	return l.now, before < listAppends && l.now.appends >= listAppends
}

func (l *lists) step(ctx context.Context, c *client) error {
	n, one := c.random.IntN(100), c.random.IntN(2)
	switch {
	case n < 25:
		g, _ := l.take(0)
		_, err := c.read(ctx, readPrompts(g.sessions[one], ""))
		return err
	case n < 50:
		g, _ := l.take(0)
		_, err := c.read(ctx, readEdges(g.agents[one], ""))
		return err
	}
	g, full := l.take(1)
	w := call{What: history.What{F: history.Transaction}}
	switch {
	case n < 65:
		l.prompt(c, g.sessions[one], &w)
	case n < 80:
		l.batch(c, g.sessions, &w)
	default:
		l.edge(c, g.agents[one], g.agents[1-one], &w)
	}
	_, err := c.write(ctx, w)
	if err == nil && full {
		err = l.renew(ctx, c)
	}
	return err
}

func (l *lists) prompt(c *client, session string, w *call) {
	element := c.unique()
	w.RPC, w.Value = "AddPrompt", [][]any{{"append", session, element}}
	w.do = send(graph.AddPrompt, &pb.AddPromptRequest{SessionId: session, Content: element})
}

// batch appends to both sessions, and twice to one.
func (l *lists) batch(c *client, sessions [2]string, w *call) {
	var steps [][]any
	request := &pb.BatchCreateNodesRequest{}
	for i := range 3 {
		session, element := sessions[i%2], c.unique()
		steps = append(steps, []any{"append", session, element})
		request.Nodes = append(request.Nodes, promptNode(element, session))
	}
	w.RPC, w.Value = "BatchCreateNodes", steps
	w.do = send(graph.BatchCreateNodes, request)
}

// promptNode returns a prompt whose content is its id.
func promptNode(id, session string) *pb.Node {
	return &pb.Node{Id: id, Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: session, Content: id}}}
}

func (l *lists) edge(c *client, from, to string, w *call) {
	id := c.unique()
	w.RPC, w.Value = "CreateEdge", [][]any{{"append", leaving(from), id}, {"append", coming(to), id}}
	w.do = send(graph.CreateEdge, &pb.CreateEdgeRequest{Edge: referenceEdge(id, from, to)})
}

func referenceEdge(id, from, to string) *pb.Edge {
	return &pb.Edge{Id: id, FromNodeId: from, ToNodeId: to, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}
}

func leaving(agent string) string { return agent + " out" }
func coming(agent string) string  { return agent + " in" }

func readPrompts(session, address string) call {
	return call{
		What: history.What{F: history.Transaction, Value: [][]any{{"r", session, nil}}, Node: address, RPC: "Query"},
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			elements, _, err := prompts(ctx, g, session, o...)
			slices.Reverse(elements)
			return [][]any{{"r", session, list(elements)}}, err
		},
	}
}

func readEdges(agent, address string) call {
	out, in := leaving(agent), coming(agent)
	return call{
		What: history.What{F: history.Transaction, Value: [][]any{{"r", out, nil}, {"r", in, nil}}, Node: address, RPC: "GetEdges"},
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			both := pb.EdgeDirection_EDGE_DIRECTION_BOTH
			r, err := g.GetEdges(ctx, &pb.GetEdgesRequest{NodeId: agent, Direction: &both}, o...)
			var left, came []string
			for _, e := range r.GetEdges() {
				if e.GetFromNodeId() == agent {
					left = append(left, e.GetId())
				} else {
					came = append(came, e.GetId())
				}
			}
			return [][]any{{"r", out, list(left)}, {"r", in, list(came)}}, err
		},
	}
}

// list never returns nil, which the history would show as a read without an answer.
func list(elements []string) []string { return append([]string{}, elements...) }

func (l *lists) last(ctx context.Context, c *client, address string) error {
	for _, g := range append(l.full, l.now) {
		for i := range g.sessions {
			if err := c.ask(ctx, readPrompts(g.sessions[i], address)); err != nil {
				return err
			}
			if err := c.ask(ctx, readEdges(g.agents[i], address)); err != nil {
				return err
			}
		}
	}
	return nil
}

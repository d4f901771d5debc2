package composite

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// graphs is the workload that creates and deletes sessions and their records, while other clients export the whole
// graph at one revision.
type graphs struct {
	mu   sync.Mutex
	live []*dialogue
	// due is the time of the next export.
	due time.Time
}

// dialogue is a session with some of its prompts and responses.
type dialogue struct {
	id                 string
	made               int
	prompts, responses []string
}

const (
	// The number of live sessions, and the maximum number of records in each.
	graphSessions, graphRecords = 5, 12
	// exportWithin bounds an export. The pause after one is exportShare times its duration.
	exportWithin, exportShare = time.Minute, 6
	// graphMark is the metadata key that identifies this workload's sessions.
	graphMark = "graph"
)

func (s *graphs) open(context.Context, *client) error { return nil }

func (s *graphs) step(ctx context.Context, c *client) error {
	s.mu.Lock()
	due := time.Now().After(s.due)
	if due {
		s.due = time.Now().Add(exportWithin) // no other client exports meanwhile
	}
	live := len(s.live)
	s.mu.Unlock()
	if due {
		return s.read(ctx, c)
	}
	if live < graphSessions {
		return s.begin(ctx, c)
	}
	s.mu.Lock()
	at := c.random.IntN(len(s.live))
	d := s.live[at]
	d.made++
	full := d.made > graphRecords
	if full {
		s.live = slices.Delete(s.live, at, at+1)
	}
	prompts, responses := d.prompts, d.responses
	s.mu.Unlock()
	n := c.random.IntN(100)
	switch {
	case full:
		return s.delete(ctx, c, "DeleteSession", d.id, send(graph.DeleteSession, &pb.DeleteSessionRequest{SessionId: d.id}))
	case len(prompts) > 0 && n < 10:
		id := prompts[c.random.IntN(len(prompts))]
		return s.delete(ctx, c, "DeleteNode", id, send(graph.DeleteNode, &pb.DeleteNodeRequest{NodeId: id}))
	case len(responses) > 0 && n < 30:
		id := c.unique()
		node := &pb.Node{Id: id, NodeData: &pb.Node_ToolInvocation{ToolInvocation: &pb.ToolInvocationNode{ResponseId: one(c, responses), ToolName: id, Parameters: id}}}
		return s.add(ctx, c, d, check.GraphNode{ID: id, Type: "tool", Session: d.id}, node)
	case len(prompts) > 0 && n < 65:
		id, prompt := c.unique(), one(c, prompts)
		node := &pb.Node{Id: id, NodeData: &pb.Node_Response{Response: &pb.ResponseNode{PromptId: prompt, Content: id, TokenUsage: &pb.TokenUsage{}}}}
		return s.add(ctx, c, d, check.GraphNode{ID: id, Type: "response", Session: d.id, Prompt: prompt}, node)
	default:
		id := c.unique()
		return s.add(ctx, c, d, check.GraphNode{ID: id, Type: "prompt", Session: d.id}, promptNode(id, d.id))
	}
}

func one(c *client, of []string) string { return of[c.random.IntN(len(of))] }

// begin creates a session.
func (s *graphs) begin(ctx context.Context, c *client) error {
	d := &dialogue{}
	a, err := c.write(ctx, call{
		What: history.What{F: check.GraphAdd, Value: check.GraphNode{Type: "session"}, RPC: "CreateSession"},
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			made, err := g.CreateSession(ctx, &pb.CreateSessionRequest{Metadata: map[string]string{graphMark: c.load.mark()}}, o...)
			if err != nil {
				return nil, err
			}
			d.id = made.GetId()
			return check.GraphNode{ID: d.id, Type: "session"}, nil
		},
	})
	if a.Type == history.OK {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.live = append(s.live, d)
	}
	return err
}

// mark identifies the sessions of this load.
func (l *Load) mark() string { return fmt.Sprintf("%x", l.config.Seed) }

func (s *graphs) add(ctx context.Context, c *client, d *dialogue, what check.GraphNode, node *pb.Node) error {
	a, err := c.write(ctx, call{
		What:     history.What{F: check.GraphAdd, Value: what, RPC: "CreateNode"},
		refusals: []codes.Code{codes.NotFound}, // its parent may have been deleted
		do:       send(graph.CreateNode, &pb.CreateNodeRequest{Node: node}),
	})
	if a.Type == history.OK {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch what.Type {
		case "prompt":
			d.prompts = append(d.prompts, what.ID)
		case "response":
			d.responses = append(d.responses, what.ID)
		}
	}
	return err
}

func (s *graphs) delete(ctx context.Context, c *client, rpc, id string, do do) error {
	_, err := c.write(ctx, call{What: history.What{F: check.GraphDelete, Value: id, RPC: rpc}, refusals: []codes.Code{codes.NotFound}, do: do})
	return err
}

func (s *graphs) read(ctx context.Context, c *client) error {
	began := time.Now()
	_, err := c.read(ctx, s.readCall(c, c.node()))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = time.Now().Add(exportShare * time.Since(began))
	return err
}

func (s *graphs) last(ctx context.Context, c *client, address string) error {
	return c.ask(ctx, s.readCall(c, address))
}

func (s *graphs) readCall(c *client, address string) call {
	return call{
		What:   history.What{F: check.GraphRead, Node: address, RPC: "Export"},
		within: exportWithin,
		over: func(ctx context.Context, connection grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			stream, err := graphgrpc.NewGraphTransferServiceClient(connection).Export(ctx, &pb.ExportRequest{}, o...)
			ours := exported{mark: c.load.mark(), sessions: map[string]bool{}, others: map[string]bool{}}
			err = receive.Each(stream, err, ours.take)
			return ours.answer, err
		},
	}
}

// exported filters this workload's records out of an export. It keeps every edge that touches no other workload's node.
type exported struct {
	mark             string
	sessions, others map[string]bool
	answer           check.GraphAnswer
}

func (x *exported) take(part *pb.ExportResponse) {
	for _, n := range part.GetNodes() {
		if s := n.GetSession(); s != nil && s.GetMetadata()[graphMark] == x.mark {
			x.sessions[n.GetId()] = true
			x.answer.Nodes = append(x.answer.Nodes, check.GraphNode{ID: n.GetId(), Type: "session", Updated: s.GetUpdatedAt().AsTime()})
			continue
		}
		own := check.GraphNode{ID: n.GetId(), Session: n.GetSessionId()}
		switch data := n.GetNodeData().(type) {
		case *pb.Node_Prompt:
			own.Type = "prompt"
		case *pb.Node_Response:
			own.Type, own.Prompt = "response", data.Response.GetPromptId()
		case *pb.Node_ToolInvocation:
			own.Type = "tool"
		}
		isOurs := x.sessions[own.Session] || strings.HasPrefix(own.ID, "graph-"+x.mark+"-")
		if own.Type == "" || !isOurs {
			x.others[n.GetId()] = true
			continue
		}
		x.answer.Nodes = append(x.answer.Nodes, own)
	}
	for _, e := range part.GetEdges() {
		if !x.others[e.GetFromNodeId()] && !x.others[e.GetToNodeId()] {
			x.answer.Edges = append(x.answer.Edges, check.GraphEdge{
				ID: e.GetId(), Type: strings.TrimPrefix(e.GetType().String(), "EDGE_TYPE_"), From: e.GetFromNodeId(), To: e.GetToNodeId(),
			})
		}
	}
}

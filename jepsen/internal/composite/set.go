package composite

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// set is the workload in which all clients add prompts to one session. The whole set is read, less often as it grows.
type set struct {
	session string

	mu sync.Mutex
	// added counts the elements, and due is the count at which the set is read next.
	added, due int
}

const (
	// The set is read again when it has grown by setGrowth elements plus 1/setShare of its size.
	setGrowth, setShare = 20, 10
	// One in refusedShare additions is part of a batch that must be refused.
	refusedShare = 20
	// maxPage is how many records a query may return.
	maxPage = 10_000
)

func (s *set) open(ctx context.Context, c *client) (err error) {
	s.session, err = c.session(ctx)
	return err
}

// session creates a session for a workload.
func (c *client) session(ctx context.Context) (id string, err error) {
	err = c.must(ctx, "CreateSession", func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		s, err := g.CreateSession(ctx, &pb.CreateSessionRequest{Metadata: map[string]string{"workload": c.name}}, o...)
		id = s.GetId()
		return nil, err
	})
	return id, err
}

func (s *set) step(ctx context.Context, c *client) error {
	if s.isDue() {
		_, err := c.read(ctx, s.readCall("", false))
		return err
	}
	element := c.unique()
	if c.random.IntN(refusedShare) == 0 {
		return s.addRefused(ctx, c, element)
	}
	_, err := c.write(ctx, call{
		What: history.What{F: check.SetAdd, Value: element, RPC: "AddPrompt"},
		do:   send(graph.AddPrompt, &pb.AddPromptRequest{SessionId: s.session, Content: element}),
	})
	return err
}

// isDue counts a call, and reports whether it should be a read.
func (s *set) isDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.added < s.due {
		s.added++
		return false
	}
	s.due = s.added + setGrowth + s.added/setShare
	return true
}

// addRefused sends an element in one batch with a response to a missing prompt. The batch must be refused and leave
// nothing behind.
func (s *set) addRefused(ctx context.Context, c *client, element string) error {
	orphan := &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{PromptId: c.unique(), Content: element, TokenUsage: &pb.TokenUsage{}}}}
	request := &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{promptNode(element, s.session), orphan}}
	_, err := c.write(ctx, call{
		What:     history.What{F: check.SetAdd, Value: element, RPC: "BatchCreateNodes"},
		refusals: []codes.Code{codes.NotFound},
		do:       send(graph.BatchCreateNodes, request),
	})
	return err
}

func (s *set) readCall(address string, final bool) call {
	return call{
		What: history.What{F: check.SetRead, Node: address, RPC: "Query"},
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			elements, total, err := prompts(ctx, g, s.session, o...)
			return check.SetAnswer{Elements: elements, Total: total, Final: final}, err
		},
	}
}

// prompts returns the contents of a session's prompts at one revision, newest first. total is the node's own count, or
// nil if there is none for that revision.
func prompts(ctx context.Context, g graph, session string, o ...grpc.CallOption) (contents []string, total *int, err error) {
	kind := pb.NodeType_NODE_TYPE_PROMPT
	page, err := g.Query(ctx, &pb.QueryRequest{SessionId: &session, NodeType: &kind, Limit: maxPage}, o...)
	if err != nil {
		return nil, nil, err
	}
	if page.GetNextPageToken() == "" {
		for _, n := range page.GetNodes() {
			contents = append(contents, n.GetPrompt().GetContent())
		}
		counted := int(page.GetTotalCount())
		return contents, &counted, nil
	}
	stream, err := g.StreamQuery(ctx, &pb.QueryRequest{SessionId: &session, NodeType: &kind}, o...)
	err = receive.Each(stream, err, func(n *pb.Node) { contents = append(contents, n.GetPrompt().GetContent()) })
	return contents, nil, err
}

func (s *set) last(ctx context.Context, c *client, address string) error {
	return c.ask(ctx, s.readCall(address, true))
}

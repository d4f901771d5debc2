package composite

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// set is the prompts of one session, which all clients add to. It is read whole, more seldom the larger it is.
type set struct {
	session string

	mu sync.Mutex
	// added counts the elements, due is at how many of them the set is read again.
	added, due int
}

const (
	// The set is read again when it has grown by so many elements, and by one in so many.
	setGrowth, setShare = 20, 10
	// One in so many additions is half of a batch that is refused.
	refusedShare = 20
	// maxPage is how many records a query may return.
	maxPage = 10_000
)

func (s *set) open(ctx context.Context, c *client) (err error) {
	s.session, err = c.session(ctx)
	return err
}

// session makes one for a workload.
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
		_, err := c.read(ctx, s.question("", false))
		return err
	}
	element := c.unique()
	if c.random.IntN(refusedShare) == 0 {
		return s.half(ctx, c, element)
	}
	_, err := c.write(ctx, call{
		What: history.What{F: check.SetAdd, Value: element, RPC: "AddPrompt"},
		do:   send(graph.AddPrompt, &pb.AddPromptRequest{SessionId: s.session, Content: element}),
	})
	return err
}

// isDue counts one more call, and says whether it should be a read.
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

// half adds an element beside an answer to a prompt that is not there: both are refused, and the first must leave nothing.
func (s *set) half(ctx context.Context, c *client, element string) error {
	orphan := &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{PromptId: c.unique(), Content: element, TokenUsage: &pb.TokenUsage{}}}}
	request := &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{promptNode(element, s.session), orphan}}
	_, err := c.write(ctx, call{
		What:     history.What{F: check.SetAdd, Value: element, RPC: "BatchCreateNodes"},
		refusals: []codes.Code{codes.NotFound},
		do:       send(graph.BatchCreateNodes, request),
	})
	return err
}

func (s *set) question(address string, final bool) call {
	return call{
		What: history.What{F: check.SetRead, Node: address, RPC: "Query"},
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			elements, total, err := prompts(ctx, g, s.session, o...)
			return check.SetAnswer{Elements: elements, Total: total, Final: final}, err
		},
	}
}

// prompts are the contents of a session's prompts at one revision, the newest first; total is what the node counts, where that is of the same revision.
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
	return c.ask(ctx, s.question(address, true))
}

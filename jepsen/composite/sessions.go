package composite

import (
	"context"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// sessions are clients that go from node to node with the revision that they have seen, and ask for no more than that.
type sessions struct {
	// place is where the records are.
	place string
	// bounded reads beside them, for as long as there is no end: what is no older than staleness, whatever anybody has seen. So it never waits for a
	// change that a node which is cut off does not have.
	bounded *client
	reading sync.WaitGroup
	rest    chan struct{}

	mu   sync.Mutex
	keys [sessionKeys]sessionRecord
	uses [sessionKeys]int
}

// sessionRecord is one that all sessions use. Whoever is told its id is told how new it is: a session that knows less may find nothing there.
type sessionRecord struct {
	id   string
	made uint64
}

const (
	sessionKeys = 4
	// sessionUses is after how many calls another record is taken.
	sessionUses = 80
	// One read in so many is a query of everything in the place, where so many prompts lie besides: it takes long enough for something to be
	// changed meanwhile.
	queryShare, queryAmong = 4, 500
	staleness              = 200 * time.Millisecond
)

func (s *sessions) open(ctx context.Context, c *client) (err error) {
	if s.place, err = c.session(ctx); err != nil {
		return err
	}
	s.bounded = c.twin(c.name + "-bounded")
	s.bounded.pace = c.pace
	others := &pb.BatchCreateNodesRequest{}
	for range queryAmong {
		others.Nodes = append(others.Nodes, promptNode(c.unique(), s.place))
	}
	err = c.must(ctx, "BatchCreateNodes", send(graph.BatchCreateNodes, others))
	if err != nil {
		return err
	}
	for i := range s.keys {
		if s.keys[i], err = s.make(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

func (s *sessions) begin(ctx context.Context) {
	if s.rest == nil {
		rest := make(chan struct{})
		s.rest = rest
		s.reading.Go(func() { s.bounded.work(ctx, rest) })
	}
}

func (s *sessions) end() {
	if s.rest != nil {
		close(s.rest)
		s.reading.Wait()
		s.rest = nil
	}
}

func (s *sessions) make(ctx context.Context, c *client) (r sessionRecord, err error) {
	r.id = c.unique()
	err = c.must(ctx, "CreateNode", func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		n, err := g.CreateNode(ctx, &pb.CreateNodeRequest{Node: promptNode(r.id, s.place)}, o...)
		r.made = n.GetRevision()
		return nil, err
	})
	return r, err
}

func (s *sessions) step(ctx context.Context, c *client) error {
	at := c.random.IntN(sessionKeys)
	s.mu.Lock()
	record := s.keys[at]
	if c == s.bounded {
		s.mu.Unlock()
		return s.read(ctx, c, record, "")
	}
	s.uses[at]++
	full := s.uses[at]%sessionUses == 0
	s.mu.Unlock()
	if full {
		next, err := s.make(ctx, c)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keys[at] = next
		return err
	}
	if c.random.IntN(100) < 60 {
		return s.read(ctx, c, record, "")
	}
	key, node := record.id, promptNode(record.id, s.place)
	node.GetPrompt().Content = c.unique()
	_, err := c.write(ctx, call{
		What: history.What{F: check.SessionWrite, Value: check.SessionValue{Key: key}, RPC: "UpdateNode"},
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			n, err := g.UpdateNode(ctx, &pb.UpdateNodeRequest{Node: node}, o...)
			return check.SessionValue{Key: key, Modified: n.GetRevision()}, err
		},
	})
	return err
}

func (s *sessions) read(ctx context.Context, c *client, record sessionRecord, address string) error {
	about := check.SessionValue{Key: record.id}
	c.seen = max(c.seen, record.made)
	least := []string{leastHeader, strconv.FormatUint(c.seen, 10), consistencyHeader, "local"}
	if c == s.bounded {
		about.Staleness = staleness
		least = []string{leastHeader, strconv.FormatUint(record.made, 10), consistencyHeader, "bounded", stalenessHeader, staleness.String()}
	}
	q := call{
		What: history.What{F: check.SessionRead, Value: about, Node: address, RPC: "GetNode"},
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			n, err := g.GetNode(ctx, &pb.GetNodeRequest{NodeId: about.Key}, o...)
			seen := about
			seen.Modified = n.GetRevision()
			return seen, err
		},
	}
	if c.random.IntN(queryShare) == 0 {
		q.RPC, q.do = "Query", s.query(about)
	}
	if address != "" {
		return c.ask(ctx, q, least...)
	}
	_, err := c.read(ctx, q, least...)
	return err
}

// query looks for a record among all in the place.
func (s *sessions) query(about check.SessionValue) do {
	return func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		page, err := g.Query(ctx, &pb.QueryRequest{SessionId: &s.place, Limit: maxPage}, o...)
		found := about
		for _, n := range page.GetNodes() {
			if n.GetId() == about.Key {
				found.Modified = n.GetRevision()
			}
		}
		return found, err
	}
}

func (s *sessions) last(ctx context.Context, c *client, address string) error {
	for _, record := range s.keys {
		if err := s.read(ctx, c, record, address); err != nil {
			return err
		}
	}
	return nil
}

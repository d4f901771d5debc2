package composite

import (
	"context"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// sessions is the workload for session guarantees. Clients switch between nodes, and require only the highest revision
// that they have seen.
type sessions struct {
	// session holds the records.
	session string
	// bounded is an extra client that reads with bounded staleness until end is called, regardless of the revisions
	// seen. So it never waits for a change that a partitioned node lacks.
	bounded *client
	reading sync.WaitGroup
	rest    chan struct{}

	mu   sync.Mutex
	keys [sessionKeys]sessionRecord
	uses [sessionKeys]int
}

// A sessionRecord is shared by all clients. It includes its creation revision, because a read at an older revision may
// not find it.
type sessionRecord struct {
	id   string
	made uint64
}

const (
	sessionKeys = 4
	// sessionUses is the number of calls after which a record is replaced.
	sessionUses = 80
	// One read in queryShare queries the whole session, which has queryAmong other prompts. That takes long enough for
	// a concurrent change to happen.
	queryShare, queryAmong = 4, 500
	staleness              = 200 * time.Millisecond
)

func (s *sessions) open(ctx context.Context, c *client) (err error) {
	if s.session, err = c.session(ctx); err != nil {
		return err
	}
	s.bounded = c.sibling(c.name + "-bounded")
	s.bounded.pace = c.pace
	others := &pb.BatchCreateNodesRequest{}
	for range queryAmong {
		others.Nodes = append(others.Nodes, promptNode(c.unique(), s.session))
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
		n, err := g.CreateNode(ctx, &pb.CreateNodeRequest{Node: promptNode(r.id, s.session)}, o...)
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
	key, node := record.id, promptNode(record.id, s.session)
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

// query finds a record by querying the whole session.
func (s *sessions) query(about check.SessionValue) do {
	return func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		page, err := g.Query(ctx, &pb.QueryRequest{SessionId: &s.session, Limit: maxPage}, o...)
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

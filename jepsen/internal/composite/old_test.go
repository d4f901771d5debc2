package composite_test

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/composite"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// old fakes two nodes. One is up to date; the other answers at the reader's minimum revision and ignores the staleness
// bound.
type old struct {
	graphgrpc.MemoryGraphServiceClient

	mu       sync.Mutex
	revision uint64
	reads    int
	// changes are the revisions of each record.
	changes map[string][]uint64
}

// tell sets the revision header of a reply.
func tell(revision uint64, options []grpc.CallOption) {
	for _, o := range options {
		if header, ok := o.(grpc.HeaderCallOption); ok {
			*header.HeaderAddr = metadata.Pairs("memory-graph-revision", strconv.FormatUint(revision, 10))
		}
	}
}

func (s *old) change(id string, options []grpc.CallOption) *pb.Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revision++
	s.changes[id] = append(s.changes[id], s.revision)
	tell(s.revision, options)
	return &pb.Node{Id: id, Revision: s.revision}
}

func (s *old) CreateSession(context.Context, *pb.CreateSessionRequest, ...grpc.CallOption) (*pb.Session, error) {
	return &pb.Session{Id: "s"}, nil
}

func (s *old) BatchCreateNodes(context.Context, *pb.BatchCreateNodesRequest, ...grpc.CallOption) (*pb.BatchCreateNodesResponse, error) {
	return nil, nil
}

func (s *old) CreateNode(_ context.Context, r *pb.CreateNodeRequest, o ...grpc.CallOption) (*pb.Node, error) {
	return s.change(r.GetNode().GetId(), o), nil
}

func (s *old) UpdateNode(_ context.Context, r *pb.UpdateNodeRequest, o ...grpc.CallOption) (*pb.Node, error) {
	return s.change(r.GetNode().GetId(), o), nil
}

// read returns the records, up to date every second time.
func (s *old) read(ctx context.Context, o []grpc.CallOption, ids ...string) (nodes []*pb.Node, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked, _ := metadata.FromOutgoingContext(ctx)
	at, err := strconv.ParseUint(asked.Get("memory-graph-min-revision")[0], 10, 64)
	if s.reads++; s.reads%2 == 0 {
		at = s.revision
	}
	if ids == nil {
		ids = slices.Collect(maps.Keys(s.changes))
	}
	for _, id := range ids {
		n := &pb.Node{Id: id}
		for _, revision := range s.changes[id] {
			if revision <= at {
				n.Revision = revision
			}
		}
		nodes = append(nodes, n)
	}
	tell(at, o)
	return nodes, err
}

func (s *old) GetNode(ctx context.Context, r *pb.GetNodeRequest, o ...grpc.CallOption) (*pb.Node, error) {
	nodes, err := s.read(ctx, o, r.GetNodeId())
	return nodes[0], err
}

func (s *old) Query(ctx context.Context, _ *pb.QueryRequest, o ...grpc.CallOption) (*pb.QueryResponse, error) {
	nodes, err := s.read(ctx, o)
	return &pb.QueryResponse{Nodes: nodes}, err
}

// Readers that send their last revision get correct answers, so only a reader with just a staleness bound can detect
// the fault.
func TestAnAnswerOlderThanItMayBeIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, began := &old{changes: map[string][]uint64{}}, time.Now()
		var file bytes.Buffer
		recorder := history.NewRecorder(&file, func() time.Duration { return time.Since(began) })
		load, err := composite.Open(t.Context(), composite.Config{
			To:        func(string) (graphgrpc.MemoryGraphServiceClient, error) { return server, nil },
			Addresses: func() []string { return []string{"a"} }, History: recorder, Pace: 10 * time.Millisecond, Workloads: []string{"session"},
		})
		if err != nil {
			t.Fatal(err)
		}
		stop := load.Start(t.Context())
		time.Sleep(2 * time.Second)
		if err := stop(); err != nil {
			t.Error(err)
		}
		load.Close()
		if err := recorder.Close(); err != nil {
			t.Error(err)
		}
		ops, err := history.Read(&file, "this run")
		if err != nil {
			t.Fatal(err)
		}
		if v := check.Sessions(ops); len(v.Found) != 1 || v.Found["stale"] == 0 {
			t.Errorf("found %v, %s, want answers that are stale and nothing else", v.Found, v.Unknown)
		}
	})
}

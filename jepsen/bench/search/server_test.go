package search

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	harness "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// server is a durable single node with a client.
type server struct {
	*harness.Node
	conn   *grpc.ClientConn
	search graphgrpc.SearchServiceClient
}

func must[T any](v T, err error) func(testing.TB) T {
	return func(b testing.TB) T {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
		return v
	}
}

// start runs a server that embeds prompts on a busy machine too.
func start(b *testing.B, dataDir string, args ...string) *server {
	b.Setenv("MEMORY_GRAPH_TEST_ASSUME_IDLE", "1")
	return startPaced(b, dataDir, args...)
}

func startPaced(b *testing.B, dataDir string, args ...string) *server {
	return startBinary(b, must(harness.Binary(b.Context(), b.TempDir()))(b), dataDir, args...)
}

func startBinary(b *testing.B, binary, dataDir string, args ...string) *server {
	node := harness.New(harness.Options{Binary: binary, DataDir: dataDir, Args: args})
	b.Cleanup(func() { _ = node.Kill() }) // it may have stopped
	must(0, node.Start(b.Context()))(b)
	conn := must(node.Dial())(b)
	b.Cleanup(func() { _ = conn.Close() })
	return &server{Node: node, conn: conn, search: graphgrpc.NewSearchServiceClient(conn)}
}

// addSession stores prompts in a new session, a second apart, and returns their ids.
func (s *server) addSession(ctx context.Context, at time.Time, prompts []*pb.PromptNode) (ids []string, err error) {
	graph := graphgrpc.NewMemoryGraphServiceClient(s.conn)
	session, err := graph.CreateSession(ctx, &pb.CreateSessionRequest{})
	if err != nil {
		return nil, err
	}
	batch := &pb.BatchCreateNodesRequest{}
	for i, p := range prompts {
		p.SessionId, p.Timestamp = session.GetId(), timestamppb.New(at.Add(time.Duration(i)*time.Second))
		batch.Nodes = append(batch.Nodes, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: p}})
	}
	created, err := graph.BatchCreateNodes(ctx, batch)
	for _, n := range created.GetNodes() {
		ids = append(ids, n.GetId())
	}
	return ids, err
}

// awaitIndex returns once the index has every write.
func (s *server) awaitIndex(b *testing.B) {
	for state := ""; state != "ready"; { // each call waits up to a second
		if state = must(s.search.Status(b.Context(), &pb.SearchStatusRequest{}))(b).GetState(); state != "ready" && state != "building" {
			b.Fatalf("the index is %s", state)
		}
	}
}

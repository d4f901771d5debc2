package apitest

import (
	"context"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func TestAnExportOfASubject(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.session()
	for range 2 {
		s := must[*pb.Session](t)(r.CreateSession(r.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"user": "ada"}}))
		r.prompt(s.Id, "x")
	}
	for value, want := range map[string]int{"ada": 4, "bob": 0, "": 0} {
		chunks, _ := r.exportAs(&pb.ExportRequest{MetadataKey: "user", MetadataValue: value})
		nodes := 0
		for _, chunk := range chunks {
			nodes += len(chunk.Nodes)
		}
		if nodes != want {
			t.Errorf("%q: %d nodes, want %d", value, nodes, want)
		}
	}
	stream := must[grpc.ServerStreamingClient[pb.ExportResponse]](t)(r.transfer.Export(r.ctx(), &pb.ExportRequest{MetadataValue: "ada"}))
	_, err := stream.Recv()
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "metadata_key")
}

// Each chunk is a separate write under the idempotency key.
func TestAKeyedImportReturnsTheSameResult(t *testing.T) {
	t.Parallel()
	r := start(t)
	send := func() *pb.ImportResponse {
		stream := must[grpc.ClientStreamingClient[pb.ImportRequest, pb.ImportResponse]](t)(r.transfer.Import(r.ctx(keyIdempotency, "k")))
		for _, c := range []*pb.ImportRequest{agentChunk("a"), agentChunk("b")} {
			if err := stream.Send(c); err != nil {
				t.Fatal(err)
			}
		}
		return must[*pb.ImportResponse](t)(stream.CloseAndRecv())
	}
	first, again := send(), send()
	if diff := cmp.Diff(first, again, protocmp.Transform()); diff != "" || first.NodesCreated != 2 {
		t.Errorf("first %v (-first +again):\n%s", first, diff)
	}
}

// A scan stops when its call has ended.
func TestWalksEndWithTheCall(t *testing.T) {
	t.Parallel()
	r := start(t)
	nodes := make([]*pb.Node, 600)
	for i := range nodes {
		nodes[i] = &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "x"}}}
	}
	must[*pb.BatchCreateNodesResponse](t)(r.BatchCreateNodes(r.ctx(), &pb.BatchCreateNodesRequest{Nodes: nodes}))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	st := must[*txn.Snapshot](t)(r.server.Engine.OpenSnapshot(ctx))
	defer st.Close()
	seen := 0
	for _, err := range st.Graph.Walk(graph.Walk{}) {
		if err != nil {
			if !errors.Is(err, context.Canceled) || seen != 255 {
				t.Errorf("after %d entries: %v", seen, err)
			}
			return
		}
		seen++
	}
	t.Errorf("read all %d entries", seen)
}

// A scan that finds only tombstoned rows also stops.
//
//test:norace
func TestWalksEndWithTheCallAmongHiddenRows(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	for range 4 {
		nodes := make([]*pb.Node, 1000)
		for i := range nodes {
			nodes[i] = &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "x"}}}
		}
		must[*pb.BatchCreateNodesResponse](t)(r.BatchCreateNodes(r.ctx(), &pb.BatchCreateNodesRequest{Nodes: nodes}))
	}
	r.deleted(s.Id)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	st := must[*txn.Snapshot](t)(r.server.Engine.OpenSnapshot(ctx))
	defer st.Close()
	for e, err := range st.Graph.Walk(graph.Walk{}) {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%v, %v", e, err)
		}
		return
	}
	t.Error("read all rows")
}

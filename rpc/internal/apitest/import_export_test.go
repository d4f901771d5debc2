package rpc

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// importChunks sends chunks on one Import stream and returns the reply.
func (r *rig) importChunks(chunks ...*pb.ImportRequest) (*pb.ImportResponse, error) {
	r.t.Helper()
	stream := must[grpc.ClientStreamingClient[pb.ImportRequest, pb.ImportResponse]](r.t)(r.transfer.Import(r.ctx()))
	for _, c := range chunks {
		if err := stream.Send(c); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			r.t.Fatal(err)
		}
	}
	return stream.CloseAndRecv()
}

// export collects an export.
func (r *rig) export(sessions ...string) (chunks []*pb.ImportRequest, nodes map[string]*pb.Node, edges map[string]*pb.Edge) {
	r.t.Helper()
	stream := must[grpc.ServerStreamingClient[pb.ExportResponse]](r.t)(r.transfer.Export(r.ctx(), &pb.ExportRequest{SessionIds: sessions}))
	nodes, edges = map[string]*pb.Node{}, map[string]*pb.Edge{}
	revision := uint64(0)
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return chunks, nodes, edges
		}
		if err != nil {
			r.t.Fatal(err)
		}
		if m.Revision == 0 || (revision != 0 && m.Revision != revision) {
			r.t.Errorf("revision %d after %d", m.Revision, revision)
		}
		revision = m.Revision
		for _, n := range m.Nodes {
			if n.SessionId != "" && nodes[n.SessionId] == nil && n.Id != n.SessionId {
				r.t.Errorf("%s comes before its session", n.Id)
			}
			nodes[n.Id] = proto.CloneOf(n)
			nodes[n.Id].Revision = 0
		}
		for _, e := range m.Edges {
			edges[e.Id] = proto.CloneOf(e)
			edges[e.Id].Revision = 0
		}
		chunks = append(chunks, &pb.ImportRequest{Nodes: m.Nodes, Edges: m.Edges})
	}
}

// exportAs collects an export of any kind, in order, and how many edges it left out.
func (r *rig) exportAs(req *pb.ExportRequest) (chunks []*pb.ImportRequest, leftOut int64) {
	r.t.Helper()
	stream := must[grpc.ServerStreamingClient[pb.ExportResponse]](r.t)(r.transfer.Export(r.ctx(), req))
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return chunks, leftOut
		}
		if err != nil {
			r.t.Fatal(err)
		}
		chunks, leftOut = append(chunks, &pb.ImportRequest{Nodes: m.Nodes, Edges: m.Edges}), m.EdgesLeftOut
	}
}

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
	refusedWith(t, err, codes.InvalidArgument, "", "metadata_key")
}

func agentChunk(names ...string) *pb.ImportRequest {
	req := &pb.ImportRequest{}
	for _, name := range names {
		req.Nodes = append(req.Nodes, &pb.Node{Id: name, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name}}})
	}
	return req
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
	st := must[*txn.Snapshot](t)(r.server.engine.OpenSnapshot(ctx))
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
	st := must[*txn.Snapshot](t)(r.server.engine.OpenSnapshot(ctx))
	defer st.Close()
	for e, err := range st.Graph.Walk(graph.Walk{}) {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%v, %v", e, err)
		}
		return
	}
	t.Error("read all rows")
}

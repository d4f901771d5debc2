package clitest

import (
	"slices"

	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Export sends the nodes of the requested sessions and all edges, in two messages. It applies no other filter.
func (f *fakeServer) Export(req *pb.ExportRequest, stream grpc.ServerStreamingServer[pb.ExportResponse]) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	nodes := slices.DeleteFunc(slices.Clone(f.nodes), func(n *pb.Node) bool { return !slices.Contains(req.SessionIds, n.SessionId) })
	if err := stream.Send(&pb.ExportResponse{Nodes: nodes}); err != nil {
		return err
	}
	return stream.Send(&pb.ExportResponse{Edges: f.edges})
}

package rpc

import (
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// sessionService implements SessionService.
type sessionService struct {
	graphgrpc.UnimplementedSessionServiceServer
	transfer *transferService
}

// Read is the export of one session. A reader could collect the same records with Query and GetEdges.
func (s *sessionService) Read(req *pb.ReadSessionRequest, stream grpc.ServerStreamingServer[pb.ExportResponse]) error {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return err
	}
	return s.transfer.Export(&pb.ExportRequest{SessionIds: []string{id}}, stream)
}

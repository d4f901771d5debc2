package admin

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// EncryptionService implements the gRPC service of that name.
type EncryptionService struct {
	graphgrpc.UnimplementedEncryptionServiceServer
	Report func(context.Context) (*pb.EncryptionStatusResponse, error)
}

func (e *EncryptionService) Status(ctx context.Context, _ *pb.EncryptionStatusRequest) (*pb.EncryptionStatusResponse, error) {
	if e.Report == nil { // a server without a node has no members
		return &pb.EncryptionStatusResponse{}, nil
	}
	return e.Report(ctx)
}

package rpc

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// encryptionService implements EncryptionService.
type encryptionService struct {
	graphgrpc.UnimplementedEncryptionServiceServer
	status func(context.Context) (*pb.EncryptionStatusResponse, error)
}

func (e *encryptionService) Status(ctx context.Context, _ *pb.EncryptionStatusRequest) (*pb.EncryptionStatusResponse, error) {
	if e.status == nil { // a server without a node has no members
		return &pb.EncryptionStatusResponse{}, nil
	}
	return e.status(ctx)
}

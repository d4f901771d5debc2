package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// extractTimeout leaves time for the server's model calls.
const extractTimeout = 5 * time.Minute

// ExtractMemories calls MemoryService.Extract. Unless ctx has a deadline, it waits for five minutes instead of
// Config.Timeout. Call it again while the reply says More.
func (c *Client) ExtractMemories(ctx context.Context, req *pb.ExtractMemoriesRequest, options ...grpc.CallOption) (*pb.ExtractMemoriesResponse, error) {
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, extractTimeout)
		defer cancel()
	}
	return graphgrpc.NewMemoryServiceClient(c).Extract(ctx, req, options...)
}

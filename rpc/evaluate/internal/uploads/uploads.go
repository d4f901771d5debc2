// Package uploads reads the files that Langfuse's SDKs uploaded, as a client of the API. Every read therefore has the
// caller's role and tenant, and is audited. The package knows nothing of the store.
package uploads

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// From returns the uploads of the server behind conn, for [message.Part.Read] and [message.Part.Inline].
func From(ctx context.Context, conn grpc.ClientConnInterface) message.Uploads {
	traces := graphgrpc.NewTraceServiceClient(conn)
	return func(id string) (string, []byte, error) {
		m, err := traces.GetMedia(ctx, &pb.GetMediaRequest{MediaId: id}, grpc.MaxCallRecvMsgSize(graph.MaxContextBytes))
		if status.Code(err) == codes.NotFound {
			return "", nil, fmt.Errorf("upload %s: %w", id, message.ErrNoFile)
		}
		return m.GetContentType(), m.GetData(), err
	}
}

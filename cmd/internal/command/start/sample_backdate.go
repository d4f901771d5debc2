package start

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// backdatePrompt dates each version of a prompt that no call has used, and the move of its label, at published[version-1].
// Only an import can set these times, so it replaces the prompt with an edited export.
func backdatePrompt(ctx context.Context, conn grpc.ClientConnInterface, name string, published ...time.Time) error {
	transfer := graphgrpc.NewGraphTransferServiceClient(conn)
	nodes, err := exportPrompt(ctx, transfer, name)
	if err != nil {
		return err
	}
	timeOf := func(version int32) *timestamppb.Timestamp {
		return timestamppb.New(published[min(int(version), len(published))-1])
	}
	for _, n := range nodes {
		head := n.GetRecording().GetPromptHead()
		if head == nil {
			n.CreatedAt = timeOf(n.GetRecording().GetPromptVersion().GetNumber())
			n.GetTemplate().CreatedAt = n.CreatedAt
			continue
		}
		n.CreatedAt = timeOf(1)
		head.UpdatedAt = timeOf(head.LastVersion)
		for _, move := range slices.Concat(head.Labels, head.Moves) {
			move.Time = timeOf(max(move.ToVersion, 1))
		}
	}
	if _, err := graphgrpc.NewPromptServiceClient(conn).DeletePrompt(ctx, &pb.PromptRequest{Name: name}); err != nil {
		return err
	}
	stream, err := transfer.Import(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&pb.ImportRequest{Nodes: nodes, WithoutPlugins: true}) // CloseAndRecv returns the cause of a failure
	_, err = stream.CloseAndRecv()
	return err
}

// exportPrompt returns the versions and the head of a prompt.
func exportPrompt(ctx context.Context, transfer graphgrpc.GraphTransferServiceClient, name string) (nodes []*pb.Node, err error) {
	stream, err := transfer.Export(ctx, &pb.ExportRequest{})
	if err != nil {
		return nil, err
	}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nodes, nil
		}
		if err != nil {
			return nil, err
		}
		for _, n := range chunk.Nodes {
			isVersion := n.GetRecording().GetPromptVersion() != nil && n.GetTemplate().GetName() == name
			if isVersion || n.GetRecording().GetPromptHead().GetName() == name {
				nodes = append(nodes, n)
			}
		}
	}
}

package graphcmd

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// withAllEventTypes calls read, whose streams ask for all types of events unless they name some. The previous release
// refuses the types that it lacks, so read is then called again with its own requests.
func withAllEventTypes(c *cli.Call, read func() error) error {
	all := &allEventTypes{MemoryGraphServiceClient: c.Graph}
	c.Graph = all
	err := read()
	c.Graph = all.MemoryGraphServiceClient
	if s, _, ok := cli.Remote(err); ok && s.Code() == codes.InvalidArgument && !all.accepted {
		return read()
	}
	return err
}

type allEventTypes struct {
	graphgrpc.MemoryGraphServiceClient
	// accepted is true if a server has accepted the latest stream.
	accepted bool
}

func (a *allEventTypes) StreamEvents(ctx context.Context, req *pb.StreamEventsRequest, options ...grpc.CallOption) (grpc.ServerStreamingClient[pb.Event], error) {
	if len(req.EventTypes) == 0 {
		req = proto.CloneOf(req)
		for _, number := range slices.Sorted(maps.Keys(pb.EventType_name))[1:] { // the first is UNSPECIFIED
			req.EventTypes = append(req.EventTypes, pb.EventType(number))
		}
	}
	stream, err := a.MemoryGraphServiceClient.StreamEvents(ctx, req, options...)
	if err != nil {
		return nil, err
	}
	header, _ := stream.Header() // the first read returns the error
	a.accepted = len(header.Get(cli.KeyLastEvent)) > 0
	return stream, nil
}

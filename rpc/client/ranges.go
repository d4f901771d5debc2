package client

import (
	"context"
	"errors"
	"io"
	"iter"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// Events ranges over events as they come, across nodes, until ctx ends, the caller stops, or a gap could not be avoided; an error is
// the last pair. With a graph of a plain connection it is a plain stream.
func Events(ctx context.Context, graph graphgrpc.MemoryGraphServiceClient, req *pb.StreamEventsRequest, options ...grpc.CallOption) iter.Seq2[*pb.Event, error] {
	return func(yield func(*pb.Event, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := graph.StreamEvents(ctx, req, options...)
		for err == nil {
			var e *pb.Event
			if e, err = stream.Recv(); err == nil && !yield(e, nil) {
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(nil, err)
		}
	}
}

// Pages ranges over the replies of any call that has page tokens, from the token of req to the last page. An error is the last
// pair. Pages does not change req; the loop's body may change it for the next page.
//
//	for page, err := range client.Pages(ctx, usage.ListCalls, &pb.ListCallsRequest{SessionKey: "ticket-7"}) {
func Pages[Request interface {
	proto.Message
	GetPageToken() string
}, Reply interface{ GetNextPageToken() string }](
	ctx context.Context, list func(context.Context, Request, ...grpc.CallOption) (Reply, error), req Request, options ...grpc.CallOption,
) iter.Seq2[Reply, error] {
	return paging.Pages(ctx, list, req, options...)
}

// QueryAll ranges over all nodes that match, page by page, so that it goes on when a node dies. Each page is of a state of its
// own: what is created meanwhile is not seen, what is deleted meanwhile may not be. Limit is the size of a page; 0 is 100. An error
// is the last pair.
func QueryAll(ctx context.Context, graph graphgrpc.MemoryGraphServiceClient, req *pb.QueryRequest, options ...grpc.CallOption) iter.Seq2[*pb.Node, error] {
	return func(yield func(*pb.Node, error) bool) {
		page := proto.CloneOf(req)
		page.SkipTotal = true
		first := true
		for reply, err := range Pages(ctx, graph.Query, page, options...) {
			if first && len(reply.GetNodes()) == 0 && len(reply.GetWarnings()) > 0 { // as StreamQuery does
				err = status.Error(codes.NotFound, "nothing matches, but "+reply.Warnings[0])
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for _, n := range reply.GetNodes() {
				if !yield(n, nil) {
					return
				}
			}
			first = false
		}
	}
}

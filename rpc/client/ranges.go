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

// Events yields events as they arrive, until ctx ends, the caller stops, or a gap is unavoidable. An error is the last
// pair. It resumes on other nodes only if graph is a stub of a [Client].
func Events(ctx context.Context, graph graphgrpc.MemoryGraphServiceClient, req *pb.StreamEventsRequest, options ...grpc.CallOption) iter.Seq2[*pb.Event, error] {
	return func(yield func(*pb.Event, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := graph.StreamEvents(ctx, req, options...)
		for err == nil {
			var e *pb.Event
			e, err = stream.Recv()
			if err == nil && !yield(e, nil) {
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

// QueryAll yields all matching nodes page by page, so it survives a server failure. Each page reads its own snapshot:
// nodes created meanwhile are omitted, and nodes deleted meanwhile may be. Limit is the page size; 0 is 100. An error is
// the last pair.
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

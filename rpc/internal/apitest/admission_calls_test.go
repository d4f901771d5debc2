package apitest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// silent opens a call and sends nothing. It ends when the server ends it.
func (r *rig) silent(ctx context.Context, method string) grpc.ClientStream {
	r.t.Helper()
	return must[grpc.ClientStream](r.t)(r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method))
}

// Every open call counts, even one that has sent nothing, and stops counting when it ends.
func TestCallsAreLimited(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) { c.MaxCalls = 3 })
	ctx, cancel := context.WithCancel(r.ctx())
	follower, _ := r.events(&pb.StreamEventsRequest{})
	r.silent(ctx, graphgrpc.MemoryGraphService_GetNode_FullMethodName)
	r.silent(ctx, graphgrpc.GraphTransferService_Import_FullMethodName)
	r.await(func() bool { return r.server.Admission.Usage().Calls == 3 })
	for range 5 {
		err := calling(r.ListSessions, &pb.ListSessionsRequest{})(r.ctx())
		fixture.RefusedWith(t, err, codes.ResourceExhausted, admission.ErrTooManyCalls.Error(), "")
		if details := fmt.Sprint(status.Convert(err).Details()); !strings.Contains(details, "OVERLOADED") || !strings.Contains(details, "retry_delay") {
			t.Errorf("the refusal has details %s", details)
		}
	}
	if got := r.metric("memory_graph_grpc_requests_total", "method", "ListSessions", "status", "ResourceExhausted"); got != 5 {
		t.Errorf("%v refusals are counted", got)
	}
	stream := r.silent(r.ctx(), graphgrpc.MemoryGraphService_StreamQuery_FullMethodName)
	fixture.RefusedWith(t, stream.RecvMsg(&pb.Node{}), codes.ResourceExhausted, admission.ErrTooManyCalls.Error(), "")
	cancel()
	r.await(func() bool { return r.server.Admission.Usage().Calls == 1 })
	s := r.session()
	take(t, follower, 1)
	r.prompt(s.Id, "x")
	r.await(func() bool { return r.server.Admission.Usage().Calls == 1 })
}

// A call that is refused in gRPC's tap has the status of the table, with its details, and no headers. A method that
// does not exist is UNIMPLEMENTED also at the limit, and gets no metric label.
func TestACallOverTheLimitGetsTheFullStatus(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) { c.MaxCalls = 1 })
	r.silent(r.ctx(), graphgrpc.MemoryGraphService_GetNode_FullMethodName)
	r.await(func() bool { return r.server.Admission.Usage().Calls == 1 })
	for _, method := range []string{graphgrpc.MemoryGraphService_AddPrompt_FullMethodName, graphgrpc.MemoryGraphService_StreamEvents_FullMethodName} {
		stream := r.silent(r.ctx(), method)
		err := stream.RecvMsg(&pb.Node{})
		fixture.RefusedWith(t, err, codes.ResourceExhausted, admission.ErrTooManyCalls.Error(), "")
		if info := fixture.InfoOf(err); info.Reason != "OVERLOADED" || info.Domain != domain || fixture.RetryOf(err) != time.Second {
			t.Errorf("%s: refused with %v, retry after %v", method, info, fixture.RetryOf(err))
		}
		if header, _ := stream.Header(); len(header[headerRevision]) != 0 {
			t.Errorf("%s: the refusal has headers %v", method, header)
		}
		if got := r.metric("memory_graph_grpc_requests_total", "method", r.server.ShortName(method), "status", "ResourceExhausted"); got != 1 {
			t.Errorf("%s: %v refusals are counted, want 1", method, got)
		}
	}
	err := r.silent(r.ctx(), ownServices+"MemoryGraphService/MadeUp").RecvMsg(&pb.Node{})
	fixture.RefusedWith(t, err, codes.Unimplemented, "", "")
	if got := r.metric("memory_graph_grpc_requests_total", "method", "MadeUp"); got != 0 {
		t.Errorf("%v calls of an unknown method are counted", got)
	}
	if got := r.server.Admission.Usage().Calls; got != 1 {
		t.Errorf("%d calls are in flight, want 1", got)
	}
}

// gRPC by itself would wait for the first message for ever.
func TestCallsThatAskNothingEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, func(c *rpc.Config) { c.RequestTimeout = 20 * time.Millisecond })
		for _, method := range []string{
			graphgrpc.MemoryGraphService_GetNode_FullMethodName, graphgrpc.MemoryGraphService_StreamQuery_FullMethodName,
			graphgrpc.MemoryGraphService_StreamEvents_FullMethodName, graphgrpc.GraphTransferService_Import_FullMethodName,
		} {
			stream := r.silent(context.Background(), method)
			if err := stream.RecvMsg(&pb.Node{}); status.Code(err) != codes.DeadlineExceeded {
				t.Errorf("%s: %v", method, err)
			}
		}
		r.await(func() bool { return r.server.Admission.Usage().Calls == 0 })
	})
}

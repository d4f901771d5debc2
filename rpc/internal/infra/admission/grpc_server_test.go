package admission

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/grpc/test/bufconn"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// emptyGraph answers GetNode with an empty node and implements nothing else.
type emptyGraph struct {
	graphgrpc.UnimplementedMemoryGraphServiceServer
}

func (emptyGraph) GetNode(context.Context, *pb.GetNodeRequest) (*pb.Node, error) {
	return &pb.Node{}, nil
}

func exhausted(_ string, err error) error { return status.Error(codes.ResourceExhausted, err.Error()) }

// serve runs emptyGraph on s, in memory, until the test ends, and returns a connection to it.
func serve(t *testing.T, s *GRPCServer) *grpc.ClientConn {
	t.Helper()
	graphgrpc.RegisterMemoryGraphServiceServer(s, emptyGraph{})
	lis, served := bufconn.Listen(1<<20), make(chan error, 1)
	go func() { served <- s.Serve(lis) }()
	conn := must[*grpc.ClientConn](t)(grpc.NewClient("passthrough:///memory",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) })))
	t.Cleanup(func() {
		_ = conn.Close()
		s.Stop()
		if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) { // stopped before it began to serve
			t.Error(err)
		}
	})
	return conn
}

// The deadline of a refused call may be years away, so gRPC must cancel its context; before 1.86 it did not. The
// client sends no request: the refusal must not wait for one.
func TestRefusedCallsLeaveNothing(t *testing.T) {
	s := &GRPCServer{controller: New(Config{MaxCalls: 0}), refuse: exhausted, streaming: map[string]bool{}}
	freed := make(chan struct{})
	s.Server = grpc.NewServer(grpc.InTapHandle(func(ctx context.Context, info *tap.Info) (context.Context, error) {
		context.AfterFunc(ctx, func() { close(freed) })
		return s.admit(ctx, info)
	}))
	ctx, cancel := context.WithTimeout(t.Context(), 1000*time.Hour)
	defer cancel()
	stream := must[grpc.ClientStream](t)(serve(t, s).NewStream(ctx,
		&grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, graphgrpc.MemoryGraphService_GetNode_FullMethodName))
	if st := status.Convert(stream.RecvMsg(&pb.Node{})); st.Code() != codes.ResourceExhausted || st.Message() != ErrTooManyCalls.Error() {
		t.Errorf("got %v, want a refusal", st)
	}
	select {
	case <-freed:
	case <-time.After(time.Minute):
		t.Error("gRPC keeps the deadline of a refused call")
	}
}

package apitest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// tight sets the budget to two of the largest requests.
func tight(c *rpc.Config) { c.RequestBudget = 2 * graph.MaxRequestBytes }

func (r *rig) wantNothingTaken() {
	r.t.Helper()
	r.await(func() bool { return r.server.Admission.Usage().Bytes == 0 })
}

// huge is a valid request of nearly 4 MiB.
func huge(session string) *pb.BatchCreateNodesRequest {
	req := &pb.BatchCreateNodesRequest{}
	for range 5 {
		req.Nodes = append(req.Nodes, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{
			SessionId: session, Content: strings.Repeat("x", 800_000),
		}}})
	}
	return req
}

// blocked starts a call that is held in the log until release is called.
func (r *rig) blocked(call func(context.Context) error) (release func()) {
	r.t.Helper()
	held, arrived, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	r.log.Set(func() { r.log.Meddle = func(*logpb.Command) { close(arrived); <-held } })
	go func() { done <- call(r.ctx()) }()
	<-arrived
	return func() {
		close(held)
		if err := <-done; err != nil {
			r.t.Errorf("a call that was let in: %v", err)
		}
		r.log.Set(func() { r.log.Meddle = nil })
	}
}

// They are refused at once and can be retried. Small requests still succeed.
func TestRequestsThatAreTooManyBytesAreRefused(t *testing.T) {
	t.Parallel()
	r := start(t, tight)
	s := r.session()
	release := r.blocked(calling(r.BatchCreateNodes, huge(s.Id)))
	_, second, err := r.server.Admission.Admit(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	if err := second.Grow(graph.MaxRequestBytes); err != nil {
		t.Fatalf("a second request: %v", err)
	}
	err = calling(r.BatchCreateNodes, huge(s.Id))(r.ctx())
	fixture.RefusedWith(t, err, codes.ResourceExhausted, "", "")
	if fixture.InfoOf(err).Reason != "OVERLOADED" || fixture.RetryOf(err) <= 0 {
		t.Errorf("refused with %v, retry after %v", fixture.InfoOf(err), fixture.RetryOf(err))
	}
	stream := must[grpc.ClientStreamingClient[pb.ImportRequest, pb.ImportResponse]](t)(r.transfer.Import(r.ctx()))
	if err := stream.Send(&pb.ImportRequest{Nodes: huge(s.Id).Nodes}); err != nil {
		t.Fatal(err)
	}
	_, err = stream.CloseAndRecv()
	fixture.RefusedWith(t, err, codes.ResourceExhausted, "", "")
	if err := calling(r.GetNode, &pb.GetNodeRequest{NodeId: s.Id})(r.ctx(keyConsistency, "local")); err != nil {
		t.Errorf("a small request: %v", err)
	}
	release()
	second.End()
	r.wantNothingTaken()
	if err := calling(r.BatchCreateNodes, huge(s.Id))(r.ctx()); err != nil {
		t.Errorf("when there is room again: %v", err)
	}
	r.wantNothingTaken()
}

// Each request is either served or refused with a retry hint. The test runs alone, because it needs much memory.
func TestManyLargeRequestsAtOnce(t *testing.T) {
	r := start(t, tight)
	s := r.session()
	var wait sync.WaitGroup
	var mu sync.Mutex
	got := map[codes.Code]int{}
	release := r.blocked(calling(r.BatchCreateNodes, huge(s.Id)))
	const calls = 40
	for range calls {
		wait.Go(func() {
			err := calling(r.AddPrompt, &pb.AddPromptRequest{SessionId: s.Id, Content: strings.Repeat("x", graph.MaxRequestBytes-100)})(r.ctx())
			mu.Lock()
			defer mu.Unlock()
			got[status.Code(err)]++
		})
	}
	wait.Wait()
	release()
	r.wantNothingTaken()
	// The content is over its limit, so an admitted request is invalid.
	if got[codes.InvalidArgument] == 0 || got[codes.InvalidArgument]+got[codes.ResourceExhausted] != calls {
		t.Errorf("%d calls are answered %v", calls, got)
	}
}

// gRPC abandons these calls after decoding them, so no interceptor sees them.
func TestAbandonedCallsReleaseTheirBytes(t *testing.T) {
	t.Parallel()
	r := start(t)
	body := protowire.AppendString(protowire.AppendTag(nil, 2, protowire.BytesType), strings.Repeat("x", 1_000_000))
	large := &emptypb.Empty{}
	large.ProtoReflect().SetUnknown(body)
	for method, desc := range map[string]*grpc.StreamDesc{
		graphgrpc.MemoryGraphService_AddPrompt_FullMethodName:    {ClientStreams: true},
		graphgrpc.MemoryGraphService_StreamQuery_FullMethodName:  {ClientStreams: true, ServerStreams: true},
		graphgrpc.MemoryGraphService_StreamEvents_FullMethodName: {ClientStreams: true, ServerStreams: true},
	} {
		for range 3 {
			stream, err := r.conn.NewStream(r.ctx(), desc, method)
			if err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if err := stream.SendMsg(large); err != nil {
					break // already refused
				}
			}
			if err := stream.RecvMsg(&emptypb.Empty{}); err == nil {
				t.Errorf("%s with two requests is served", method)
			}
		}
	}
	// A request that does not end is ended by its caller.
	ctx, cancel := context.WithCancel(r.ctx())
	stream, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, graphgrpc.MemoryGraphService_AddPrompt_FullMethodName)
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.SendMsg(large); err != nil {
		t.Fatal(err)
	}
	cancel()
	if err := r.server.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.wantNothingTaken()
}

// An import of any length reserves no more than its largest chunk.
func TestOnlyTheLastMessageOfAStreamIsHeld(t *testing.T) {
	t.Parallel()
	r := start(t, tight)
	if _, err := r.importChunks(largeChunk(), largeChunk(), largeChunk(), largeChunk()); err != nil {
		t.Fatal(err)
	}
	r.wantNothingTaken()
	_, err := r.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{{Id: strings.Repeat("x", 1_000_000)}}})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "nodes[0].node_data")
	r.wantNothingTaken()
}

// largeChunk is a chunk of about 3 MB.
func largeChunk() *pb.ImportRequest {
	req := &pb.ImportRequest{}
	for i := range 800 {
		name := fmt.Sprint("agent-", i)
		req.Nodes = append(req.Nodes, &pb.Node{Id: name, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{
			Name: name, Metadata: map[string]string{"k": strings.Repeat("v", 4000)},
		}}})
	}
	return req
}

func TestRequestsOfManySmallPartsAreRefused(t *testing.T) {
	t.Parallel()
	r := start(t)
	err := calling(r.BatchCreateNodes, &pb.BatchCreateNodesRequest{Nodes: make([]*pb.Node, 300_000)})(r.ctx())
	fixture.RefusedWith(t, err, codes.ResourceExhausted, "", "")
	if got := fixture.InfoOf(err).Reason; got != "REQUEST_TOO_LARGE" {
		t.Errorf("reason is %s", got)
	}
	err = calling(r.BatchCreateNodes, &pb.BatchCreateNodesRequest{Nodes: make([]*pb.Node, 20_000)})(r.ctx())
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "nodes")
	r.wantNothingTaken()
}

func TestAnExportAboveTheWholeBudgetIsNotRetried(t *testing.T) {
	t.Parallel()
	for _, partial := range []int64{graph.MaxRequestBytes, rpc.DefaultPartialBudget} {
		r := start(t, func(c *rpc.Config) { c.RequestBudget, c.PartialBudget = graph.MaxRequestBytes, partial })
		_, _, err := r.tryExport(spans(chatSpan(1, 1, 0, strings.Repeat("x", graph.MaxRequestBytes+1<<20), "a:r")))
		if status.Code(err) != codes.ResourceExhausted || fixture.RetryOf(err) != 0 {
			t.Errorf("with %d bytes for uploads: got %v, retry after %v; want a final refusal", partial, err, fixture.RetryOf(err))
		}
	}
}

//test:norace
func TestAnExportBetweenTheTwoBudgetsIsStored(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) { c.PartialBudget = graph.MaxRequestBytes })
	r.ingest(spans(chatSpan(1, 1, 0, strings.Repeat("x", graph.MaxRequestBytes+1<<20), "a:r")))
	r.wantCounts(1, 1, 1, 0)
}

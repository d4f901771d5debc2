package rpc

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	protobuf "google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

func TestARequestThatFindsCorruptionIsSentToAnotherMember(t *testing.T) {
	t.Parallel()
	r := newUnconnected(t)
	failing := chain{{"handler", func(context.Context, *call, chain) error { return fixture.ErrDisk }}}
	if err := r.server.mapErrors(t.Context(), &call{}, failing); status.Code(err) != codes.DataLoss {
		t.Errorf("a node that cannot refill its store returns %v", err)
	}
	r.log.Set(func() { r.log.NotReady = &LogError{Kind: Quarantined, NotProposed: true, Err: errors.New("refilling")} })
	err := r.server.mapErrors(t.Context(), &call{}, failing)
	if status.Code(err) != codes.Unavailable || fixture.InfoOf(err).Metadata["not_proposed"] != "false" {
		t.Errorf("a member that refills its store returns %v with %v", err, fixture.InfoOf(err))
	}
}

// TestABackupHoldsASnapshot: it is one of the calls that are bounded and cut off when they are read too slowly.
func TestABackupHoldsASnapshot(t *testing.T) {
	t.Parallel()
	for method, want := range map[string]bool{"Create": true, "Follow": false} {
		c := newCall("/" + graphgrpc.BackupService_ServiceDesc.ServiceName + "/" + method)
		if got := c.holdsSnapshot(); got != want {
			t.Errorf("%s: %v, want %v", c.Method, got, want)
		}
	}
}

// The order decides which error a caller gets and which stages see it. rpc/DESIGN.md gives the reasons.
func TestChainOrder(t *testing.T) {
	t.Parallel()
	var got []string
	for _, st := range newUnconnected(t).server.chain {
		got = append(got, st.name)
	}
	want := []string{
		"metrics", "refusals", "senders", "status", "recover",
		"admission", "identity",
		"headers", "metadata", "work", "messages", "export", "availability", "level",
		"revocation", "tenant", "audit", "snapshot", "redirect", "handler",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got stages %v, want %v", got, want)
	}
}

func TestUnaryCallsEnterTheChainWithoutGRPC(t *testing.T) {
	t.Parallel()
	r := newUnconnected(t)
	s, ctx := r.server, t.Context()
	keyed := metadata.NewIncomingContext(ctx, metadata.Pairs(keyIdempotency, "k"))
	session, header, err := enter(keyed, s, "CreateSession", s.graph.CreateSession, &pb.CreateSessionRequest{})
	if err != nil || !slices.Equal(header[headerRevision], []string{"2"}) || !slices.Equal(header[headerLineage], []string{"abcdef01"}) {
		t.Fatalf("got %v with headers %v", err, header)
	}
	if again, _, err := enter(keyed, s, "CreateSession", s.graph.CreateSession, &pb.CreateSessionRequest{}); err != nil || again.Id != session.Id {
		t.Errorf("a retry with the same idempotency key: %v, %v", again, err)
	}
	fixture.WantCalls(r.t, r.server.Metrics(), "CreateSession", "OK", 2)

	text := strings.Repeat("x", 100_000) // over gRPC, a reply of this size is wrapped for the codec
	if _, _, err := enter(ctx, s, "AddPrompt", s.graph.AddPrompt, &pb.AddPromptRequest{SessionId: session.Id, Content: text}); err != nil {
		t.Fatal(err)
	}
	if page, _, err := enter(ctx, s, "Query", s.graph.Query, &pb.QueryRequest{SessionId: &session.Id}); err != nil || len(page.GetNodes()) != 2 {
		t.Errorf("a large page: %d nodes, %v", len(page.GetNodes()), err)
	}

	_, header, err = enter(ctx, s, "GetNode", s.graph.GetNode, &pb.GetNodeRequest{NodeId: "missing"})
	fixture.RefusedWith(t, err, codes.NotFound, "Node not found: missing", "")
	if fixture.InfoOf(err).Reason != "NOT_FOUND" || len(header[headerRevision]) != 1 {
		t.Errorf("the error has info %v and headers %v", fixture.InfoOf(err), header)
	}
	fixture.WantCalls(r.t, r.server.Metrics(), "GetNode", "NotFound", 1)

	bad := metadata.NewIncomingContext(ctx, metadata.Pairs(keyConsistency, "eventual"))
	_, _, err = enter(bad, s, "GetNode", s.graph.GetNode, &pb.GetNodeRequest{NodeId: session.Id})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", keyConsistency)

	_, header, err = enter(ctx, s, "GetNode", func(context.Context, *pb.GetNodeRequest) (*pb.Node, error) { panic("boom") }, nil)
	fixture.RefusedWith(t, err, codes.Internal, "", "")
	if len(header[headerRevision]) != 1 {
		t.Errorf("the reply to a panic has headers %v", header)
	}
	fixture.WantCalls(r.t, r.server.Metrics(), "GetNode", "Internal", 1)

	_, _, err = enter(ctx, s, "GetNode", func(context.Context, *pb.GetNodeRequest) (*pb.Node, error) {
		var readers panics.Group
		readers.Go(func() { panic("boom") })
		readers.Wait()
		return &pb.Node{}, nil
	}, nil)
	fixture.RefusedWith(t, err, codes.Internal, "", "")
	r.wantIdle()
}

func TestLimitsApplyWithoutGRPC(t *testing.T) {
	t.Parallel()
	r := newUnconnected(t, func(c *Config) { c.MaxCalls, c.RequestBudget = 1, graph.MaxRequestBytes })
	s, get := r.server, &pb.GetNodeRequest{NodeId: "n"}
	wantOverloaded := func(err, want error) {
		t.Helper()
		fixture.RefusedWith(t, err, codes.ResourceExhausted, want.Error(), "")
		if fixture.InfoOf(err).Reason != "OVERLOADED" || fixture.RetryOf(err) != time.Second {
			t.Errorf("refused with %v, retry after %v", fixture.InfoOf(err), fixture.RetryOf(err))
		}
	}
	// The outer call holds the only slot. The inner one inherits its context, but not its ticket.
	_, _, err := enter(t.Context(), s, "GetSession", func(ctx context.Context, _ *pb.GetSessionRequest) (*pb.Session, error) {
		if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline) > DefaultRequestTimeout {
			t.Errorf("the deadline is %v (set: %t)", deadline, ok)
		}
		_, header, err := enter(ctx, s, "GetNode", s.graph.GetNode, get)
		wantOverloaded(err, admission.ErrTooManyCalls)
		if header != nil {
			t.Errorf("a call that was not admitted has headers %v", header)
		}
		return &pb.Session{}, nil
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	fixture.WantCalls(r.t, r.server.Metrics(), "GetNode", "ResourceExhausted", 1)

	wantTooLarge := func(err error) {
		t.Helper()
		if fixture.InfoOf(err).GetReason() != "REQUEST_TOO_LARGE" || fixture.RetryOf(err) != 0 {
			t.Errorf("refused with %v, retry after %v", fixture.InfoOf(err), fixture.RetryOf(err))
		}
	}
	overBudget := strings.Repeat("x", graph.MaxRequestBytes+1)
	_, _, err = enter(t.Context(), s, "GetNode", s.graph.GetNode, &pb.GetNodeRequest{NodeId: overBudget})
	wantTooLarge(err)
	hugeReply := func(context.Context, *pb.GetNodeRequest) (*pb.Node, error) { return &pb.Node{Id: overBudget}, nil }
	_, _, err = enter(t.Context(), s, "GetNode", hugeReply, get)
	wantTooLarge(err)
	r.wantIdle()

	// A transport that admits a call before it reads the request is not charged a second slot.
	ctx, ticket, err := s.admission.Admit(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = enter(ctx, s, "GetNode", s.graph.GetNode, get)
	fixture.RefusedWith(t, err, codes.NotFound, "", "")
	ticket.End()
	r.wantIdle()
}

// memoryStream is a server stream without a transport. It delivers one request, and has no flow control or trailers.
type memoryStream struct {
	ctx     context.Context
	request protobuf.Message
	header  metadata.MD
	onSend  func(m any) error
}

func (m *memoryStream) Context() context.Context { return m.ctx }

func (m *memoryStream) SetHeader(md metadata.MD) error { m.header = md; return nil }

func (m *memoryStream) SendHeader(md metadata.MD) error { return m.SetHeader(md) }

func (m *memoryStream) SetTrailer(metadata.MD) {}

func (m *memoryStream) SendMsg(v any) error { return m.onSend(v) }

func (m *memoryStream) RecvMsg(v any) error {
	protobuf.Merge(v.(protobuf.Message), m.request)
	return nil
}

func TestStreamsEnterTheChainWithoutGRPC(t *testing.T) {
	t.Parallel()
	r := newUnconnected(t, func(c *Config) { c.MaxSnapshots = 1 })
	s, ctx := r.server, t.Context()
	session := txntest.Must(s.graph.CreateSession(ctx, &pb.CreateSessionRequest{}))(t)
	txntest.Must(s.graph.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: session.Id, Content: strings.Repeat("x", 100_000)}))(t)
	handler := func(_ any, stream grpc.ServerStream) error {
		req := &pb.QueryRequest{}
		if err := stream.RecvMsg(req); err != nil {
			return err
		}
		return s.graph.StreamQuery(req, &grpc.GenericServerStream[pb.QueryRequest, pb.Node]{ServerStream: stream})
	}
	query := func(onSend func(any) error) (metadata.MD, error) {
		stream := &memoryStream{ctx: ctx, request: &pb.QueryRequest{SessionId: &session.Id}, onSend: onSend}
		err := s.serveStream(nil, stream, &grpc.StreamServerInfo{FullMethod: graphgrpc.MemoryGraphService_StreamQuery_FullMethodName}, handler)
		return stream.header, err
	}
	var nodes int
	var second error
	header, err := query(func(m any) error {
		if nodes++; nodes == 1 {
			_, second = query(nil)
		}
		return protobuf.Unmarshal(m.(admission.Encoded), &pb.Node{})
	})
	if err != nil || nodes != 2 || len(header[headerRevision]) != 1 {
		t.Errorf("got %d nodes, headers %v, error %v", nodes, header, err)
	}
	fixture.RefusedWith(t, second, codes.ResourceExhausted, admission.ErrTooManySnapshots.Error(), "")
	fixture.WantCalls(r.t, r.server.Metrics(), "StreamQuery", "OK", 1)
	fixture.WantCalls(r.t, r.server.Metrics(), "StreamQuery", "ResourceExhausted", 1)
	r.wantIdle()
}

func TestRunningTheChainAllocatesNothing(t *testing.T) {
	pass := stage{"pass", func(ctx context.Context, c *call, next chain) error { return next.run(ctx, c) }}
	stages, c := chain{pass, pass, {"end", func(context.Context, *call, chain) error { return nil }}}, &call{}
	if got := testing.AllocsPerRun(100, func() { _ = stages.run(t.Context(), c) }); got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}

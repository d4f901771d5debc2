package rpc

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	protobuf "google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// The order decides which error a caller gets and which stages see it. rpc/DESIGN.md gives the reasons.
func TestChainOrder(t *testing.T) {
	t.Parallel()
	var got []string
	for _, st := range start(t).server.chain {
		got = append(got, st.name)
	}
	want := []string{
		"metrics", "refusals", "senders", "status", "recover",
		"admission", "identity",
		"headers", "metadata", "work", "messages", "availability", "tenant", "audit", "snapshot", "redirect", "handler",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got stages %v, want %v", got, want)
	}
}

// newUnconnected returns a rig whose server has no listener and no client.
func newUnconnected(t *testing.T, configure ...func(*Config)) *rig {
	t.Helper()
	cfg, log := DefaultConfig(), newMemoryLog(t)
	for _, f := range configure {
		f(&cfg)
	}
	server := must[*Server](t)(New(cfg, log, log.machine))
	cleanUp(t, func() { _ = server.Close() })
	return &rig{t: t, log: log, server: server}
}

// enter passes a unary call of MemoryGraphService through the chain, as a protocol other than gRPC would.
func enter[Req, Reply any](ctx context.Context, s *Server, method string, handler func(context.Context, Req) (Reply, error), req Req) (Reply, metadata.MD, error) {
	reply, header, err := s.serveUnary(ctx, ownServices+"MemoryGraphService/"+method, req,
		func(ctx context.Context, req any) (any, error) { return handler(ctx, req.(Req)) })
	typed, _ := reply.(Reply)
	return typed, header, err
}

func (r *rig) wantCalls(method, status string, want float64) {
	r.t.Helper()
	if got := r.metric("memory_graph_grpc_requests_total", "method", method, "status", status); got != want {
		r.t.Errorf("%v calls of %s with status %s are counted, want %v", got, method, status, want)
	}
}

func (r *rig) wantIdle() {
	r.t.Helper()
	if got := r.server.admission.Usage(); got != (admission.Usage{}) {
		r.t.Errorf("usage is %+v, want none", got)
	}
}

func TestUnaryCallsEnterTheChainWithoutGRPC(t *testing.T) {
	t.Parallel()
	r := newUnconnected(t)
	s, ctx := r.server, t.Context()
	keyed := metadata.NewIncomingContext(ctx, metadata.Pairs(keyIdempotency, "k"))
	session, header, err := enter(keyed, s, "CreateSession", s.CreateSession, &pb.CreateSessionRequest{})
	if err != nil || !slices.Equal(header[headerRevision], []string{"2"}) || !slices.Equal(header[headerLineage], []string{"abcdef01"}) {
		t.Fatalf("got %v with headers %v", err, header)
	}
	if again, _, err := enter(keyed, s, "CreateSession", s.CreateSession, &pb.CreateSessionRequest{}); err != nil || again.Id != session.Id {
		t.Errorf("a retry with the same idempotency key: %v, %v", again, err)
	}
	r.wantCalls("CreateSession", "OK", 2)

	text := strings.Repeat("x", 100_000) // over gRPC, a reply of this size is wrapped for the codec
	if _, _, err := enter(ctx, s, "AddPrompt", s.AddPrompt, &pb.AddPromptRequest{SessionId: session.Id, Content: text}); err != nil {
		t.Fatal(err)
	}
	if page, _, err := enter(ctx, s, "Query", s.Query, &pb.QueryRequest{SessionId: &session.Id}); err != nil || len(page.GetNodes()) != 2 {
		t.Errorf("a large page: %d nodes, %v", len(page.GetNodes()), err)
	}

	_, header, err = enter(ctx, s, "GetNode", s.GetNode, &pb.GetNodeRequest{NodeId: "missing"})
	refusedWith(t, err, codes.NotFound, "Node not found: missing", "")
	if infoOf(err).Reason != "NOT_FOUND" || len(header[headerRevision]) != 1 {
		t.Errorf("the error has info %v and headers %v", infoOf(err), header)
	}
	r.wantCalls("GetNode", "NotFound", 1)

	bad := metadata.NewIncomingContext(ctx, metadata.Pairs(keyConsistency, "eventual"))
	_, _, err = enter(bad, s, "GetNode", s.GetNode, &pb.GetNodeRequest{NodeId: session.Id})
	refusedWith(t, err, codes.InvalidArgument, "", keyConsistency)

	_, header, err = enter(ctx, s, "GetNode", func(context.Context, *pb.GetNodeRequest) (*pb.Node, error) { panic("boom") }, nil)
	refusedWith(t, err, codes.Internal, "", "")
	if len(header[headerRevision]) != 1 {
		t.Errorf("the reply to a panic has headers %v", header)
	}
	r.wantCalls("GetNode", "Internal", 1)
	r.wantIdle()
}

func TestLimitsApplyWithoutGRPC(t *testing.T) {
	t.Parallel()
	r := newUnconnected(t, func(c *Config) { c.MaxCalls, c.RequestBudget = 1, graph.MaxRequestBytes })
	s, get := r.server, &pb.GetNodeRequest{NodeId: "n"}
	wantOverloaded := func(err, want error) {
		t.Helper()
		refusedWith(t, err, codes.ResourceExhausted, want.Error(), "")
		if infoOf(err).Reason != "OVERLOADED" || retryOf(err) != time.Second {
			t.Errorf("refused with %v, retry after %v", infoOf(err), retryOf(err))
		}
	}
	// The outer call holds the only slot. The inner one inherits its context, but not its ticket.
	_, _, err := enter(t.Context(), s, "GetSession", func(ctx context.Context, _ *pb.GetSessionRequest) (*pb.Session, error) {
		if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline) > DefaultRequestTimeout {
			t.Errorf("the deadline is %v (set: %t)", deadline, ok)
		}
		_, header, err := enter(ctx, s, "GetNode", s.GetNode, get)
		wantOverloaded(err, admission.ErrTooManyCalls)
		if header != nil {
			t.Errorf("a call that was not admitted has headers %v", header)
		}
		return &pb.Session{}, nil
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.wantCalls("GetNode", "ResourceExhausted", 1)

	wantTooLarge := func(err error) {
		t.Helper()
		if infoOf(err).GetReason() != "REQUEST_TOO_LARGE" || retryOf(err) != 0 {
			t.Errorf("refused with %v, retry after %v", infoOf(err), retryOf(err))
		}
	}
	overBudget := strings.Repeat("x", graph.MaxRequestBytes+1)
	_, _, err = enter(t.Context(), s, "GetNode", s.GetNode, &pb.GetNodeRequest{NodeId: overBudget})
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
	_, _, err = enter(ctx, s, "GetNode", s.GetNode, get)
	refusedWith(t, err, codes.NotFound, "", "")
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

func (m *memoryStream) Context() context.Context        { return m.ctx }
func (m *memoryStream) SetHeader(md metadata.MD) error  { m.header = md; return nil }
func (m *memoryStream) SendHeader(md metadata.MD) error { return m.SetHeader(md) }
func (m *memoryStream) SetTrailer(metadata.MD)          {}
func (m *memoryStream) SendMsg(v any) error             { return m.onSend(v) }
func (m *memoryStream) RecvMsg(v any) error {
	protobuf.Merge(v.(protobuf.Message), m.request)
	return nil
}

func TestStreamsEnterTheChainWithoutGRPC(t *testing.T) {
	t.Parallel()
	r := newUnconnected(t, func(c *Config) { c.MaxSnapshots = 1 })
	s, ctx := r.server, t.Context()
	session := must[*pb.Session](t)(s.CreateSession(ctx, &pb.CreateSessionRequest{}))
	must[*pb.PromptNode](t)(s.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: session.Id, Content: strings.Repeat("x", 100_000)}))
	streams := graphgrpc.MemoryGraphService_ServiceDesc.Streams
	desc := streams[slices.IndexFunc(streams, func(d grpc.StreamDesc) bool { return d.StreamName == "StreamQuery" })]
	query := func(onSend func(any) error) (metadata.MD, error) {
		stream := &memoryStream{ctx: ctx, request: &pb.QueryRequest{SessionId: &session.Id}, onSend: onSend}
		err := s.serveStream(s, stream, &grpc.StreamServerInfo{FullMethod: graphgrpc.MemoryGraphService_StreamQuery_FullMethodName}, desc.Handler)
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
	refusedWith(t, second, codes.ResourceExhausted, admission.ErrTooManySnapshots.Error(), "")
	r.wantCalls("StreamQuery", "OK", 1)
	r.wantCalls("StreamQuery", "ResourceExhausted", 1)
	r.wantIdle()
}

func TestRunningTheChainAllocatesNothing(t *testing.T) {
	pass := stage{"pass", func(ctx context.Context, c *call, next chain) error { return next.run(ctx, c) }}
	stages, c := chain{pass, pass, {"end", func(context.Context, *call, chain) error { return nil }}}, &call{}
	if got := testing.AllocsPerRun(100, func() { _ = stages.run(t.Context(), c) }); got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}

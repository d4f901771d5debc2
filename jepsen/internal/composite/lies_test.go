package composite_test

import (
	"context"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A liar sits between the clients and a correct server, and repeatedly falsifies one thing.
type liar struct {
	// method is the RPC that it falsifies.
	method string
	// honest is the number of occasions that it passes on unchanged first.
	honest int
	// unary answers a call instead of the server; nil for a liar that falsifies streams.
	unary func(l *liar, ctx context.Context, method string, request, reply any, ask func(context.Context) error) error
	// message falsifies a stream message, or reports that it is dropped.
	message func(l *liar, m any) (skip bool)

	mu        sync.Mutex
	occasions int
	// first holds the first reply for each id.
	first map[string]proto.Message
}

func (l *liar) lies(method string) bool {
	if l == nil || !strings.HasSuffix(method, "/"+l.method) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.occasions++
	return l.occasions > l.honest
}

func (l *liar) options() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithUnaryInterceptor(func(
			ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption,
		) error {
			ask := func(ctx context.Context) error { return invoke(ctx, method, request, reply, conn, o...) }
			if l != nil && l.unary != nil && l.lies(method) {
				return l.unary(l, ctx, method, request, reply, ask)
			}
			return ask(ctx)
		}),
		grpc.WithStreamInterceptor(func(
			ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			s, err := open(ctx, desc, conn, method, o...)
			if err != nil || l == nil || l.message == nil {
				return s, err
			}
			return &lyingStream{ClientStream: s, liar: l, method: method}, nil
		}),
	}
}

type lyingStream struct {
	grpc.ClientStream
	liar   *liar
	method string
}

func (s *lyingStream) RecvMsg(m any) error {
	for {
		if err := s.ClientStream.RecvMsg(m); err != nil {
			return err
		}
		if !s.liar.lies(s.method) || !s.liar.message(s.liar, m) {
			return nil
		}
		proto.Reset(m.(proto.Message))
	}
}

// readsOld returns the first version of a record that it saw.
func readsOld(l *liar, ctx context.Context, _ string, _, reply any, ask func(context.Context) error) error {
	if err := ask(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	node := reply.(*pb.Node)
	if was := l.first[node.GetId()]; was != nil {
		proto.Reset(node)
		proto.Merge(node, was)
	} else {
		l.first[node.GetId()] = proto.Clone(node)
	}
	return nil
}

// forgets acknowledges a prompt that it never sends.
func forgets(_ *liar, ctx context.Context, _ string, _, _ any, _ func(context.Context) error) error {
	return ctx.Err()
}

// repeats sends a retry as if it were a new request.
func repeats(_ *liar, ctx context.Context, _ string, _, _ any, ask func(context.Context) error) error {
	if err := ask(ctx); err != nil {
		return err
	}
	return ask(metadata.NewOutgoingContext(ctx, metadata.MD{}))
}

// cuts leaves out the oldest prompt.
func cuts(_ *liar, ctx context.Context, _ string, _, reply any, ask func(context.Context) error) error {
	err := ask(ctx)
	if page := reply.(*pb.QueryResponse); len(page.GetNodes()) > 1 {
		page.Nodes = page.Nodes[:len(page.Nodes)-1]
	}
	return err
}

// splitsSession acknowledges each call with a session of its own.
func splitsSession(_ *liar, ctx context.Context, _ string, _, reply any, ask func(context.Context) error) error {
	err := ask(ctx)
	recorded := reply.(*pb.RecordCallResponse)
	recorded.SessionId = recorded.GetResponseId()
	return err
}

// trimsContext leaves out the first message of a context.
func trimsContext(_ *liar, ctx context.Context, _ string, _, reply any, ask func(context.Context) error) error {
	err := ask(ctx)
	if seen := reply.(*pb.GetContextResponse); len(seen.GetMessages()) > 0 {
		seen.Messages = seen.Messages[1:]
	}
	return err
}

// countsTwice doubles the numbers of calls and scores in the usage.
func countsTwice(_ *liar, ctx context.Context, _ string, _, reply any, ask func(context.Context) error) error {
	err := ask(ctx)
	if total := reply.(*pb.UsageResponse).GetTotal(); total != nil {
		total.Calls *= 2
		for _, summary := range total.Scores {
			summary.Count *= 2
		}
	}
	return err
}

// ignoresVersion makes every put of a memory unconditional.
func ignoresVersion(_ *liar, ctx context.Context, _ string, request, _ any, ask func(context.Context) error) error {
	request.(*pb.PutMemoryRequest).IfVersion = nil
	return ask(ctx)
}

// forks returns a different digest each time.
func forks(l *liar, ctx context.Context, _ string, _, reply any, ask func(context.Context) error) error {
	err := ask(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	reply.(*pb.ClusterDigestResponse).Digest += strings.Repeat("0", l.occasions)
	return err
}

// skips leaves out every second event of changed records.
func skips(l *liar, m any) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return m.(*pb.Event).GetType() == pb.EventType_EVENT_TYPE_NODE_UPDATED && l.occasions%2 == 0
}

// tears drops the prompts from an export, but keeps their edges.
func tears(_ *liar, m any) bool {
	part := m.(*pb.ExportResponse)
	var rest []*pb.Node
	for _, n := range part.GetNodes() {
		if n.GetPrompt() == nil {
			rest = append(rest, n)
		}
	}
	part.Nodes = rest
	return false
}

// antedates returns created records with a revision one below that of their events.
func antedates(_ *liar, ctx context.Context, _ string, _, reply any, ask func(context.Context) error) error {
	if err := ask(ctx); err != nil {
		return err
	}
	switch made := reply.(type) {
	case *pb.Node:
		made.Revision--
	case *pb.BatchCreateNodesResponse:
		for _, node := range made.GetNodes() {
			node.Revision--
		}
	}
	return nil
}

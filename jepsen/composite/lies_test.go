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

// liar stands between the clients and an honest server, and does one thing wrong again and again.
type liar struct {
	// method is the call about which it lies.
	method string
	// honest is how many occasions pass before it lies.
	honest int
	// unary answers a call in place of the server; nil where streams are lied about.
	unary func(l *liar, ctx context.Context, method string, request, reply any, ask func(context.Context) error) error
	// message spoils a message of a stream, or says that it is not told at all.
	message func(l *liar, m any) (skip bool)

	mu        sync.Mutex
	occasions int
	// first are the replies that were given first, by id.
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

// readsOld answers with what it was told first of a record.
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

// repeats sends what it is asked to send a second time as if it were new.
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

// forks tells another digest each time.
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

// tears leaves out the prompts of an export, and not their edges.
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

// antedates shows the records that it has made a revision older than their events.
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

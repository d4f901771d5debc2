package workload_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A lie makes an honest server look faulty, by interfering with the calls of one method or with the events.
type lie struct {
	want   error
	method string
	unary  func(request, reply any, send func() error) error
	event  func(e *pb.Event, receive func() error) error
}

// TestEveryLieIsNoticed shows that each check fails on the defect that it is meant for.
func TestEveryLieIsNoticed(t *testing.T) {
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	drop := func(_, _ any, _ func() error) error { return nil }
	twice := func(_, _ any, send func() error) error { return errors.Join(send(), send()) }
	for name, l := range map[string]lie{
		"is honest":               {},
		"forgets a call":          {want: workload.ErrLost, method: "/RecordCall", unary: drop},
		"forgets spans":           {want: workload.ErrLost, method: "TraceService/Export", unary: drop},
		"keeps a deleted session": {want: workload.ErrSurplus, method: "/DeleteSession", unary: drop},
		"uses a template twice":   {want: workload.ErrSurplus, method: "/InstantiateTemplate", unary: twice},
		"invents a session":       {want: workload.ErrSurplus, method: "/CreateSession", unary: twice},
		"updates twice":           {want: workload.ErrEvents, method: "/UpdateNode", unary: twice},
		"refuses a write": {want: workload.ErrRefused, method: "/AddResponse", unary: func(_, _ any, _ func() error) error {
			return status.Error(codes.Internal, "no")
		}},
		"miscounts tokens": {want: workload.ErrSurplus, method: "/RecordCall", unary: func(request, _ any, send func() error) error {
			request.(*pb.RecordCallRequest).Usage = nil
			return send()
		}},
		"changes a response": {want: workload.ErrLost, method: "/AddResponse", unary: func(_, reply any, send func() error) error {
			err := send()
			reply.(*pb.ResponseNode).Content += "!"
			return err
		}},
		"reads an old value": {want: workload.ErrStale, method: "/GetNode", unary: func(_, reply any, send func() error) error {
			err := send()
			if p := reply.(*pb.Node).GetPrompt(); p != nil && !strings.Contains(p.Content, "-") { // a register
				p.Content = "-1"
			}
			return err
		}},
		"loses an event": {want: workload.ErrEvents, event: func(_ *pb.Event, receive func() error) error { return receive() }},
		"reorders events": {want: workload.ErrEvents, event: func(e *pb.Event, _ func() error) error {
			e.Id = "0"
			return nil
		}},
		"forks the chain": {want: workload.ErrEvents, event: func(e *pb.Event, _ func() error) error {
			copy(e.Chain, fmt.Sprint(rand.Uint64()))
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if err := work(t, binary, l); !errors.Is(err, l.want) {
				t.Errorf("got %v, want %v", err, l.want)
			}
		})
	}
}

func (l lie) dial(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	unary := func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		if l.unary == nil || !strings.HasSuffix(method, l.method) {
			return invoke(ctx, method, request, reply, conn, o...)
		}
		withoutKey := metadata.NewOutgoingContext(ctx, nil)
		return l.unary(request, reply, func() error { return invoke(withoutKey, method, request, reply, conn, o...) })
	}
	stream := func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := open(ctx, d, conn, method, o...)
		return lyingStream{ClientStream: s, lie: l}, err
	}
	return cluster.Dial(address, append(options, grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream))...)
}

// A lyingStream falsifies the events of new responses, which those of their edges always follow.
type lyingStream struct {
	grpc.ClientStream
	lie lie
}

func (s lyingStream) RecvMsg(m any) error {
	receive := func() error { return s.ClientStream.RecvMsg(m) }
	if err := receive(); err != nil || s.lie.event == nil {
		return err
	}
	e, _ := m.(*pb.Event)
	if e.GetType() == pb.EventType_EVENT_TYPE_NODE_CREATED && strings.Contains(e.Payload, "NODE_TYPE_RESPONSE") {
		return s.lie.event(e, receive)
	}
	return nil
}

// work runs a load against a server of its own, and verifies it.
func work(t *testing.T, binary string, l lie) error {
	t.Helper()
	node := cluster.New(cluster.Options{Binary: binary, DataDir: filepath.Join(t.TempDir(), "data"), InMemory: true})
	if err := node.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	addresses := func() []string { return []string{node.Address()} }
	c := client.New(client.Config{Addresses: addresses, Dial: l.dial, Attempt: time.Minute, Deadline: time.Minute})
	readers := 0 // they would race with Verify to report the other lies
	if l.want == nil || l.method == "/GetNode" {
		readers = 2
	}
	t.Cleanup(func() {
		if err := errors.Join(c.Close(), node.Kill()); err != nil {
			t.Error(err)
		}
	})
	load, err := workload.Open(t.Context(), workload.Config{
		Writing: c, Reading: c, Watching: c, Addresses: addresses, Seed: 1, Writers: 1, Readers: readers, Watchers: 2, Calls: true, Pace: time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer load.Close()
	stop := load.Start(t.Context())
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	enough := func(n workload.Counts) bool { return n.Writes > 200 && n.Reads >= 100*readers }
	for load.Failed() == nil && !enough(load.Counts()) {
		<-tick.C
	}
	if err := stop(); err != nil {
		return err
	}
	return load.Verify(t.Context())
}

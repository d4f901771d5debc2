package apitest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// A fenced node refuses even local reads, and ends open streams. It still reports its health.
func TestAFencedNodeServesNoState(t *testing.T) {
	t.Parallel()
	fit, end := context.WithCancel(context.Background())
	why := &rpc.LogError{Kind: rpc.Quarantined, NotProposed: true, Err: errors.New("its state is wrong")}
	r := start(t, func(c *rpc.Config) {
		c.Serving, c.Fenced = func() context.Context { return fit }, func() error { return why }
	})
	session := r.session()
	events, err := r.StreamEvents(r.ctx(), &pb.StreamEventsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := events.Header(); err != nil {
		t.Fatal(err)
	}
	r.log.Set(func() { r.log.NotReady = why })
	end()

	refused := func(what string, err error) {
		t.Helper()
		st := status.Convert(err)
		if st.Code() != codes.Unavailable || st.Message() != "its state is wrong" {
			t.Errorf("%s: got %v", what, err)
		}
	}
	_, err = r.GetSession(r.ctx("memory-graph-consistency", "local"), &pb.GetSessionRequest{SessionId: session.Id})
	refused("a read of what is there", err)
	_, err = r.CreateSession(r.ctx(), &pb.CreateSessionRequest{})
	refused("a write", err)
	_, err = events.Recv()
	refused("a stream that is open", err)
	again, err := r.StreamEvents(r.ctx(), &pb.StreamEventsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = again.Recv()
	refused("another stream", err)

	if h, err := r.Health(r.ctx(), &emptypb.Empty{}); err != nil || h.Status != pb.HealthResponse_NOT_SERVING {
		t.Errorf("health: %v, %v", h, err)
	}
	h, err := grpc_health_v1.NewHealthClient(r.conn).Check(r.ctx(), &grpc_health_v1.HealthCheckRequest{})
	if err != nil || h.Status != grpc_health_v1.HealthCheckResponse_NOT_SERVING {
		t.Errorf("grpc health: %v, %v", h, err)
	}
}

// Without leader contact, subscriptions end instead of waiting for ever, and calls do not wait the full leader timeout
// again.
func TestANodeWithoutLeaderContactEndsSubscriptions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lost, lose := context.WithCancel(context.Background())
		var touch atomic.Pointer[context.Context]
		touch.Store(&lost)
		r := start(t, func(c *rpc.Config) { c.HasLeaderContact = func() context.Context { return *touch.Load() } })
		session := r.session()
		open := func(more ...string) grpc.ServerStreamingClient[pb.Event] {
			t.Helper()
			events, err := r.StreamEvents(r.ctx(more...), &pb.StreamEventsRequest{})
			if err == nil {
				_, err = events.Header()
			}
			if err != nil {
				t.Fatal(err)
			}
			return events
		}
		fresh, local := open(), open("memory-graph-consistency", "local")
		none := &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: errors.New("no leader")}
		r.log.Set(func() { r.log.NotReady, r.log.Fault = none, func() error { return none } })
		lose()

		began := time.Now()
		_, err := fresh.Recv()
		if reason := fixture.InfoOf(err).GetReason(); status.Code(err) != codes.Unavailable || reason != "NO_LEADER" {
			t.Errorf("a stream: got %v, %s", err, reason)
		}
		_, err = r.AddPrompt(r.ctx(), &pb.AddPromptRequest{SessionId: session.Id, Content: "hello"})
		if reason := fixture.InfoOf(err).GetReason(); status.Code(err) != codes.Unavailable || reason != "NO_LEADER" {
			t.Errorf("a write: got %v, %s", err, reason)
		}
		if took := time.Since(began); took > rpc.DefaultLeaderTimeout/2 {
			t.Errorf("that took %v", took)
		}
		r.log.Set(func() { r.log.NotReady, r.log.Fault = nil, nil })
		again := context.Background()
		touch.Store(&again)
		if _, err := r.AddPrompt(r.ctx(), &pb.AddPromptRequest{SessionId: session.Id, Content: "hello"}); err != nil {
			t.Errorf("a write when there is a leader again: %v", err)
		}
		if e, err := local.Recv(); err != nil || e.GetType() != pb.EventType_EVENT_TYPE_NODE_CREATED {
			t.Errorf("a stream that takes what there is: got %v, %v", e, err)
		}
	})
}

// A caller whose minimum revision is ahead of this node gets NO_LEADER, marked as not proposed.
func TestARevisionIsNotAwaitedForEver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t)
		r.log.Set(func() {
			r.log.NotReady = &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: errors.New("no leader")}
		})
		began := time.Now()
		_, err := r.CreateSession(r.ctx("memory-graph-min-revision", "1000000"), &pb.CreateSessionRequest{})
		if reason := fixture.InfoOf(err).GetReason(); status.Code(err) != codes.Unavailable || reason != "NO_LEADER" {
			t.Errorf("got %v, %s", err, reason)
		}
		if took := time.Since(began); took > rpc.DefaultLeaderTimeout+time.Second {
			t.Errorf("that took %v", took)
		}
	})
}

// During an election no other node would serve better, so the node still reports that it serves.
func TestAnElectionIsNoReasonToGoElsewhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t)
		serves := func() bool { return r.server.Serving() == nil }
		time.Sleep(time.Minute)
		if !serves() {
			t.Fatal("it does not serve")
		}
		r.log.Set(func() {
			r.log.NotReady = &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: errors.New("no leader")}
		})
		time.Sleep(electionTime / 2)
		if !serves() {
			t.Error("it says during an election that it does not serve")
		}
		time.Sleep(electionTime)
		if serves() {
			t.Error("it says that it serves when it finds no leader")
		}
	})
}

// Scans over the limit wait. A query that an index answers does not.
func TestScansLeaveProcessorsToOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t)
		for range cap(r.server.Scanning) {
			r.server.Scanning <- struct{}{}
		}
		ctx, cancel := context.WithTimeout(r.ctx(), 300*time.Millisecond)
		defer cancel()
		if _, err := r.Query(ctx, &pb.QueryRequest{Filters: map[string]string{"content": "x"}}); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("one more: got %v", err)
		}
		if _, err := r.Query(r.ctx(), &pb.QueryRequest{}); err != nil {
			t.Error(err)
		}
		<-r.server.Scanning
		if _, err := r.Query(r.ctx(), &pb.QueryRequest{Filters: map[string]string{"content": "x"}}); err != nil {
			t.Error(err)
		}
	})
}

// A removed node has no leader either, but its removal is what the caller has to know.
func TestAStreamOnARemovedNodeNamesTheRemoval(t *testing.T) {
	t.Parallel()
	ended, end := context.WithCancel(context.Background())
	defer end()
	r := start(t, func(c *rpc.Config) {
		c.Serving, c.HasLeaderContact = func() context.Context { return ended }, func() context.Context { return ended }
		c.Fenced = func() error { return &rpc.LogError{Kind: rpc.Removed, NotProposed: true, Err: errors.New("removed")} }
	})
	end()
	events, err := r.StreamEvents(r.ctx(), &pb.StreamEventsRequest{})
	if err == nil {
		_, err = events.Recv()
	}
	if reason := fixture.InfoOf(err).GetReason(); reason != "NODE_REMOVED" {
		t.Errorf("got %v (%s), want NODE_REMOVED", err, reason)
	}
}

package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// A node is one connection and the known state of its server.
type node struct {
	endpoint
	pool *pool
	conn *grpc.ClientConn
	// messagesReceived counts the messages received.
	messagesReceived atomic.Uint64
	stop             context.CancelFunc
	done             chan struct{}

	// The rest is guarded by pool.mu.

	// connected: the transport is up. serving: the node reports that it is serving. silent: it is unresponsive.
	connected, serving, silent bool
	// notServingSince is when the node stopped serving; zero while it serves.
	notServingSince time.Time
	// settling is the deadline for its first health status; zero once that has arrived.
	settling time.Time
	// strikes counts consecutive failures. Until the two times below, the node is a last resort for all calls and for writes,
	// respectively.
	strikes           int
	ejected, noWrites time.Time
	// underway counts the calls in flight. gone means that its address was removed, so it closes after the last of them.
	underway int
	gone     bool
	// failure is why it could not be reached; nil when it could.
	failure error
	// calls cancels everything in flight on the node, and feed only the event streams, which can move safely.
	calls, feed cancelScope
}

// A cancelScope is a context that is replaced by a new one each time it is canceled.
type cancelScope struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func newCancelScope() cancelScope {
	ctx, end := context.WithCancelCause(context.Background())
	return cancelScope{ctx, end}
}

// hold derives an attempt's context from the caller's. It is also canceled when the client abandons the node.
func (n *node) hold(ctx context.Context, k kind) (context.Context, context.CancelFunc) {
	held, cancel := context.WithCancelCause(ctx)
	n.pool.mu.Lock()
	l := n.calls
	if k == feeds {
		l = n.feed
	}
	n.pool.mu.Unlock()
	detach := context.AfterFunc(l.ctx, func() { cancel(context.Cause(l.ctx)) })
	return held, func() {
		detach()
		cancel(nil)
	}
}

// run keeps the connection up until ctx ends.
func (n *node) run(ctx context.Context) {
	defer close(n.done)
	for {
		state := n.conn.GetState()
		switch state {
		case connectivity.Idle:
			n.conn.Connect()
		case connectivity.Ready:
			n.monitor(ctx)
			if ctx.Err() != nil {
				return
			}
			continue
		case connectivity.TransientFailure:
			n.pool.unreachable(n, n.why(ctx))
		case connectivity.Connecting, connectivity.Shutdown:
		}
		if !n.conn.WaitForStateChange(ctx, state) {
			return
		}
	}
}

// why returns gRPC's connection error, by making a call that fails immediately.
func (n *node) why(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.pool.cfg.ProbeTimeout)
	defer cancel()
	err := n.check(ctx)
	if s, ok := status.FromError(err); ok && err != nil {
		return errors.New(s.Message())
	}
	return err
}

// monitor monitors an established connection until it breaks.
func (n *node) monitor(ctx context.Context) {
	n.pool.reached(n)
	defer n.pool.unreachable(n, errors.New("the connection was lost"))
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	all.Go(func() { n.watchHealth(ctx) })
	all.Go(func() { n.probeWhileBusy(ctx) })
	n.conn.WaitForStateChange(ctx, connectivity.Ready)
	cancel()
	all.Wait()
}

// watchHealth watches the node's health status. A node without the health service is assumed to be serving.
func (n *node) watchHealth(ctx context.Context) {
	for attempts := 1; ; attempts++ {
		err := n.watch(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case slices.Contains([]codes.Code{codes.Unimplemented, codes.Unauthenticated, codes.PermissionDenied}, status.Code(err)):
			n.pool.setServing(n, true)
			return
		}
		// The watch was rejected, or the node is shutting down and will close the connection.
		n.pool.setServing(n, false)
		if pause(ctx, jitter(min(firstPause<<min(attempts, 8), lastPause))) != nil {
			return
		}
	}
}

func (n *node) watch(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := grpc_health_v1.NewHealthClient(n.conn).Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	if err != nil {
		return err
	}
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		n.messagesReceived.Add(1)
		n.pool.setServing(n, response.GetStatus() == grpc_health_v1.HealthCheckResponse_SERVING)
	}
}

// checksPerSilence is the number of activity checks per Config.Silence.
const checksPerSilence = 4

// probeWhileBusy checks that the node responds while calls depend on it.
func (n *node) probeWhileBusy(ctx context.Context) {
	ticker := time.NewTicker(max(n.pool.cfg.Silence/checksPerSilence, time.Millisecond))
	defer ticker.Stop()
	quiet, before := 0, n.messagesReceived.Load()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		n.pool.moveEventStreams(n)
		quiet++
		if now := n.messagesReceived.Load(); now != before {
			quiet, before = 0, now
		}
		if quiet < checksPerSilence || !n.pool.doubtful(n) {
			continue
		}
		quiet = 0
		probe, cancel := context.WithTimeout(ctx, n.pool.cfg.ProbeTimeout)
		err := n.check(probe)
		timedOut := probe.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case timedOut && err != nil:
			n.pool.markUnresponsive(n)
		default: // any response proves liveness; gRPC detects broken connections
			n.pool.markResponsive(n)
		}
	}
}

// check probes the node.
func (n *node) check(ctx context.Context) error {
	_, err := grpc_health_v1.NewHealthClient(n.conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	return err
}

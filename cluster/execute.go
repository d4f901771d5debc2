package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// This file carries whole requests between the API servers of the members. The node does not interpret them.

// A RequestHandler is the API server's end of [Node.ExecuteOnLeader] and [Node.AwaitDeferred].
type RequestHandler interface {
	Execute(context.Context, *peerpb.ExecuteRequest) (*peerpb.ExecuteReply, error)
	AwaitDeferred(context.Context) error
}

// requestServer holds the handler while the API server runs.
type requestServer struct {
	// mu guards handler, and orders additions to running before the wait for it.
	mu      sync.Mutex
	handler RequestHandler
	running sync.WaitGroup
}

func (s *requestServer) set(handler RequestHandler) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handler = handler
}

// acquire returns the handler, or nil if there is none. After using a handler, the caller must call running.Done.
func (s *requestServer) acquire() RequestHandler {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.handler != nil {
		s.running.Add(1)
	}
	return s.handler
}

// ServeRequests passes the requests of other members to handler until ctx ends, and then waits for those in progress.
func (n *Node) ServeRequests(ctx context.Context, handler RequestHandler) {
	n.requests.set(handler)
	<-ctx.Done()
	n.requests.set(nil)
	n.requests.running.Wait()
}

// ExecuteOnLeader runs a request on the leader's API server, and waits until this node has applied its writes. It makes
// one attempt. Every error is an [*Error].
func (n *Node) ExecuteOnLeader(ctx context.Context, request *peerpb.ExecuteRequest) (*peerpb.ExecuteReply, error) {
	leader, leaderChanged := n.writes.forwarder.remoteLeader()
	if leader == (Leader{}) {
		return nil, definite(NoLeader, errNoLeader)
	}
	conn, err := n.connectToLeader(leader)
	if err != nil {
		return nil, definite(NoLeader, err)
	}
	ctx, stop := n.health.whileServing(ctx)
	defer stop()
	ctx, cancel := untilClosed(ctx, leaderChanged)
	defer cancel()
	sentAt := time.Now()
	reply, err := graphgrpc.NewPeerServiceClient(conn).Execute(ctx, request)
	if err != nil {
		return nil, indeterminate(NoLeader, fmt.Errorf("request to leader %s: %v", leader.NodeID, err))
	}
	if reply.Index == 0 {
		return nil, definite(NoLeader, errNotLeader)
	}
	n.peers.transport.NotifyCommit(transport.CommitPoint{Term: reply.Term, Index: reply.Index})
	if err := n.machine.WaitApplied(ctx, reply.Index); err != nil {
		return nil, indeterminate(NoLeader, fmt.Errorf("this node has not caught up with leader %s after %v", leader.NodeID, time.Since(sentAt)))
	}
	return reply, nil
}

// untilClosed returns a context that also ends when a channel is closed.
func untilClosed(ctx context.Context, closed <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// Execute is the leader's end of [Node.ExecuteOnLeader]. An empty reply means that the request was not started.
func (s *peerServer) Execute(ctx context.Context, request *peerpb.ExecuteRequest) (*peerpb.ExecuteReply, error) {
	if !s.node.leaderReady.isReady() {
		return &peerpb.ExecuteReply{}, nil
	}
	handler := s.node.requests.acquire()
	if handler == nil {
		return &peerpb.ExecuteReply{}, nil
	}
	defer s.node.requests.running.Done()
	reply, err := handler.Execute(ctx, request)
	if err != nil {
		return nil, err
	}
	reply.Index = s.node.raft.CommitIndex()
	reply.Term = s.node.raft.CurrentTerm() // read last, so that it is at least the term of that commit
	return reply, nil
}

// AwaitDeferred waits until the other members have finished the writes that they have deferred so far, or ctx ends. It
// skips a member that it cannot reach.
func (n *Node) AwaitDeferred(ctx context.Context) {
	var asking panics.Group
	for _, member := range n.members().Servers {
		if n.peers == nil || string(member.ID) == n.nodeID() {
			continue
		}
		asking.Go(func() {
			conn, err := n.connectToLeader(Leader{NodeID: string(member.ID), Address: string(member.Address)})
			if err == nil {
				_, err = graphgrpc.NewPeerServiceClient(conn).AwaitDeferred(ctx, &peerpb.AwaitDeferredRequest{})
			}
			if err != nil {
				n.logger.Debug("cannot wait for the deferred writes of a member", "member", member.ID, "error", err)
			}
		})
	}
	asking.Wait()
}

// AwaitDeferred is a member's end of [Node.AwaitDeferred].
func (s *peerServer) AwaitDeferred(ctx context.Context, _ *peerpb.AwaitDeferredRequest) (*peerpb.AwaitDeferredReply, error) {
	handler := s.node.requests.acquire()
	if handler == nil {
		return &peerpb.AwaitDeferredReply{}, nil
	}
	defer s.node.requests.running.Done()
	return &peerpb.AwaitDeferredReply{}, handler.AwaitDeferred(ctx)
}

// LeaderDistance returns the shortest round-trip time of the last four read index requests (0 until there have been
// four), and whether the leader is another node.
func (n *Node) LeaderDistance() (distance time.Duration, remote bool) {
	leader, _ := n.writes.forwarder.remoteLeader()
	return n.reads.roundTrips.shortest(), leader != Leader{}
}

// roundTrips holds the durations of the latest read index requests. The shortest is the least affected by load.
type roundTrips struct {
	mu     sync.Mutex
	latest [4]time.Duration
}

func (r *roundTrips) add(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	copy(r.latest[1:], r.latest[:])
	r.latest[0] = took
}

func (r *roundTrips) shortest() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Min(r.latest[:])
}

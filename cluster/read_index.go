package cluster

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// A readIndexFunc obtains a read index: an index at or above every write that was acknowledged before the call.
type readIndexFunc func(context.Context) (transport.CommitPoint, error)

// A readIndexBatcher lets any number of readers share one read index request. A reader that arrives while a request runs
// waits for the next, because the running one started before its read and could be stale.
type readIndexBatcher struct {
	// fetch makes one request.
	fetch readIndexFunc
	// slots has an element for each running request.
	slots chan struct{}
	// wake is signalled when the first reader has joined next.
	wake chan struct{}
	// requests counts the requests, for the node's status.
	requests atomic.Uint64

	// mu guards next.
	mu   sync.Mutex
	next *readIndexBatch
}

// A readIndexBatch is one request and the readers that share it.
type readIndexBatch struct {
	// done is closed once found and err are set.
	done  chan struct{}
	found transport.CommitPoint
	err   error
}

// newReadIndexBatcher returns a batcher that runs up to concurrency requests at a time.
func newReadIndexBatcher(concurrency int, fetch readIndexFunc) *readIndexBatcher {
	return &readIndexBatcher{fetch: fetch, slots: make(chan struct{}, concurrency), wake: make(chan struct{}, 1)}
}

// join returns a batch whose request starts after the call.
func (r *readIndexBatcher) join() *readIndexBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		r.next = &readIndexBatch{done: make(chan struct{})}
		select {
		case r.wake <- struct{}{}:
		default:
		}
	}
	return r.next
}

// wait returns the result of the batch's request.
func (b *readIndexBatch) wait(ctx context.Context) (transport.CommitPoint, error) {
	select {
	case <-b.done:
		return b.found, b.err
	case <-ctx.Done():
		return transport.CommitPoint{}, ctx.Err()
	}
}

// run makes one request per batch until ctx ends. The next request starts when the previous one has finished, which
// keeps batches large, or after overlapAfter, so that a reader does not wait for two slow round trips.
func (r *readIndexBatcher) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			r.finish(r.take(), transport.CommitPoint{}, errClosed)
			return
		}
		r.slots <- struct{}{} // every request ends with ctx
		runtime.Gosched()     // lets the readers that arrived with the first one join it
		batch := r.take()
		if batch == nil {
			<-r.slots
			continue
		}
		running.Go(func() { r.request(ctx, batch) })
		select {
		case <-batch.done:
		case <-time.After(overlapAfter):
		}
	}
}

// request completes a batch and frees its slot.
func (r *readIndexBatcher) request(ctx context.Context, batch *readIndexBatch) {
	r.requests.Add(1)
	found, err := r.fetch(ctx)
	if seeded.ReuseStaleReadIndex {
		r.finish(r.take(), found, err)
	}
	r.finish(batch, found, err)
	<-r.slots
}

func (r *readIndexBatcher) take() *readIndexBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	batch := r.next
	r.next = nil
	return batch
}

func (*readIndexBatcher) finish(batch *readIndexBatch, found transport.CommitPoint, err error) {
	if batch == nil {
		return
	}
	batch.found, batch.err = found, err
	close(batch.done)
}

const (
	// heartbeatRetryInterval is how often a leader that waits for a quorum triggers heartbeats again.
	heartbeatRetryInterval = 100 * time.Millisecond
	// readIndexTimeout bounds one request to the leader.
	readIndexTimeout = 2 * time.Second
	// A follower has up to followerRequests requests in flight, which start at least overlapAfter apart.
	followerRequests = 4
	overlapAfter     = 5 * time.Millisecond
)

var (
	errLeaderNotReady = errors.New("this node is not the leader, or has not applied the first entry of its term yet")
	errDeposed        = errors.New("leadership was lost while waiting for a quorum")
	errNoLeader       = errors.New("no known leader")
)

// enableBatching creates the batchers, on a node with peers.
func (r *readPath) enableBatching() {
	r.leaderBatcher = newReadIndexBatcher(1, r.instrument(false, r.confirmLeadership)) // Transport.Acked wakes one waiter
	r.followerBatcher = newReadIndexBatcher(followerRequests, r.instrument(true, r.requestReadIndex))
}

// instrument reports each request to Events.ReadIndex.
func (r *readPath) instrument(ofLeader bool, fetch readIndexFunc) readIndexFunc {
	return func(ctx context.Context) (transport.CommitPoint, error) {
		start := time.Now()
		found, err := fetch(ctx)
		r.config.Events.readIndex(ofLeader, time.Since(start), err)
		return found, err
	}
}

// confirmLeadership obtains a read index on the leader. The leader is ready, so its commit index covers everything that
// earlier leaders committed. A majority of the voters acknowledges, in this term, a request sent after the index was
// read, so no other leader can have been elected before that. Finally the term is checked again. No clocks are
// involved.
func (r *readPath) confirmLeadership(ctx context.Context) (transport.CommitPoint, error) {
	term, readyChanged := r.leaderReady.state()
	index := r.raft.CommitIndex()
	if term == 0 || !r.isLeaderIn(term) {
		return transport.CommitPoint{}, errLeaderNotReady
	}
	t := r.peers.transport
	since := t.Sequence()
	self := raft.ServerID(r.nodeID())
	members := r.members()
	for !t.QuorumAcked(since, term, members, self) {
		select {
		case r.heartbeatWanted <- struct{}{}:
		default:
		}
		if err := r.awaitAcks(ctx, readyChanged, func() bool { return t.QuorumAcked(since, term, members, self) }); err != nil {
			return transport.CommitPoint{}, err
		}
	}
	if !r.isLeaderIn(term) {
		return transport.CommitPoint{}, errDeposed
	}
	return transport.CommitPoint{Term: term, Index: index}, nil
}

// triggerHeartbeats makes Raft send heartbeats at once when confirmLeadership wants them. The result of VerifyLeader is
// ignored. This has its own goroutine because VerifyLeader blocks while Raft's disk hangs, whereas the periodic
// heartbeats continue and still confirm reads.
func (r *readPath) triggerHeartbeats(ctx context.Context) {
	for {
		select {
		case <-r.heartbeatWanted:
			r.raft.VerifyLeader()
		case <-ctx.Done():
			return
		}
	}
}

// confirmWithRequester obtains a read index without heartbeats if the leader and the requesting voter form a majority,
// as in a cluster of three. The request proves what a heartbeat would: after the read began, the requester was still in
// this term, so it had not voted in a later one, and neither has this node. So no other leader can have acknowledged a
// write before the request was sent.
func (r *readPath) confirmWithRequester(request *peerpb.ReadIndexRequest) (found transport.CommitPoint, ok bool) {
	term, _ := r.leaderReady.state()
	index := r.raft.CommitIndex()
	if term == 0 || request.Term != term {
		return transport.CommitPoint{}, false
	}
	self, other := raft.ServerID(r.nodeID()), raft.ServerID(request.NodeId)
	quorum := transport.Majority(r.members(), func(id raft.ServerID) bool { return id == self || id == other })
	return transport.CommitPoint{Term: term, Index: index}, quorum && r.isLeaderIn(term) // checked last
}

// awaitAcks waits until enough reports true, or it is time to trigger heartbeats again.
func (r *readPath) awaitAcks(ctx context.Context, readyChanged <-chan struct{}, enough func() bool) error {
	retry := time.NewTimer(heartbeatRetryInterval)
	defer retry.Stop()
	for {
		select {
		case <-r.peers.transport.Acked():
			if enough() {
				return nil
			}
		case <-retry.C:
			return nil
		case <-readyChanged:
			return errDeposed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// requestReadIndex asks the leader for a read index. It gives up when the leader changes.
func (r *readPath) requestReadIndex(ctx context.Context) (transport.CommitPoint, error) {
	leader, leaderChanged := r.knownLeader.get()
	if leader.NodeID == "" || leader.NodeID == r.nodeID() {
		return transport.CommitPoint{}, errNoLeader
	}
	conn, err := r.connectToLeader(leader)
	if err != nil {
		return transport.CommitPoint{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, readIndexTimeout)
	defer cancel()
	ctx, stop := untilClosed(ctx, leaderChanged)
	defer stop()
	sentAt := time.Now()
	reply, err := graphgrpc.NewPeerServiceClient(conn).ReadIndex(ctx, &peerpb.ReadIndexRequest{
		NodeId: r.nodeID(), Term: r.raft.CurrentTerm(),
	})
	if err != nil {
		return transport.CommitPoint{}, fmt.Errorf("read index from leader %s: %w", leader.NodeID, err)
	}
	if reply.Index == 0 {
		return transport.CommitPoint{}, fmt.Errorf("read index from leader %s: %s", leader.NodeID, reply.Reason)
	}
	r.roundTrips.add(time.Since(sentAt))
	found := transport.CommitPoint{Term: reply.Term, Index: reply.Index}
	r.peers.transport.NotifyCommit(found)
	return found, nil
}

// ReadIndex is the leader's end of requestReadIndex.
func (s *peerServer) ReadIndex(ctx context.Context, request *peerpb.ReadIndexRequest) (*peerpb.ReadIndexReply, error) {
	found, ok := s.node.reads.confirmWithRequester(request)
	if !ok {
		var err error
		if found, err = s.node.reads.leaderBatcher.join().wait(ctx); err != nil {
			return &peerpb.ReadIndexReply{Reason: err.Error()}, nil
		}
	}
	s.node.reads.served.Add(1)
	return &peerpb.ReadIndexReply{Index: found.Index, Term: found.Term}, nil
}

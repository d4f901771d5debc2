package cluster

import (
	"context"
	"errors"
	"fmt"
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

// readIndexBatcher let any number of readers share the answers to one question: one is asked at a time, and who comes while it is asked waits for
// the next, because the one under way began before.
type readIndexBatcher struct {
	// fetch finds a read index: it is at or past every write that was acknowledged before the call.
	fetch readIndexFunc
	// wake has a token when somebody waits.
	wake chan struct{}
	// requests counts questions, for people.
	requests atomic.Uint64

	// mu guards next.
	mu   sync.Mutex
	next *readIndexBatch
}

// A round is one question.
type readIndexBatch struct {
	// done is closed when found and err are there.
	done  chan struct{}
	found transport.CommitPoint
	err   error
}

func newReadIndexBatcher(fetch readIndexFunc) *readIndexBatcher {
	return &readIndexBatcher{fetch: fetch, wake: make(chan struct{}, 1)}
}

// join waits for a round that begins after the call.
func (r *readIndexBatcher) join(ctx context.Context) (transport.CommitPoint, error) {
	r.mu.Lock()
	if r.next == nil {
		r.next = &readIndexBatch{done: make(chan struct{})}
	}
	batch := r.next
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
	select {
	case <-batch.done:
		return batch.found, batch.err
	case <-ctx.Done():
		return transport.CommitPoint{}, ctx.Err()
	}
}

// run asks until ctx ends.
func (r *readIndexBatcher) run(ctx context.Context) {
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			r.finish(r.take(), transport.CommitPoint{}, errClosed)
			return
		}
		for batch := r.take(); batch != nil; batch = r.take() {
			r.requests.Add(1)
			found, err := r.fetch(ctx)
			r.finish(batch, found, err)
			if seeded.ReuseStaleReadIndex {
				r.finish(r.take(), found, err)
			}
		}
	}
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
	// heartbeatRetryInterval is how often a leader that waits for the majority asks for heartbeats again.
	heartbeatRetryInterval = 100 * time.Millisecond
	// readIndexTimeout bounds one question to the leader.
	readIndexTimeout = 2 * time.Second
)

var (
	errLeaderNotReady = errors.New("this node does not lead, or has not applied the first entry of its term yet")
	errDeposed        = errors.New("leadership was lost while a majority was asked")
	errNoLeader       = errors.New("nobody is known to lead")
)

// enableBatching creates the batchers, on a node with peers.
func (r *readPath) enableBatching() {
	r.leaderBatcher = newReadIndexBatcher(r.instrument(false, r.confirmLeadership))
	r.followerBatcher = newReadIndexBatcher(r.instrument(true, r.requestReadIndex))
}

// instrument tells of each question for a read index.
func (r *readPath) instrument(ofLeader bool, fetch readIndexFunc) readIndexFunc {
	return func(ctx context.Context) (transport.CommitPoint, error) {
		start := time.Now()
		found, err := fetch(ctx)
		r.config.Events.readIndex(ofLeader, time.Since(start), err)
		return found, err
	}
}

// confirmLeadership finds a read index on the leader (RAFT.md 4.7): the gate of the term is open, so the commit index is not behind what an earlier
// leader has committed; a majority of voters has answered in this term something sent after the index was taken, so nobody can have
// been elected before that; and the term is still the same. No clocks of two machines are compared.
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

// triggerHeartbeats makes heartbeats leave at once when a round wants them. The answer proves nothing. A Raft whose disk hangs takes no question, but goes on
// with its usual heartbeats: so a round does not ask by itself.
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

// confirmWithRequester finds a read index with nobody but the node that asks for it, where the two are a majority, as among three. Its question says what
// a heartbeat would have to find out: after the read had begun that node was still in this term, so it had voted for nobody in a later
// one, and neither has this node until now. So nobody else can have led, and have acknowledged a write, before the question was sent.
func (r *readPath) confirmWithRequester(request *peerpb.ReadIndexRequest) (found transport.CommitPoint, ok bool) {
	term, _ := r.leaderReady.state()
	index := r.raft.CommitIndex()
	if term == 0 || request.Term != term {
		return transport.CommitPoint{}, false
	}
	self, other := raft.ServerID(r.nodeID()), raft.ServerID(request.NodeId)
	quorum := transport.Majority(r.members(), func(id raft.ServerID) bool { return id == self || id == other })
	return transport.CommitPoint{Term: term, Index: index}, quorum && r.isLeaderIn(term) // last: index and members are of a leader
}

// awaitAcks waits until enough have answered, or it is time to ask again.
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

// requestReadIndex finds a read index elsewhere. It gives up when another node leads.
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
	go func() {
		select {
		case <-leaderChanged:
			cancel()
		case <-ctx.Done():
		}
	}()
	reply, err := graphgrpc.NewPeerServiceClient(conn).ReadIndex(ctx, &peerpb.ReadIndexRequest{
		NodeId: r.nodeID(), Term: r.raft.CurrentTerm(),
	})
	if err != nil {
		return transport.CommitPoint{}, fmt.Errorf("read index of the leader, %s: %w", leader.NodeID, err)
	}
	if reply.Index == 0 {
		return transport.CommitPoint{}, fmt.Errorf("read index of the leader, %s: %s", leader.NodeID, reply.Reason)
	}
	found := transport.CommitPoint{Term: reply.Term, Index: reply.Index}
	r.peers.transport.NotifyCommit(found)
	return found, nil
}

// ReadIndex finds a read index for another node.
func (s *peerServer) ReadIndex(ctx context.Context, request *peerpb.ReadIndexRequest) (*peerpb.ReadIndexReply, error) {
	found, ok := s.node.reads.confirmWithRequester(request)
	if !ok {
		var err error
		if found, err = s.node.reads.leaderBatcher.join(ctx); err != nil {
			return &peerpb.ReadIndexReply{Reason: err.Error()}, nil
		}
	}
	s.node.reads.served.Add(1)
	return &peerpb.ReadIndexReply{Index: found.Index, Term: found.Term}, nil
}

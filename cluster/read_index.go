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

// readIndexBatcher let any number of readers share the answers to one question: one is asked at a time, and who comes while it is asked waits for
// the next, because the one under way began before.
type readIndexBatcher struct {
	// fetch finds a read index: it is at or past every write that was acknowledged before the call.
	fetch func(context.Context) (transport.CommitPoint, error)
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

func newReadIndexBatcher(fetch func(context.Context) (transport.CommitPoint, error)) *readIndexBatcher {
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

// confirmLeadership finds a read index on the leader (RAFT.md 4.7): the gate of the term is open, so the commit index is not behind what an earlier
// leader has committed; a majority of voters has answered in this term something sent after the index was taken, so nobody can have
// been elected before that; and the term is still the same. No clocks of two machines are compared.
func (n *Node) confirmLeadership(ctx context.Context) (transport.CommitPoint, error) {
	term, readyChanged := n.leaderReady.state()
	index := n.raft.CommitIndex()
	if term == 0 || !n.isLeaderIn(term) {
		return transport.CommitPoint{}, errLeaderNotReady
	}
	t := n.peers.transport
	since := t.Sequence()
	self := raft.ServerID(n.Identity().NodeID)
	members := n.members()
	for !t.QuorumAcked(since, term, members, self) {
		select {
		case n.peers.heartbeatWanted <- struct{}{}:
		default:
		}
		if err := n.awaitAcks(ctx, readyChanged, func() bool { return t.QuorumAcked(since, term, members, self) }); err != nil {
			return transport.CommitPoint{}, err
		}
	}
	if !n.isLeaderIn(term) {
		return transport.CommitPoint{}, errDeposed
	}
	return transport.CommitPoint{Term: term, Index: index}, nil
}

// triggerHeartbeats makes heartbeats leave at once when a round wants them. The answer proves nothing. A Raft whose disk hangs takes no question, but goes on
// with its usual heartbeats: so a round does not ask by itself.
func (n *Node) triggerHeartbeats(ctx context.Context) {
	for {
		select {
		case <-n.peers.heartbeatWanted:
			n.raft.VerifyLeader()
		case <-ctx.Done():
			return
		}
	}
}

// confirmWithRequester finds a read index with nobody but the node that asks for it, where the two are a majority, as among three. Its question says what
// a heartbeat would have to find out: after the read had begun that node was still in this term, so it had voted for nobody in a later
// one, and neither has this node until now. So nobody else can have led, and have acknowledged a write, before the question was sent.
func (n *Node) confirmWithRequester(request *peerpb.ReadIndexRequest) (found transport.CommitPoint, ok bool) {
	term, _ := n.leaderReady.state()
	index := n.raft.CommitIndex()
	if term == 0 || request.Term != term {
		return transport.CommitPoint{}, false
	}
	self, other := raft.ServerID(n.Identity().NodeID), raft.ServerID(request.NodeId)
	quorum := transport.Majority(n.members(), func(id raft.ServerID) bool { return id == self || id == other })
	return transport.CommitPoint{Term: term, Index: index}, quorum && n.isLeaderIn(term) // last: index and members are of a leader
}

// awaitAcks waits until enough have answered, or it is time to ask again.
func (n *Node) awaitAcks(ctx context.Context, readyChanged <-chan struct{}, enough func() bool) error {
	retry := time.NewTimer(heartbeatRetryInterval)
	defer retry.Stop()
	for {
		select {
		case <-n.peers.transport.Acked():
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

// isLeaderIn reports that this node leads in a term, as far as it knows.
func (n *Node) isLeaderIn(term uint64) bool { return n.hasState(raft.Leader, term) }

func (n *Node) hasState(state raft.RaftState, term uint64) bool {
	return n.raftState() == state && n.raft.CurrentTerm() == term
}

// raftState is Raft's, raft.Shutdown before that is there.
func (n *Node) raftState() raft.RaftState {
	select {
	case <-n.raftStarted:
		return n.raft.State()
	default:
		return raft.Shutdown
	}
}

// requestReadIndex finds a read index elsewhere. It gives up when another node leads.
func (n *Node) requestReadIndex(ctx context.Context) (transport.CommitPoint, error) {
	leader, leaderChanged := n.knownLeader.get()
	if leader.NodeID == "" || leader.NodeID == n.Identity().NodeID {
		return transport.CommitPoint{}, errNoLeader
	}
	conn, err := n.connectToLeader(leader)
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
		NodeId: n.Identity().NodeID, Term: n.raft.CurrentTerm(),
	})
	if err != nil {
		return transport.CommitPoint{}, fmt.Errorf("read index of the leader, %s: %w", leader.NodeID, err)
	}
	if reply.Index == 0 {
		return transport.CommitPoint{}, fmt.Errorf("read index of the leader, %s: %s", leader.NodeID, reply.Reason)
	}
	found := transport.CommitPoint{Term: reply.Term, Index: reply.Index}
	n.peers.transport.NotifyCommit(found)
	return found, nil
}

// ReadIndex finds a read index for another node.
func (s *peerServer) ReadIndex(ctx context.Context, request *peerpb.ReadIndexRequest) (*peerpb.ReadIndexReply, error) {
	found, ok := s.node.confirmWithRequester(request)
	if !ok {
		var err error
		if found, err = s.node.leaderBatcher.join(ctx); err != nil {
			return &peerpb.ReadIndexReply{Reason: err.Error()}, nil
		}
	}
	s.node.peers.readIndexes.Add(1)
	return &peerpb.ReadIndexReply{Index: found.Index, Term: found.Term}, nil
}

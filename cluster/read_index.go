package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// rounds let any number of readers share the answers to one question: one is asked at a time, and who comes while it is asked waits for
// the next, because the one under way began before.
type rounds struct {
	// ask finds a read index: it is at or past every write that was acknowledged before the call.
	ask func(context.Context) (agreed, error)
	// wake has a token when somebody waits.
	wake chan struct{}
	// asked counts questions, for people.
	asked atomic.Uint64

	// mu guards next.
	mu   sync.Mutex
	next *round
}

// A round is one question.
type round struct {
	// done is closed when found and err are there.
	done  chan struct{}
	found agreed
	err   error
}

func newRounds(ask func(context.Context) (agreed, error)) *rounds {
	return &rounds{ask: ask, wake: make(chan struct{}, 1)}
}

// join waits for a round that begins after the call.
func (r *rounds) join(ctx context.Context) (agreed, error) {
	r.mu.Lock()
	if r.next == nil {
		r.next = &round{done: make(chan struct{})}
	}
	mine := r.next
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
	select {
	case <-mine.done:
		return mine.found, mine.err
	case <-ctx.Done():
		return agreed{}, ctx.Err()
	}
}

// run asks until ctx ends.
func (r *rounds) run(ctx context.Context) {
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			r.finish(r.take(), agreed{}, errClosed)
			return
		}
		for one := r.take(); one != nil; one = r.take() {
			r.asked.Add(1)
			found, err := r.ask(ctx)
			r.finish(one, found, err)
			if seeded.S22 {
				r.finish(r.take(), found, err)
			}
		}
	}
}

func (r *rounds) take() *round {
	r.mu.Lock()
	defer r.mu.Unlock()
	one := r.next
	r.next = nil
	return one
}

func (*rounds) finish(one *round, found agreed, err error) {
	if one == nil {
		return
	}
	one.found, one.err = found, err
	close(one.done)
}

const (
	// confirmAgain is how often a leader that waits for the majority asks for heartbeats again.
	confirmAgain = 100 * time.Millisecond
	// askTimeout bounds one question to the leader.
	askTimeout = 2 * time.Second
)

var (
	errNoGate    = errors.New("this node does not lead, or has not applied the first entry of its term yet")
	errDeposed   = errors.New("leadership was lost while a majority was asked")
	errNoneLeads = errors.New("nobody is known to lead")
)

// confirm finds a read index on the leader (RAFT.md 4.7): the gate of the term is open, so the commit index is not behind what an earlier
// leader has committed; a majority of voters has answered in this term something sent after the index was taken, so nobody can have
// been elected before that; and the term is still the same. No clocks of two machines are compared.
func (n *Node) confirm(ctx context.Context) (agreed, error) {
	term, closed := n.gate.state()
	index := n.raft.CommitIndex()
	if term == 0 || !n.leads(term) {
		return agreed{}, errNoGate
	}
	transport := n.peers.transport
	since := transport.order.Load()
	self := raft.ServerID(n.Identity().NodeID)
	members := n.members()
	for !transport.haveAcked(since, term, members, self) {
		select {
		case n.peers.hurried <- struct{}{}:
		default:
		}
		if err := n.awaitAcks(ctx, closed, func() bool { return transport.haveAcked(since, term, members, self) }); err != nil {
			return agreed{}, err
		}
	}
	if !n.leads(term) {
		return agreed{}, errDeposed
	}
	return agreed{term, index}, nil
}

// hurry makes heartbeats leave at once when a round wants them. The answer proves nothing. A Raft whose disk hangs takes no question, but goes on
// with its usual heartbeats: so a round does not ask by itself.
func (n *Node) hurry(ctx context.Context) {
	for {
		select {
		case <-n.peers.hurried:
			n.raft.VerifyLeader()
		case <-ctx.Done():
			return
		}
	}
}

// agree finds a read index with nobody but the node that asks for it, where the two are a majority, as among three. Its question says what
// a heartbeat would have to find out: after the read had begun that node was still in this term, so it had voted for nobody in a later
// one, and neither has this node until now. So nobody else can have led, and have acknowledged a write, before the question was sent.
func (n *Node) agree(question *peerpb.ReadIndexRequest) (found agreed, ok bool) {
	term, _ := n.gate.state()
	index := n.raft.CommitIndex()
	if term == 0 || question.Term != term {
		return agreed{}, false
	}
	self, other := raft.ServerID(n.Identity().NodeID), raft.ServerID(question.NodeId)
	two := majority(n.members(), func(id raft.ServerID) bool { return id == self || id == other })
	return agreed{term, index}, two && n.leads(term) // last: index and members are of a leader
}

// majority reports whether something is true of more than half of the voters.
func majority(members raft.Configuration, is func(raft.ServerID) bool) bool {
	voters, found := 0, 0
	for _, s := range members.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if is(s.ID) {
			found++
		}
	}
	return found > voters/2
}

// awaitAcks waits until enough have answered, or it is time to ask again.
func (n *Node) awaitAcks(ctx context.Context, closed <-chan struct{}, enough func() bool) error {
	again := time.NewTimer(confirmAgain)
	defer again.Stop()
	for {
		select {
		case <-n.peers.transport.acked:
			if enough() {
				return nil
			}
		case <-again.C:
			return nil
		case <-closed:
			return errDeposed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// leads reports that this node leads in a term, as far as it knows.
func (n *Node) leads(term uint64) bool { return n.is(raft.Leader, term) }

func (n *Node) is(state raft.RaftState, term uint64) bool {
	return n.state() == state && n.raft.CurrentTerm() == term
}

// state is Raft's, raft.Shutdown before that is there.
func (n *Node) state() raft.RaftState {
	select {
	case <-n.started:
		return n.raft.State()
	default:
		return raft.Shutdown
	}
}

// askLeader finds a read index elsewhere. It gives up when another node leads.
func (n *Node) askLeader(ctx context.Context) (agreed, error) {
	leader, moved := n.route.get()
	if leader.NodeID == "" || leader.NodeID == n.Identity().NodeID {
		return agreed{}, errNoneLeads
	}
	conn, err := n.connectTo(leader)
	if err != nil {
		return agreed{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	go func() {
		select {
		case <-moved:
			cancel()
		case <-ctx.Done():
		}
	}()
	reply, err := graphgrpc.NewPeerServiceClient(conn).ReadIndex(ctx, &peerpb.ReadIndexRequest{
		NodeId: n.Identity().NodeID, Term: n.raft.CurrentTerm(),
	})
	if err != nil {
		return agreed{}, fmt.Errorf("read index of the leader, %s: %w", leader.NodeID, err)
	}
	if reply.Index == 0 {
		return agreed{}, fmt.Errorf("read index of the leader, %s: %s", leader.NodeID, reply.Reason)
	}
	found := agreed{reply.Term, reply.Index}
	n.peers.transport.agreement.learn(found)
	return found, nil
}

// ReadIndex finds a read index for another node.
func (s *peerServer) ReadIndex(ctx context.Context, question *peerpb.ReadIndexRequest) (*peerpb.ReadIndexReply, error) {
	found, ok := s.node.agree(question)
	if !ok {
		var err error
		if found, err = s.node.confirms.join(ctx); err != nil {
			return &peerpb.ReadIndexReply{Reason: err.Error()}, nil
		}
	}
	s.node.peers.readIndexes.Add(1)
	return &peerpb.ReadIndexReply{Index: found.index, Term: found.term}, nil
}

package cluster

import (
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// A leaderStream carries batches to one leader and verdicts back.
type forwardStream struct {
	forwarder *forwarder
	leader    Leader
	client    grpc.BidiStreamingClient[peerpb.ProposeRequest, peerpb.ProposeReply]
	cancel    func()
	// fullSince is since when the leader refuses for want of room, zero while it does not. It is the reader's.
	fullSince time.Time

	// mu guards what follows, and is held while something is sent, so that batches are in the order of their numbers.
	mu      sync.Mutex
	last    uint64
	batches map[uint64]*forwardedBatch
	ended   bool
}

// A sentBatch waits for its verdicts.
type forwardedBatch struct {
	proposals []*proposal
	// wasMaybeProposed is what was known of each before it was sent: whether an earlier try may have worked.
	wasMaybeProposed []bool
}

const (
	// leaderFullGrace is how long a leader that has no room is asked again: it hands over to a voter that has some, if there is one.
	leaderFullGrace = 2 * time.Second
	// leaderRefusalRetryAfter is when callers may ask again after a refusal of the leader: the next one may lead by then, whatever this one lacks.
	leaderRefusalRetryAfter = time.Second
)

var errStreamEnded = errors.New("stream to the leader has ended")

func (s *forwardStream) isOpen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.ended
}

// send sends a batch. One that finds the stream ended is put back; else the reader does that when the stream ends.
func (s *forwardStream) send(request *peerpb.ProposeRequest, batch *forwardedBatch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		<-s.forwarder.window
		for i, p := range batch.proposals {
			p.maybeProposed.Store(batch.wasMaybeProposed[i])
		}
		s.forwarder.requeue(batch.proposals)
		return errStreamEnded
	}
	s.last++
	request.Batch = s.last
	s.batches[s.last] = batch
	if err := s.client.Send(request); err != nil {
		s.cancel() // the reader sees to the rest
		return err
	}
	return nil
}

// receiveAcks takes in verdicts until the stream ends, and puts back what has none.
func (s *forwardStream) receiveAcks() {
	defer s.cancel()
	for {
		reply, err := s.client.Recv()
		if err != nil {
			break
		}
		batch := s.takeBatch(reply)
		if batch == nil {
			break
		}
		<-s.forwarder.window
		s.handleAcks(batch, reply.Verdicts)
		s.forwarder.reportCommit(reply)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	for _, batch := range s.batches {
		<-s.forwarder.window
		s.forwarder.requeue(batch.proposals)
	}
	clear(s.batches)
}

// reportCommit takes from a reply what is committed. One without a term is of a release that does not say.
func (f *forwarder) reportCommit(reply *peerpb.ProposeReply) {
	var last uint64
	for _, v := range reply.Verdicts {
		last = max(last, v.Index)
	}
	if reply.Term > 0 {
		f.onCommit(transport.CommitPoint{Term: reply.Term, Index: last})
	}
}

// takeBatch is the batch that a reply is about, nil when it is about none: then it is no reply of ours.
func (s *forwardStream) takeBatch(reply *peerpb.ProposeReply) *forwardedBatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	batch := s.batches[reply.Batch]
	if batch == nil || len(reply.Verdicts) != len(batch.proposals) {
		return nil
	}
	delete(s.batches, reply.Batch)
	return batch
}

// handleAcks does what the verdicts on a batch ask for.
func (s *forwardStream) handleAcks(batch *forwardedBatch, verdicts []*peerpb.Verdict) {
	f := s.forwarder
	var retry []*proposal
	for i, p := range batch.proposals {
		if s.handleAck(p, batch.wasMaybeProposed[i], verdicts[i]) {
			retry = append(retry, p)
		}
	}
	if len(retry) == 0 {
		f.failures.Store(0)
		return
	}
	f.requeue(retry)
}

// handleAck takes in the verdict on one command. A refusal ends it, unless an earlier try may have worked: only another can tell; or the
// leader is about to give way.
func (s *forwardStream) handleAck(p *proposal, wasMaybeProposed bool, v *peerpb.Verdict) bool {
	f := s.forwarder
	switch v.Kind {
	case peerpb.Verdict_ACCEPTED:
		s.fullSince = time.Time{}
		return f.inflight.accept(p, v.Index)
	case peerpb.Verdict_NOT_LEADER, peerpb.Verdict_STOPPING:
		p.maybeProposed.Store(wasMaybeProposed)
		return true
	case peerpb.Verdict_OVERLOADED, peerpb.Verdict_NO_ROOM, peerpb.Verdict_TOO_LATE, peerpb.Verdict_INVALID:
		p.maybeProposed.Store(wasMaybeProposed)
		if wasMaybeProposed && v.Kind != peerpb.Verdict_INVALID || v.Kind == peerpb.Verdict_NO_ROOM && s.withinFullGrace() {
			return true
		}
		f.inflight.remove(p)
		cause := errors.New("the leader, " + s.leader.NodeID + ", says: " + v.Reason)
		p.complete(proposalResult{err: &Error{Kind: kindOf(v.Kind), NotProposed: true, RetryAfter: leaderRefusalRetryAfter, Err: cause}})
		return false
	default: // it may be in the log
		return true
	}
}

// withinFullGrace reports that the leader, which has no room, has not had the time yet to hand over.
func (s *forwardStream) withinFullGrace() bool {
	if s.fullSince.IsZero() {
		s.fullSince = time.Now()
	}
	return time.Since(s.fullSince) < leaderFullGrace
}

// kindOf is what a refusal of the leader is here.
func kindOf(v peerpb.Verdict_Kind) Kind {
	switch v {
	case peerpb.Verdict_OVERLOADED:
		return Overloaded
	case peerpb.Verdict_NO_ROOM:
		return NoRoom
	case peerpb.Verdict_TOO_LATE:
		return Interrupted
	default:
		return Failed
	}
}

// verdictFor is the verdict on a command of another node.
func verdictFor(o proposalResult) *peerpb.Verdict {
	if o.err == nil {
		return &peerpb.Verdict{Kind: peerpb.Verdict_ACCEPTED, Index: o.index}
	}
	v := &peerpb.Verdict{Kind: peerpb.Verdict_MAYBE, Reason: o.err.Error()}
	var bad *invalidCommandError
	if errors.As(o.err, &bad) {
		v.Kind = peerpb.Verdict_INVALID
		return v
	}
	var e *Error
	if !errors.As(o.err, &e) || !e.NotProposed {
		return v
	}
	switch e.Kind {
	case NoLeader:
		v.Kind = peerpb.Verdict_NOT_LEADER
	case Overloaded:
		v.Kind = peerpb.Verdict_OVERLOADED
	case NoRoom:
		v.Kind = peerpb.Verdict_NO_ROOM
	case Stopping, Failed:
		v.Kind = peerpb.Verdict_STOPPING
	case Interrupted:
		v.Kind = peerpb.Verdict_TOO_LATE
	}
	return v
}

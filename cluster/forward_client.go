package cluster

import (
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// A forwardStream is a follower's stream to one leader. The follower sends batches of commands, and the leader returns
// one acknowledgement (a peerpb.Verdict) per command.
type forwardStream struct {
	forwarder *forwarder
	leader    Leader
	client    grpc.BidiStreamingClient[peerpb.ProposeRequest, peerpb.ProposeReply]
	cancel    func()
	// fullSince is when the leader began to refuse commands for lack of disk space, or zero. Only receiveAcks uses it.
	fullSince time.Time

	// mu guards the fields below. It is held while sending, so that batches go out in the order of their numbers.
	mu      sync.Mutex
	last    uint64
	batches map[uint64]*forwardedBatch
	ended   bool
}

// A forwardedBatch is a batch that awaits its acknowledgements.
type forwardedBatch struct {
	proposals []*proposal
	// wasMaybeProposed holds each proposal's maybeProposed from before this attempt.
	wasMaybeProposed []bool
}

const (
	// leaderFullGrace is how long commands are retried on a leader whose disk is full. In that time it transfers
	// leadership to a voter with space, if there is one.
	leaderFullGrace = 2 * time.Second
	// leaderRefusalRetryAfter is the RetryAfter of a refusal by the leader. By then another node may be the leader.
	leaderRefusalRetryAfter = time.Second
)

var errStreamEnded = errors.New("stream to the leader has ended")

func (s *forwardStream) isOpen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.ended
}

// send sends a batch. If the stream has already ended, it requeues the batch; otherwise receiveAcks does so when the
// stream ends.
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
		s.cancel() // receiveAcks requeues the batch
		return err
	}
	return nil
}

// receiveAcks handles replies until the stream ends, then requeues the unacknowledged batches.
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

// reportCommit passes on the commit point that a reply reveals. Older releases send no term; their replies are skipped.
func (f *forwarder) reportCommit(reply *peerpb.ProposeReply) {
	var last uint64
	for _, v := range reply.Verdicts {
		last = max(last, v.Index)
	}
	if reply.Term > 0 {
		f.onCommit(transport.CommitPoint{Term: reply.Term, Index: last})
	}
}

// takeBatch removes and returns the batch that a reply acknowledges, or nil if the reply matches none.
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

// handleAcks handles the acknowledgements of one batch and requeues the commands that need another attempt.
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

// handleAck handles the acknowledgement of one command and reports whether to retry it. A refusal is final, unless an
// earlier attempt may have succeeded (only a retry can find out), or the leader is about to transfer leadership.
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
		if wasMaybeProposed && v.Kind != peerpb.Verdict_INVALID {
			return true
		}
		if v.Kind == peerpb.Verdict_NO_ROOM && s.withinFullGrace() {
			return true
		}
		f.inflight.remove(p)
		cause := errors.New("refused by leader " + s.leader.NodeID + ": " + v.Reason)
		p.complete(proposalResult{err: &Error{Kind: kindOf(v.Kind), NotProposed: true,
			RetryAfter: leaderRefusalRetryAfter, Err: cause}})
		return false
	default: // indeterminate: it may be in the log
		return true
	}
}

// withinFullGrace reports whether a leader with a full disk has not yet had time to transfer leadership.
func (s *forwardStream) withinFullGrace() bool {
	if s.fullSince.IsZero() {
		s.fullSince = time.Now()
	}
	return time.Since(s.fullSince) < leaderFullGrace
}

// kindOf maps a refusal by the leader to an error kind.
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

// verdictFor maps the result of a forwarded command to its acknowledgement.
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

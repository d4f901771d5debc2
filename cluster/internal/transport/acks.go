package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// An Ack is what the leader knows about one peer from its responses in one term.
type Ack struct {
	// sequence is the sequence number of the latest request that the peer acknowledged in term. SentAt is when that
	// request was sent.
	sequence uint64
	SentAt   time.Time
	term     uint64
	// Match is the last index that the peer is known to have stored.
	Match uint64
}

// Sequence returns the sequence number of the latest AppendEntries request. Take it when a read starts and pass it to
// QuorumAcked.
func (t *Transport) Sequence() uint64 { return t.sequence.Load() }

// Acked is signalled whenever a peer acknowledges a request. It supports one receiver.
func (t *Transport) Acked() <-chan struct{} { return t.acked }

func (t *Transport) recordAck(id raft.ServerID, sent uint64, at time.Time, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) {
	t.mu.Lock()
	a := t.acks[id]
	if request.Term > a.term {
		a = Ack{term: request.Term}
	}
	if request.Term == a.term && sent > a.sequence {
		a.sequence, a.SentAt = sent, at
	}
	if last := request.PrevLogEntry + uint64(len(request.Entries)); request.Term == a.term && response.Success && last > 0 {
		a.Match = max(a.Match, last)
	}
	t.acks[id] = a
	t.mu.Unlock()
	select {
	case t.acked <- struct{}{}:
	default:
	}
}

// LastAck returns a peer's latest acknowledgement and reports whether it is from the given term.
func (t *Transport) LastAck(id raft.ServerID, term uint64) (Ack, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.acks[id]
	return a, a.term == term
}

// QuorumAcked reports whether a majority of the voters has acknowledged, in term, a request with a sequence number
// above since. The node self counts if it is a voter.
//
// raft.VerifyLeader cannot replace this check: it also counts the response to a request that was sent before the read
// started.
func (t *Transport) QuorumAcked(since uint64, term uint64, members raft.Configuration, self raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Majority(members, func(id raft.ServerID) bool {
		a := t.acks[id]
		return id == self || (a.term == term && a.sequence > since)
	})
}

// Majority reports whether the predicate holds for more than half of the voters.
func Majority(members raft.Configuration, is func(raft.ServerID) bool) bool {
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

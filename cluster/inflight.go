package cluster

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// inflightState is the part of a proposal that tracks its attempts.
type inflightState struct {
	// firstSent is the time of the first attempt, local or forwarded. Only the goroutine that currently owns the
	// proposal uses it.
	firstSent time.Time
	// hash is the hash of the command while it is registered. inflightCommands.mu guards hash, registered and accepted.
	hash       uint64
	registered bool
	// accepted is the index at which a leader acknowledged the command, or 0.
	accepted uint64
}

// begin records the time of the first attempt.
func (s *inflightState) begin(now time.Time) {
	if s.firstSent.IsZero() {
		s.firstSent = now
	}
}

// tooOld reports whether the idempotency record may have expired, so that a retry could take effect a second time.
func (s *inflightState) tooOld(now time.Time) bool {
	return !s.firstSent.IsZero() && elapsed(s.firstSent, now) > retryWindow
}

// inflightCommands holds the commands that this node expects to find in the log. The node applies every entry itself,
// so results need not cross the network. A command is identified by all its bytes, because two different commands may
// share a request id.
type inflightCommands struct {
	seed maphash.Seed
	// count lets completeApplied skip decoding when no command is in flight.
	count atomic.Int64
	// lastSeen is the last index that was applied or skipped.
	lastSeen atomic.Uint64

	// mu guards waiting, which is keyed by the hash of the command.
	mu      sync.Mutex
	waiting map[uint64][]*proposal
}

func newInflightCommands() *inflightCommands {
	return &inflightCommands{seed: maphash.MakeSeed(), waiting: map[uint64][]*proposal{}}
}

// add registers a command.
func (s *inflightCommands) add(p *proposal) {
	hash := maphash.Bytes(s.seed, p.command)
	s.mu.Lock()
	defer s.mu.Unlock()
	p.inflight.accepted = 0
	if p.inflight.registered {
		return
	}
	p.inflight.hash, p.inflight.registered = hash, true
	s.waiting[hash] = append(s.waiting[hash], p)
	s.count.Add(1)
}

// remove unregisters a command.
func (s *inflightCommands) remove(p *proposal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeLocked(p)
}

func (s *inflightCommands) removeLocked(p *proposal) {
	if !p.inflight.registered {
		return
	}
	p.inflight.registered = false
	s.count.Add(-1)
	left := s.waiting[p.inflight.hash][:0]
	for _, q := range s.waiting[p.inflight.hash] {
		if q != p {
			left = append(left, q)
		}
	}
	if len(left) == 0 {
		delete(s.waiting, p.inflight.hash)
		return
	}
	clear(s.waiting[p.inflight.hash][len(left):])
	s.waiting[p.inflight.hash] = left
}

// completeApplied completes the in-flight commands that occur in entries which were just applied.
func (s *inflightCommands) completeApplied(entries []fsm.LogEntry, results [][]fsm.Result) error {
	if len(entries) == 0 {
		return nil
	}
	defer s.lastSeen.Store(entries[len(entries)-1].Index)
	if s.count.Load() == 0 {
		return nil
	}
	for i, e := range entries {
		if len(results[i]) == 0 {
			continue
		}
		commands, err := fsm.DecodeEntry(e.Data)
		if err != nil {
			return err
		}
		for j, c := range commands {
			if p := s.take(c.Command); p != nil {
				p.complete(proposalResult{result: results[i][j], index: e.Index})
			}
		}
	}
	return nil
}

// take unregisters and returns the oldest proposal with these bytes, or nil.
func (s *inflightCommands) take(command []byte) *proposal {
	hash := maphash.Bytes(s.seed, command)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.waiting[hash] {
		if bytes.Equal(p.command, command) {
			s.removeLocked(p)
			return p
		}
	}
	return nil
}

// accept records the index at which the leader committed a command. It reports whether this node is past that index
// without a result: the entry then arrived in a snapshot, and only a retry can obtain the result.
func (s *inflightCommands) accept(p *proposal, index uint64) (missed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.inflight.accepted = index
	return p.inflight.registered && s.lastSeen.Load() >= index
}

// skipTo advances past an installed snapshot and returns the commands that the snapshot covered.
func (s *inflightCommands) skipTo(index uint64) []*proposal {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastSeen.Store(index)
	var missed []*proposal
	for _, all := range s.waiting {
		for _, p := range all {
			if p.inflight.accepted != 0 && p.inflight.accepted <= index {
				missed = append(missed, p)
			}
		}
	}
	return missed
}

// all returns the registered proposals.
func (s *inflightCommands) all() []*proposal {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []*proposal
	for _, some := range s.waiting {
		all = append(all, some...)
	}
	return all
}

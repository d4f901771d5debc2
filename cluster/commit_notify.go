package cluster

import (
	"sync"

	"github.com/hashicorp/raft"
)

// A follower of Raft hears that an entry is committed with the leader's next request, and looks at that only after it has stored what comes with it: two
// syncs later under load, Timing.Commit later when nothing follows. Whoever reads there, or has written through it, waits. So the transport tells
// Raft earlier: before it hands over a request with entries, and when an answer of the leader has shown that more is committed. It
// does that in Raft's own words, by the leader's newest request without the entries.
//
// Why that is right. Such a request says: this is my term, my log has this entry, entries up to here are committed. The first two are copied from a
// request of the leader, whose log only grows while it leads, so it might have sent the same at any time after. The third is the leader's own
// word, or an [agreed] from the same term or one before: what is committed is in the log of every later leader. It never goes
// past the entry that the request names, and Raft takes it only when this node's log has that entry in the same term, hence all before it, too. A message of
// Raft may come late, twice, or not at all. Nothing answers the leader for it, so the leader counts on nothing.
//
// Each of them tells something new that the leader has sent entries for, so they do not keep a leader alive whose requests no longer arrive.

// An agreed says that the entries up to index are committed, and were when somebody was in term.
type agreed struct{ term, index uint64 }

// agreement is the newest that this node was told beside Raft.
type agreement struct {
	// moved has a token when there is more.
	moved chan struct{}

	// mu guards newest.
	mu     sync.Mutex
	newest agreed
}

func (a *agreement) learn(one agreed) {
	a.mu.Lock()
	more := one.index > a.newest.index
	if more {
		a.newest = one
	}
	a.mu.Unlock()
	if !more {
		return
	}
	select {
	case a.moved <- struct{}{}:
	default:
	}
}

func (a *agreement) get() agreed {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.newest
}

// A hastener knows what Raft has been told. It is of one goroutine.
type hastener struct {
	// heard is the newest request of the newest leader, as if it had come without entries and after them.
	heard raft.AppendEntriesRequest
	// told is how far Raft knows of commits.
	told uint64
}

// before is what Raft should hear before a request that it will be busy with, nil for nothing.
func (h *hastener) before(a *raft.AppendEntriesRequest, known agreed) *raft.AppendEntriesRequest {
	if a.Term < h.heard.Term || isHeartbeat(a) {
		return nil
	}
	h.heard = *a
	h.heard.Entries = nil
	if len(a.Entries) == 0 {
		h.told = max(h.told, min(a.LeaderCommitIndex, a.PrevLogEntry))
		return nil
	}
	early := h.more(known)
	last := a.Entries[len(a.Entries)-1]
	h.heard.PrevLogEntry, h.heard.PrevLogTerm = last.Index, last.Term
	h.told = max(h.told, min(a.LeaderCommitIndex, last.Index))
	return early
}

// more tells Raft of commits that it has not heard of, nil when there are none.
func (h *hastener) more(known agreed) *raft.AppendEntriesRequest {
	index := h.heard.LeaderCommitIndex
	if known.term <= h.heard.Term {
		index = max(index, known.index)
	}
	if index = min(index, h.heard.PrevLogEntry); index <= h.told {
		return nil
	}
	h.told = index
	request := h.heard
	request.LeaderCommitIndex = index
	return &request
}

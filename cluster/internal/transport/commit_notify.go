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
type CommitPoint struct{ Term, Index uint64 }

// commitTracker is the newest that this node was told beside Raft.
type commitTracker struct {
	// advanced has a token when there is more.
	advanced chan struct{}

	// mu guards newest.
	mu     sync.Mutex
	newest CommitPoint
}

func (a *commitTracker) advance(point CommitPoint) {
	a.mu.Lock()
	advanced := point.Index > a.newest.Index
	if advanced {
		a.newest = point
	}
	a.mu.Unlock()
	if !advanced {
		return
	}
	select {
	case a.advanced <- struct{}{}:
	default:
	}
}

func (a *commitTracker) get() CommitPoint {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.newest
}

// A hastener knows what Raft has been told. It is of one goroutine.
type commitNotifier struct {
	// latest is the newest request of the newest leader, as if it had come without entries and after them.
	latest raft.AppendEntriesRequest
	// notified is how far Raft knows of commits.
	notified uint64
}

// beforeRequest is what Raft should hear before a request that it will be busy with, nil for nothing.
func (h *commitNotifier) beforeRequest(a *raft.AppendEntriesRequest, known CommitPoint) *raft.AppendEntriesRequest {
	if a.Term < h.latest.Term || isHeartbeat(a) {
		return nil
	}
	h.latest = *a
	h.latest.Entries = nil
	if len(a.Entries) == 0 {
		h.notified = max(h.notified, min(a.LeaderCommitIndex, a.PrevLogEntry))
		return nil
	}
	early := h.pending(known)
	last := a.Entries[len(a.Entries)-1]
	h.latest.PrevLogEntry, h.latest.PrevLogTerm = last.Index, last.Term
	h.notified = max(h.notified, min(a.LeaderCommitIndex, last.Index))
	return early
}

// pending tells Raft of commits that it has not heard of, nil when there are none.
func (h *commitNotifier) pending(known CommitPoint) *raft.AppendEntriesRequest {
	index := h.latest.LeaderCommitIndex
	if known.Term <= h.latest.Term {
		index = max(index, known.Index)
	}
	if index = min(index, h.latest.PrevLogEntry); index <= h.notified {
		return nil
	}
	h.notified = index
	request := h.latest
	request.LeaderCommitIndex = index
	return &request
}

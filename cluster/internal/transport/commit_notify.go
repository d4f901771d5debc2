package transport

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Early commit notification.
//
// A follower learns that an entry is committed from the leader's next AppendEntries, and Raft reads that commit index
// only after it has stored the request's entries: two syncs later under load, or Timing.Commit later on an idle
// cluster. Reads on the follower, and writes forwarded through it, would wait that long. So the transport notifies Raft
// earlier: before it delivers a request with entries, and when a response from the leader shows a higher commit index.
// The notification is an ordinary AppendEntries: the leader's latest request without its entries.
//
// This is safe. Such a request asserts three things: the leader's term, that the leader's log holds a certain entry,
// and that entries up to some index are committed. The first two are copied from a request of the leader, whose log
// only grows during its term, so the leader could have sent the same at any later time. The third comes from that
// request or from a [CommitPoint] of the same or an earlier term, and a committed entry is in the log of every later
// leader. The commit index never exceeds the entry that the request names, and Raft accepts the request only if the
// local log has that entry with the same term, and therefore all earlier ones. Raft tolerates delayed, duplicated and
// lost messages. No response goes to the leader, so the leader relies on nothing.
//
// Each notification advances the commit index within entries that the leader has already sent, so notifications cannot
// keep a follower from timing out once the leader's requests stop.

// A CommitPoint states that the entries up to Index were committed in Term or earlier.
type CommitPoint struct{ Term, Index uint64 }

// NotifyCommit reports a commit point that this node learned outside of Raft. The transport passes it on to Raft as
// soon as that is safe.
func (t *Transport) NotifyCommit(point CommitPoint) { t.commits.advance(point) }

// KnownCommit returns the highest commit point that NotifyCommit was given.
func (t *Transport) KnownCommit() CommitPoint { return t.commits.get() }

// commitTracker holds the highest commit point that this node learned outside of Raft.
type commitTracker struct {
	// advanced is signalled when newest has advanced.
	advanced chan struct{}

	// mu guards newest.
	mu     sync.Mutex
	newest CommitPoint
}

func (c *commitTracker) advance(point CommitPoint) {
	c.mu.Lock()
	advanced := point.Index > c.newest.Index
	if advanced {
		c.newest = point
	}
	c.mu.Unlock()
	if !advanced {
		return
	}
	select {
	case c.advanced <- struct{}{}:
	default:
	}
}

func (c *commitTracker) get() CommitPoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.newest
}

// A commitNotifier builds the early notifications. Only the dispatch goroutine uses it.
type commitNotifier struct {
	// latest is the most recent request of the most recent leader, with its entries removed and PrevLogEntry moved to
	// the last of them.
	latest raft.AppendEntriesRequest
	// notified is the highest commit index that Raft has been given.
	notified uint64
}

// beforeRequest records a request from the leader. It returns the notification to deliver before Raft gets busy storing
// that request's entries, or nil.
func (n *commitNotifier) beforeRequest(a *raft.AppendEntriesRequest, known CommitPoint) *raft.AppendEntriesRequest {
	if a.Term < n.latest.Term || isHeartbeat(a) {
		return nil
	}
	n.latest = *a
	n.latest.Entries = nil
	if len(a.Entries) == 0 {
		n.notified = max(n.notified, min(a.LeaderCommitIndex, a.PrevLogEntry))
		return nil
	}
	early := n.pending(known)
	last := a.Entries[len(a.Entries)-1]
	n.latest.PrevLogEntry, n.latest.PrevLogTerm = last.Index, last.Term
	n.notified = max(n.notified, min(a.LeaderCommitIndex, last.Index))
	return early
}

// pending returns a notification if more is committed than Raft has been given, else nil.
func (n *commitNotifier) pending(known CommitPoint) *raft.AppendEntriesRequest {
	index := n.latest.LeaderCommitIndex
	if known.Term <= n.latest.Term {
		index = max(index, known.Index)
	}
	index = min(index, n.latest.PrevLogEntry)
	if index <= n.notified {
		return nil
	}
	n.notified = index
	request := n.latest
	request.LeaderCommitIndex = index
	return &request
}

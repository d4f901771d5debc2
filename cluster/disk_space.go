package cluster

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
)

// When its disk is full, a node refuses commands before they reach the log and keeps serving reads (docs/internals/decisions.md,
// D11). An append that runs out of space fails atomically, and Raft then steps down. The sole member of a cluster
// retries the first entries of a term until they are stored. They are small, so it almost always becomes leader even on
// a full disk.

// openSpaceGuard creates the guard that watches free space in the data directory.
func (n *Node) openSpaceGuard() error {
	g, err := reserve.New(reserve.Options{
		Folder: n.config.Folder, Bytes: n.config.DiskReserve, Changed: n.onSpaceChanged, Measure: n.config.measureSpace,
		Warn: func(err error) { n.logger.Warn("disk space check failed", "error", err) },
	})
	if err != nil {
		return err
	}
	n.health.space = g
	return nil
}

// onSpaceChanged reports that the disk has become full or has space again. When it is full, queued commands are
// rejected unless they can be forwarded.
func (n *Node) onSpaceChanged(s reserve.State) {
	args := []any{"folder", s.Folder, "free_bytes", s.Free, "reserve_bytes", s.Reserve, "resume_bytes", s.Resume}
	if s.Refusing {
		n.logger.Error("disk is full: this node refuses writes that it cannot forward, and still serves reads", args...)
		if !n.health.canForward() {
			n.writes.rejectQueued(&reserve.FullError{State: s})
		}
	} else {
		n.logger.Info("disk has free space again: this node accepts writes", args...)
	}
	n.config.Events.disk(s)
	select {
	case n.leadership.spaceChanged <- struct{}{}:
	default:
	}
}

func (w *writePath) rejectQueued(cause error) {
	for {
		waiting := w.queue.takeBatch()
		if len(waiting) == 0 {
			return
		}
		for _, p := range waiting {
			w.inflight.remove(p) // it may have been forwarded before
			p.reject(NoRoom, cause)
		}
	}
}

// minForwardingBytes is the free space that a follower needs to forward writes. It takes their results from its own log,
// so it must be able to store the entries.
const minForwardingBytes = 64 << 20

// writeRefusal returns a NoRoom error if the disk keeps this node from accepting writes.
func (h *health) writeRefusal() error {
	if err := h.space.Refusal(); err != nil && !h.canForward() {
		return definite(NoRoom, err)
	}
	return nil
}

// canForward reports whether a node below its disk reserve may pass writes to another leader. A refusal would save no
// space, because a follower stores the writes of all nodes.
func (h *health) canForward() bool {
	leader, _ := h.knownLeader.get()
	leaderIsRemote := leader.NodeID != "" && leader.NodeID != h.nodeID()
	if !leaderIsRemote || h.leaderIsFull() {
		return false
	}
	return !h.space.IsMet() && h.space.State().Free >= minForwardingBytes
}

// leaderIsFull reports whether the leader is another node, and its disk was full at the latest poll.
func (h *health) leaderIsFull() bool {
	leader, _ := h.knownLeader.get()
	return h.peers != nil && h.peers.isFull(raft.ServerID(leader.NodeID))
}

// Limit returns the restriction on a node that is ready, or nil. While the disk is below its reserve, the error wraps a
// [*reserve.FullError].
func (n *Node) Limit() error {
	if err := n.health.space.Refusal(); err != nil {
		return definite(NoRoom, err)
	}
	return nil
}

// isSoleMemberTakeover reports whether an entry is one of the first of the term of a cluster's sole member. Raft's main
// goroutine calls it, possibly before raft.NewRaft has returned.
func (n *Node) isSoleMemberTakeover(log *raft.Log) bool {
	term, _ := n.leaderReady.state()
	if log.Type != raft.LogNoop && (log.Type != raft.LogCommand || term != 0) {
		return false
	}
	select {
	case <-n.raftStarted:
		return n.isSoleMember()
	case <-n.life.done:
		return false
	}
}

// canReadWithoutLeader reports whether a node that stepped down because its disk is full may still serve reads. It may
// if it is the sole member and has been leader before: it then applied everything committed earlier, and no other node
// can have committed anything since.
func (r *readPath) canReadWithoutLeader() bool {
	return r.health.space.IsMet() && r.ledSince.Load() != nil && r.isSoleMember()
}

// spaceCheckedLog rejects an entry before Raft sees it if the disk certainly has no space for it.
type spaceCheckedLog struct {
	applyLog
	space *reserve.Guard
}

func (l spaceCheckedLog) Apply(data []byte, timeout time.Duration) raft.ApplyFuture {
	if err := l.space.Admit(); err != nil {
		return rejectedFuture{err}
	}
	return l.applyLog.Apply(data, timeout)
}

// rejectedFuture is the future of an entry that Raft never saw.
type rejectedFuture struct{ err error }

func (t rejectedFuture) Error() error { return t.err }
func (rejectedFuture) Response() any  { return nil }
func (rejectedFuture) Index() uint64  { return 0 }

var errClosedFull = errors.New("closed while the disk was full")

// diskFullLogStore reports appends that ran out of space to the guard. It retries the appends of a takeover every
// second until they succeed; otherwise a sole member would win and lose elections continuously. It does not wait for
// the reserve to be free: the log file almost always has free pages, and a node that is not the leader cannot serve
// reads.
type diskFullLogStore struct {
	raft.LogStore
	space *reserve.Guard
	// mustRetry reports whether a failed append of this entry is retried.
	mustRetry func(*raft.Log) bool
	stop      <-chan struct{}
	// isLeader reports whether this node is the leader. fatal fails the node.
	isLeader func() bool
	fatal    func(error)
	// baseIndex returns the index of the latest installed snapshot. A log that ends at or before it is deleted
	// entirely, and Raft accounts for that.
	baseIndex func() uint64
	// tailTruncated is true after the end of the log was deleted and before the leader's entries have replaced it. Only
	// Raft's main goroutine uses it.
	tailTruncated bool
}

// DeleteRange deletes the entries from low to high, inclusive.
func (l *diskFullLogStore) DeleteRange(low, high uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if err := l.LogStore.DeleteRange(low, high); err != nil {
		return err
	}
	if low > first || high >= last && last > l.baseIndex() { // otherwise it is compaction of the head
		l.tailTruncated = true
	}
	return nil
}

// StoreLog stores one entry.
func (l *diskFullLogStore) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs stores the entries atomically. A failure is fatal where Raft would carry on as if it had not happened:
// after a truncated tail, and for a leader's configuration change.
func (l *diskFullLogStore) StoreLogs(logs []*raft.Log) error {
	err := l.storeWithRetry(logs)
	if err == nil {
		l.tailTruncated = false
		return nil
	}
	if l.tailTruncated || l.isLeader() && slices.ContainsFunc(logs,
		func(e *raft.Log) bool { return e.Type == raft.LogConfiguration }) {
		l.fatal(fmt.Errorf("%w: the log lacks entries that Raft assumes it has: free disk space and restart this node", err))
	}
	return err
}

// storeWithRetry stores the entries, and retries on a full disk if mustRetry says so.
func (l *diskFullLogStore) storeWithRetry(logs []*raft.Log) error {
	err := l.store(logs)
	if !errors.Is(err, raftlog.ErrFull) || len(logs) == 0 || !l.mustRetry(logs[0]) {
		return err
	}
	tick := time.NewTicker(reserve.Interval)
	defer tick.Stop()
	for errors.Is(err, raftlog.ErrFull) {
		select {
		case <-tick.C:
			err = l.store(logs)
		case <-l.stop:
			return errClosedFull
		}
	}
	return err
}

func (l *diskFullLogStore) store(logs []*raft.Log) error {
	err := l.LogStore.StoreLogs(logs)
	if errors.Is(err, raftlog.ErrFull) {
		l.space.Met()
	}
	return err
}

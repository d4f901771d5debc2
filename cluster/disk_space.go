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

// What a node does without room on its disk (DECISIONS.md D11): it refuses commands before the log, and goes on reading. An
// entry that the log has no room for fails whole, and Raft gives up its leadership then. The only voter of a cluster tries
// the first entries of a term until they are in the log: they are small, so that a node on a full disk leads nearly always.

// openSpaceGuard begins to watch the disk of the data folder.
func (n *Node) openSpaceGuard() error {
	g, err := reserve.New(reserve.Options{
		Folder: n.config.Folder, Bytes: n.config.DiskReserve, Changed: n.onSpaceChanged, Measure: n.config.measureSpace,
		Warn: func(err error) { n.logger.Warn("disk", "error", err) },
	})
	if err != nil {
		return err
	}
	n.health.space = g
	return nil
}

// onSpaceChanged tells, and refuses what waits to be proposed.
func (n *Node) onSpaceChanged(s reserve.State) {
	args := []any{"folder", s.Folder, "free_bytes", s.Free, "reserve_bytes", s.Reserve, "resume_bytes", s.Resume}
	if s.Refusing {
		n.logger.Error("disk is full: this node refuses writes and goes on reading", args...)
		n.writes.rejectQueued(&reserve.FullError{State: s})
	} else {
		n.logger.Info("disk has room again: this node takes writes", args...)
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
			w.inflight.remove(p) // it may have been sent to a leader before
			p.reject(NoRoom, cause)
		}
	}
}

// Limit says what this node does not do although it is ready: it wraps a [*reserve.FullError] while writes are refused. Nil
// is for no limit.
func (n *Node) Limit() error {
	if err := n.health.space.Refusal(); err != nil {
		return definite(NoRoom, err)
	}
	return nil
}

// isSoleMemberTakeover reports that the only voter has not done the first entries of its term yet. It is asked by Raft's main
// goroutine, which may be there before NewRaft has returned.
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

// readsAlone: a node that gave up its leadership because its log has no room may read without it, when it is the only voter
// and has led before: what was committed before its first term it has applied then, and since then only it commits.
func (r *readPath) canReadWithoutLeader() bool {
	return r.health.space.IsMet() && r.ledSince.Load() != nil && r.isSoleMember()
}

// spaceCheckedLog lets no entry into Raft that the log has surely no room for.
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

// diskFullLogStore tells the guard of appends that found no room. Those of a takeover it tries again every second until there is
// some: else a leader that is alone would win and lose elections all the time. It does not wait for the reserve: a full log
// has free pages nearly always, and a node that does not lead does not read.
type diskFullLogStore struct {
	raft.LogStore
	space *reserve.Guard
	// mustRetry says whether the append of an entry is tried again.
	mustRetry func(*raft.Log) bool
	stop      <-chan struct{}
	// isLeader says whether this node leads, fatal ends it.
	isLeader func() bool
	fatal    func(error)
	// baseIndex is the last entry of the rows that came with the newest snapshot: a log that ends before it is removed whole, and Raft knows.
	baseIndex func() uint64
	// cut: the end of the log was removed for entries of the leader, which are not there yet. It is of Raft's main goroutine.
	tailTruncated bool
}

// DeleteRange removes the entries from low to high, both included.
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
	if low > first || high >= last && last > l.baseIndex() { // others cut the beginning
		l.tailTruncated = true
	}
	return nil
}

// StoreLog stores one entry.
func (l *diskFullLogStore) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs stores the entries, or fails whole.
func (l *diskFullLogStore) StoreLogs(logs []*raft.Log) error {
	err := l.storeWithRetry(logs)
	if err == nil {
		l.tailTruncated = false
		return nil
	}
	if l.tailTruncated || l.isLeader() && slices.ContainsFunc(logs, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration }) {
		l.fatal(fmt.Errorf("%w: this node would go on with what its log does not have: make room, and start it again", err))
	}
	return err
}

// storeWithRetry stores the entries, and tries that again where it must work.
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

package cluster

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

var _ raft.BatchingFSM = (*raftFSM)(nil)

// raftFSM adapts fsm.Machine to Raft's FSM interface.
type raftFSM struct {
	machine *fsm.Machine
	events  Events
	// fatal fails the node.
	fatal func(error)
	// appended returns the total number of bytes appended to the log.
	appended func() uint64
	// beforeTruncate is called, from one goroutine, before Raft compacts the log. It is nil until Raft exists.
	beforeTruncate atomic.Pointer[func() error]
	// saveIndex durably stores an index under one of raftlog's keys.
	saveIndex func(key string, index uint64) error
	// snapshotAt is the value of appended at the last snapshot.
	snapshotAt atomic.Uint64

	// logs is the log store that Raft uses. It is set before Raft starts.
	logs raft.LogStore
	// inflight holds this node's commands that await their entries. onSkipped receives those that a snapshot covered.
	inflight  *inflightCommands
	onSkipped func([]*proposal)
	// onApplied receives the store's commit timestamp after each batch and each installed snapshot.
	onApplied func(instant int64)
	// onReplaced is called after a snapshot from another node has replaced the store.
	onReplaced func()
	// checkpoints receives the digests for consistency checks.
	checkpoints *checkpoints
	// positions is set before Raft starts, and may be nil.
	positions *positions
	// suspended returns an error while the store waits for a refill. onRepaired ends the suspension, and is called with
	// mu held.
	suspended  func() error
	onRepaired func()
	// copying is true while a refill stages a peer's copy. The log must keep the entries that the copy lacks.
	copying atomic.Bool

	// installed is the index of the latest snapshot installed since the start. Up to there, the log may hold entries
	// that were never committed.
	installed atomic.Uint64
	// baseIndex is the store's applied index at the start or at the latest installed snapshot. The log may begin after
	// it.
	baseIndex atomic.Uint64

	// mu serializes the calls that modify machine.
	mu sync.Mutex
	// failed is why entries are no longer applied. mu guards it.
	failed error
	// delivered is the last entry that was passed to apply. mu guards it.
	delivered uint64
}

// Apply applies one entry. Raft calls ApplyBatch instead.
func (r *raftFSM) Apply(log *raft.Log) any { return r.ApplyBatch([]*raft.Log{log})[0] }

// ApplyBatch applies committed entries in one store batch, split at consistency checkpoints. The response for each
// entry is its []fsm.Result, or an error if the store has failed. Nothing is applied after a failure, because an entry
// must never be skipped.
func (r *raftFSM) ApplyBatch(logs []*raft.Log) []any {
	if end := throughCheckpoint(logs); end < len(logs) {
		return append(r.applyBatch(logs[:end]), r.ApplyBatch(logs[end:])...)
	}
	return r.applyBatch(logs)
}

// applyBatch applies entries of which only the last may be a checkpoint, then completes the in-flight commands in them.
func (r *raftFSM) applyBatch(logs []*raft.Log) []any {
	entries := make([]fsm.LogEntry, len(logs))
	for i, log := range logs {
		entries[i] = entryOf(log)
	}
	start, before := time.Now(), r.machine.Applied()
	results, err := r.apply(entries)
	responses := make([]any, len(logs))
	commands := 0
	for i := range logs {
		if err != nil {
			responses[i] = err
			continue
		}
		responses[i] = results[i]
		commands += len(results[i])
	}
	if err == nil {
		r.recordCheckpoint(logs, before)
		r.onApplied(r.machine.Store().System().Instant)
		err = r.inflight.completeApplied(entries, results)
	}
	if err == nil {
		r.events.applied(len(entries), commands, time.Since(start))
	}
	return responses
}

// recordCheckpoint records the digest of the state if the batch ends in a checkpoint, unless the store was already past
// that entry after a start or a refill.
func (r *raftFSM) recordCheckpoint(logs []*raft.Log, before uint64) {
	last := logs[len(logs)-1]
	sys := r.machine.Store().System()
	if !isCheckpoint(last) || before >= last.Index || sys.Applied != last.Index {
		r.checkpoints.advance(last.Index, nil)
		return
	}
	r.checkpoints.advance(last.Index, &Mark{Index: last.Index, Revision: last.Index + sys.Base, Digest: fsm.Digest(sys)})
}

// apply calls the state machine. While the store is corrupt it leaves the entries in the log, for catchUp.
func (r *raftFSM) apply(entries []fsm.LogEntry) ([][]fsm.Result, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := entries[len(entries)-1]
	r.delivered = last.Index
	if err := r.stoppedLocked(); err != nil {
		return nil, err
	}
	r.positions.saveCommit(last)
	return r.applyLocked(entries)
}

// applyLocked turns a panic of the state machine into an error. That is fatal unless the store will be refilled.
func (r *raftFSM) applyLocked(entries []fsm.LogEntry) (results [][]fsm.Result, err error) {
	defer func() {
		p := recover()
		switch {
		case p == nil:
		case r.suspended() != nil: // the store reports corruption before the read returns
			err = fmt.Errorf("apply after entry %d: %v", r.machine.Applied(), p)
		default:
			err = r.failLocked(p)
		}
	}()
	return r.machine.Apply(entries), nil
}

// stoppedLocked returns why no entry may be applied now, or nil.
func (r *raftFSM) stoppedLocked() error { return cmp.Or(r.failed, errors.Unwrap(r.suspended())) }

// stop rejects all further entries. While it shuts down, Raft may drop entries and still deliver later ones.
func (r *raftFSM) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed == nil {
		r.failed = errClosed
	}
}

// exclusive runs do while no entry is being applied.
func (r *raftFSM) exclusive(do func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.stoppedLocked(); err != nil {
		return err
	}
	return do()
}

func (r *raftFSM) failLocked(cause any) error {
	err, ok := cause.(error)
	if !ok {
		err = fmt.Errorf("%v", cause)
	}
	r.failed = fmt.Errorf("state machine stopped at entry %d: %w", r.machine.Applied(), err)
	r.fatal(r.failed)
	return r.failed
}

// Snapshot only records the size of the log. The store is already on disk or being flushed, so nothing is copied.
func (r *raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	return &fsmSnapshot{raftFSM: r, appended: r.appended()}, nil
}

// Restore replaces the store with a completely received snapshot.
func (r *raftFSM) Restore(rc io.ReadCloser) error {
	in, err := unwrapReceived(rc)
	if err != nil {
		return err
	}
	defer in.snapshots.receiving.Store(false)
	start := time.Now()
	if err := r.install(in); err != nil {
		return fmt.Errorf("install snapshot at entry %d: %w", in.meta.Index, err)
	}
	r.onReplaced() // the other node's files may contain data that was purged here
	if err := r.failIfDiverged(in.meta); err != nil {
		r.baseIndex.Store(0) // Raft has not advanced, so the transport must not skip entries for it
		return err
	}
	r.snapshotAt.Store(r.appended())
	r.checkpoints.reset(in.meta.Index)
	r.onApplied(r.machine.Store().System().Instant)
	if missed := r.inflight.skipTo(in.meta.Index); len(missed) > 0 {
		r.onSkipped(missed)
	}
	r.events.installed(in.meta.Index, time.Since(start))
	return nil
}

// compactedThrough returns the last index that the store has and the log does not, if index is at or below it.
// Otherwise it returns 0.
func (r *raftFSM) compactedThrough(index uint64) uint64 {
	begun := r.baseIndex.Load()
	if begun == 0 || index > begun {
		return 0
	}
	first, err := r.logs.FirstIndex()
	if first == 0 { // an empty log continues after the store
		first = begun + 1
	}
	if err != nil || index >= first {
		return 0
	}
	return first - 1
}

// failIfDiverged fails the node if its log has an entry of another term at the snapshot's index. Everything after that
// entry was never committed, but Raft would keep it, find the mismatch and request the snapshot again, forever
// (hashicorp/raft#697). The store already holds the snapshot, so the log is deleted and the next start continues from
// there.
func (r *raftFSM) failIfDiverged(snapshot raft.SnapshotMeta) error {
	own, err := dropSupersededLog(r.logs, snapshot.Index, snapshot.Term)
	if err != nil || own == 0 {
		return err
	}
	err = fmt.Errorf("log has entry %d of term %d, but the cluster committed one of term %d: the uncommitted entries were deleted; restart this node: %w",
		snapshot.Index, own, snapshot.Term, errDiverged)
	r.fatal(err)
	return err
}

var errDiverged = errors.New("log had diverged")

// dropSupersededLog deletes the log if it does not contain the last entry of an installed snapshot. Such a log may hold
// uncommitted entries, which Node.Entries would return. If the log has an entry of another term at that index, the
// result is that term, else 0.
func dropSupersededLog(logs raft.LogStore, applied, term uint64) (own uint64, err error) {
	last, err := logs.LastIndex()
	if err != nil {
		return 0, err
	}
	if last < applied {
		return 0, dropAll(logs)
	}
	var there raft.Log
	err = logs.GetLog(applied, &there)
	if errors.Is(err, raft.ErrLogNotFound) || err == nil && there.Term == term {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return there.Term, dropAll(logs)
}

// dropSupersededLogAtStart runs dropSupersededLog at startup, in case the node crashed right after installing a
// snapshot.
func dropSupersededLogAtStart(f storage, logs raft.LogStore) error {
	installed, err := storedIndex(f.stable, raftlog.KeyInstalled)
	if sys := f.store.System(); err == nil && installed > 0 && sys.Applied >= installed {
		_, err = dropSupersededLog(logs, sys.Applied, sys.Term)
	}
	return err
}

func dropAll(logs raft.LogStore) error {
	first, err := logs.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := logs.LastIndex()
	if err != nil {
		return err
	}
	return logs.DeleteRange(first, last)
}

// install swaps the store for the staged snapshot. It keeps the configuration that Raft names, because a snapshot from
// another cluster contains a different one.
func (r *raftFSM) install(in *receivedSnapshot) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	staged, err := in.take()
	if err != nil {
		return err
	}
	if applied := max(r.machine.Applied(), r.delivered); in.meta.Index < applied {
		return errors.Join(fmt.Errorf("snapshot at entry %d is stale: entry %d is already applied", in.meta.Index,
			applied), staged.Close())
	}
	defer func() {
		if p := recover(); p != nil {
			err = r.failLocked(p)
		}
	}()
	if err := r.saveIndex(raftlog.KeyInstalled, in.meta.Index); err != nil {
		return errors.Join(err, staged.Close())
	}
	r.installed.Store(in.meta.Index)
	staged.SetConfig(in.meta.ConfigurationIndex, raft.EncodeConfiguration(in.meta.Configuration))
	if err := r.machine.Install(staged, in.meta.Index, in.meta.Term); err != nil {
		return err
	}
	r.baseIndex.Store(in.meta.Index)
	r.positions.saveSnapshot()
	r.onRepaired()
	return nil
}

// advanceTo moves the state machine to the index and configuration of a snapshot that Raft is taking. Raft's index may
// be higher, by entries without commands, and compacting the log there must not leave a gap.
func (r *raftFSM) advanceTo(s *snapshotSink) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.stoppedLocked(); err != nil {
		return err
	}
	if r.copying.Load() {
		return errors.New("the log is kept until the corrupt store has been refilled")
	}
	if s.meta.Index <= r.machine.Applied() {
		return nil
	}
	entry := fsm.LogEntry{Index: s.meta.Index, Term: s.meta.Term}
	if members := raft.EncodeConfiguration(s.meta.Configuration); !bytes.Equal(members, r.machine.Store().System().Config) {
		entry.Configuration = members
	}
	_, err = r.applyLocked([]fsm.LogEntry{entry})
	return err
}

// fsmSnapshot is a snapshot in progress.
type fsmSnapshot struct {
	raftFSM *raftFSM
	// appended is the log's byte count when the snapshot began.
	appended uint64
}

// Persist makes the store durable up to the sink's index. It runs concurrently with ApplyBatch.
func (s *fsmSnapshot) Persist(raftSink raft.SnapshotSink) error {
	sink, ok := raftSink.(*snapshotSink)
	if !ok {
		return fmt.Errorf("unexpected snapshot sink %T", raftSink)
	}
	start := time.Now()
	r := s.raftFSM
	if err := r.advanceTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := r.machine.Store().Flush(); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	// Raft compacts the log once this returns, so verify that the flush covered the index.
	if durable, _ := r.machine.Store().DurableApplied(); durable < sink.meta.Index {
		return errors.Join(fmt.Errorf("store is durable up to entry %d, snapshot is at %d", durable, sink.meta.Index),
			sink.Cancel())
	}
	r.positions.saveSnapshot()
	if err := r.saveIndex(raftlog.KeyDurable, sink.meta.Index); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	// Every snapshot, including those that Raft starts, passes here just before Raft reads TrailingLogs.
	if trail := r.beforeTruncate.Load(); trail != nil {
		if err := (*trail)(); err != nil {
			return errors.Join(err, sink.Cancel())
		}
	}
	if newer := r.baseIndex.Load(); sink.meta.Index < newer { // Raft would move its snapshot index backwards
		return errors.Join(fmt.Errorf("a newer snapshot, at entry %d, was installed meanwhile", newer), sink.Cancel())
	}
	r.snapshotAt.Store(s.appended)
	r.events.snapshot(sink.meta.Index, time.Since(start))
	return sink.Close()
}

// Release has nothing to free.
func (*fsmSnapshot) Release() {}

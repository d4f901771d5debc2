package cluster

import (
	"bytes"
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

// A replica is the state machine as Raft drives it.
type raftFSM struct {
	machine *fsm.Machine
	events  Events
	// fatal hears of what the node does not survive.
	fatal func(error)
	// appended is the count of bytes that went to the log.
	appended func() uint64
	// beforeTruncate is called before Raft cuts the log, from one goroutine; nil until Raft is there.
	beforeTruncate atomic.Pointer[func() error]
	// saveIndex keeps an index under one of the keys of raftlog, for good.
	saveIndex func(key string, index uint64) error
	// snapshotAt is the count at the last snapshot.
	snapshotAt atomic.Uint64

	// logs is the log as Raft has it; set before Raft starts.
	logs raft.LogStore
	// inflight are the commands of this node that wait for their entries, skipped is called when a snapshot brought some.
	inflight  *inflightCommands
	onSkipped func([]*proposal)
	// onApplied is told the instant of the rows when commands were applied.
	onApplied func(instant int64)
	// onReplaced is called when the rows were replaced by those of another node.
	onReplaced func()
	// checkpoints are the digests of the state that others can compare theirs with.
	checkpoints *checkpoints

	// installed is where the newest snapshot ended that came in since the start: the log may have other entries up to there than were agreed on.
	installed atomic.Uint64
	// baseIndex is the last entry of the rows as they were when the node started, or when the newest snapshot came in: the log may begin after it.
	baseIndex atomic.Uint64

	// mu lets one goroutine at a time at the parts of machine that are for one.
	mu sync.Mutex
	// failed is why nothing is applied any more, guarded by mu.
	failed error
}

// Apply applies one entry. Raft does not call it, because there is ApplyBatch.
func (r *raftFSM) Apply(log *raft.Log) any { return r.ApplyBatch([]*raft.Log{log})[0] }

// ApplyBatch applies entries in one store batch, or in several where there are marks. The response to each is its []fsm.Result, or an error
// when the store has failed: after that nothing is applied any more, because an entry must never be skipped.
func (r *raftFSM) ApplyBatch(logs []*raft.Log) []any {
	if end := throughCheckpoint(logs); end < len(logs) {
		return append(r.applyBatch(logs[:end]), r.ApplyBatch(logs[end:])...)
	}
	return r.applyBatch(logs)
}

// applyBatch applies entries of which none but the last is a mark.
func (r *raftFSM) applyBatch(logs []*raft.Log) []any {
	entries := make([]fsm.LogEntry, len(logs))
	for i, log := range logs {
		entries[i] = fsm.LogEntry{Index: log.Index, Term: log.Term}
		switch log.Type {
		case raft.LogCommand:
			entries[i].Data = log.Data
		case raft.LogConfiguration:
			entries[i].Configuration = log.Data
		}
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

// recordCheckpoint notes the digest of the state after entries that end with a mark. The state may have been past it at the start of the node.
func (r *raftFSM) recordCheckpoint(logs []*raft.Log, before uint64) {
	last := logs[len(logs)-1]
	if !isCheckpoint(last) || before >= last.Index {
		r.checkpoints.advance(last.Index, nil)
		return
	}
	sys := r.machine.Store().System()
	r.checkpoints.advance(last.Index, &Mark{Index: last.Index, Revision: last.Index + sys.Base, Digest: fsm.Digest(sys)})
}

// apply turns the panic of a machine that cannot go on into the end of this replica.
func (r *raftFSM) apply(entries []fsm.LogEntry) (results [][]fsm.Result, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed != nil {
		return nil, r.failed
	}
	defer func() {
		if p := recover(); p != nil {
			err = r.failLocked(p)
		}
	}()
	return r.machine.Apply(entries), nil
}

// stop lets no more entries in. Raft that shuts down may drop some and hand over those that follow.
func (r *raftFSM) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed == nil {
		r.failed = errClosed
	}
}

// exclusive does something with the rows while nothing is applied.
func (r *raftFSM) exclusive(do func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed != nil {
		return r.failed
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

// Snapshot notes where the log stands. The rows are on disk or on their way there, so there is nothing to copy.
func (r *raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	return &fsmSnapshot{raftFSM: r, appended: r.appended()}, nil
}

// Restore replaces the rows by a snapshot that came in whole.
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
	r.onReplaced() // by files of another node, which may have what was purged here
	if err := r.failIfDiverged(in.meta); err != nil {
		r.baseIndex.Store(0) // Raft stays where it was, and must not be told that it has what is in the rows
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

// compactedThrough says up to where the log was cut off, 0 where it has the entry at an index, or would have it if there was one.
func (r *raftFSM) compactedThrough(index uint64) uint64 {
	begun := r.baseIndex.Load()
	if begun == 0 || index > begun {
		return 0
	}
	first, err := r.logs.FirstIndex()
	if first == 0 { // an empty log goes on after the rows
		first = begun + 1
	}
	if err != nil || index >= first {
		return 0
	}
	return first - 1
}

// failIfDiverged ends the node when its log has another entry in the place where the snapshot ended: then all that follows was never committed,
// but Raft would keep it, find that it does not fit, and have the snapshot sent again, for ever (hashicorp/raft#697). The rows are
// those of the snapshot now, so the log can go, and the next start goes on from there.
func (r *raftFSM) failIfDiverged(snapshot raft.SnapshotMeta) error {
	own, err := dropSupersededLog(r.logs, snapshot.Index, snapshot.Term)
	if err != nil || own == 0 {
		return err
	}
	err = fmt.Errorf("log has entry %d of term %d, the cluster agreed on one of term %d: what followed was never agreed on and is removed; start this node again: %w",
		snapshot.Index, own, snapshot.Term, errDiverged)
	r.fatal(err)
	return err
}

var errDiverged = errors.New("log had diverged")

// dropSupersededLog removes a log that does not lead to the last entry of the rows, which came with a snapshot: some of it may never have been agreed on, and whoever
// asked for that would be told it. Where the log has another entry in that place it says of which term, else 0.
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

// dropSupersededLogAtStart does it at the start, for a node that died before.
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

// install swaps the rows. The members are those that Raft names: a snapshot of another cluster brings others.
func (r *raftFSM) install(in *receivedSnapshot) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	staged, err := in.take()
	if err != nil {
		return err
	}
	if applied := r.machine.Applied(); in.meta.Index < applied {
		return errors.Join(fmt.Errorf("the snapshot is of entry %d and came late: entry %d is applied", in.meta.Index, applied), staged.Close())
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
	return nil
}

// advanceTo takes over what Raft knows of a snapshot and the machine does not: an index past its own, of entries that carry
// no commands, and the members. So the log can be cut there without a gap.
func (r *raftFSM) advanceTo(s *snapshotSink) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed != nil {
		return r.failed
	}
	if s.meta.Index <= r.machine.Applied() {
		return nil
	}
	defer func() {
		if p := recover(); p != nil {
			err = r.failLocked(p)
		}
	}()
	entry := fsm.LogEntry{Index: s.meta.Index, Term: s.meta.Term}
	if members := raft.EncodeConfiguration(s.meta.Configuration); !bytes.Equal(members, r.machine.Store().System().Config) {
		entry.Configuration = members
	}
	r.machine.Apply([]fsm.LogEntry{entry})
	return nil
}

// fsmSnapshot is a moment in the log.
type fsmSnapshot struct {
	raftFSM *raftFSM
	// appended is the count of bytes in the log at the moment.
	appended uint64
}

// Persist makes the rows durable up to the index of the sink. It runs while entries are applied.
func (s *fsmSnapshot) Persist(raftSink raft.SnapshotSink) error {
	sink, ok := raftSink.(*snapshotSink)
	if !ok {
		return fmt.Errorf("snapshot into a foreign sink %T", raftSink)
	}
	start := time.Now()
	r := s.raftFSM
	if err := r.advanceTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := r.machine.Store().Flush(); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	// Raft cuts the log once this returns, so it is worth one look that the rows are really there.
	if durable, _ := r.machine.Store().DurableApplied(); durable < sink.meta.Index {
		return errors.Join(fmt.Errorf("rows are durable up to entry %d, snapshot is at %d", durable, sink.meta.Index), sink.Cancel())
	}
	if err := r.saveIndex(raftlog.KeyDurable, sink.meta.Index); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	// Every snapshot comes by here just before Raft looks at how many entries it keeps, its own ones too.
	if trail := r.beforeTruncate.Load(); trail != nil {
		if err := (*trail)(); err != nil {
			return errors.Join(err, sink.Cancel())
		}
	}
	if newer := r.baseIndex.Load(); sink.meta.Index < newer { // Raft would take the place of its snapshot back to this one
		return errors.Join(fmt.Errorf("a snapshot up to entry %d has come in meanwhile", newer), sink.Cancel())
	}
	r.snapshotAt.Store(s.appended)
	r.events.snapshot(sink.meta.Index, time.Since(start))
	return sink.Close()
}

// Release has nothing to free.
func (*fsmSnapshot) Release() {}

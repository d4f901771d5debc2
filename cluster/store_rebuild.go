//go:build !wasip1

package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// A corrupt store is rebuilt from the log if the log still starts at index 1. The node keeps its id, because the log
// holds everything it acknowledged (docs/internals/decisions.md, D21). The corrupt store is moved aside and kept. If the log
// starts later, a member starts on a placeholder and refills it (store_refill.go); a single node refuses to start and
// leaves the data directory unchanged for a salvage (salvage.go). The log and the vote are never rebuilt.

// openOrRebuildStore opens the store. In place of a corrupt one it returns an empty store or a placeholder.
func (r *storeRepair) openOrRebuildStore(dir identity.Folder, f storage, lineage uint32, fresh bool) (*store.Store, error) {
	first, err := f.logs.FirstIndex()
	if err != nil {
		return nil, err
	}
	saved := dir.SnapshotPosition(lineage)
	at := store.System{Applied: saved.Index, Term: saved.Term, ConfigIndex: saved.ConfigIndex, Config: saved.Config}
	open := r.openOrRepairStore
	if fresh || r.hadReplicas(at) {
		open = r.openStore
	}
	st, err := open(dir)
	if err == nil {
		sys := st.System()
		if sys.Applied >= at.Applied {
			at = sys
		}
		logHasTheRest := first != 0 && first <= sys.Applied+1
		if sys.Applied < at.Applied && !logHasTheRest && r.canRefillAt(f, first, at) {
			err = fmt.Errorf("%s ends at entry %d, but had entry %d: %w", dir.Store(), sys.Applied, at.Applied, store.ErrDamaged)
		} else {
			err = r.verifyIfMarked(dir, st)
		}
		if err == nil {
			return st, nil
		}
		err = errors.Join(err, st.Close())
	}
	switch {
	case fresh || !errors.Is(err, store.ErrDamaged):
		return nil, err
	case first != 1 && r.canRefillAt(f, first, at):
		r.life.corruption.Store(&err) // suspends the placeholder before Raft starts
		return store.OpenPlaceholder(dir.Store(), r.storeOptions(), at)
	}
	return r.rebuildStore(dir, f, err)
}

// openOrRepairStore opens a single node's store. If only derived rows are corrupt, it drops them so that they are rebuilt.
func (r *storeRepair) openOrRepairStore(dir identity.Folder) (*store.Store, error) {
	noted, err := dir.Damage()
	if err != nil {
		return nil, err
	}
	if noted == "" {
		st, err := r.openStore(dir)
		if !errors.Is(err, store.ErrDamaged) {
			return st, err
		}
	}
	dropped, err := store.DropCorruptDerived(dir.Store(), r.config.Store)
	if err != nil {
		return nil, err
	}
	if dropped {
		r.logger.Warn("derived indexes were corrupt: rebuilding them from the records, which are intact")
		r.life.corruption.Store(nil)
	}
	return r.openStore(dir)
}

// verifyIfMarked verifies a store that was reported corrupt before the restart.
func (r *storeRepair) verifyIfMarked(dir identity.Folder, st *store.Store) error {
	noted, err := dir.Damage()
	if err != nil || noted == "" {
		return err
	}
	if err := verifyStore(st); err != nil {
		return fmt.Errorf("store was reported corrupt (%s) and fails verification: %w", noted, err)
	}
	r.logger.Warn("store was reported corrupt, but is fully readable and matches its digest", "found", noted)
	return dir.ClearDamage()
}

// canRefillAt reports whether Raft may start with a placeholder at this position. Together with the log, the position
// must cover every entry that this node has acknowledged, or the node could vote for a candidate that lacks one.
func (r *storeRepair) canRefillAt(f storage, first uint64, at store.System) bool {
	last, err := f.logs.LastIndex()
	if err != nil {
		return false
	}
	durable, err := storedIndex(f.stable, raftlog.KeyDurable)
	if err != nil {
		return false
	}
	installed, err := storedIndex(f.stable, raftlog.KeyInstalled)
	if err != nil {
		return false
	}
	logContinues := first <= at.Applied+1 && installed <= at.Applied
	keepsDurableEntries := durable <= max(last, at.Applied)
	return r.hadReplicas(at) && logContinues && keepsDurableEntries
}

func (r *storeRepair) openStore(dir identity.Folder) (*store.Store, error) {
	if r.config.openStore != nil {
		return r.config.openStore(dir.Store(), r.storeOptions())
	}
	return store.OpenPebble(dir.Store(), r.storeOptions())
}

// verifyStore reads every row and compares the digest.
func verifyStore(st *store.Store) error {
	snap := st.Snapshot()
	defer snap.Close()
	got, err := snap.Digest()
	if err != nil {
		return fmt.Errorf("%w: %w", err, store.ErrDamaged)
	}
	if want := snap.System().Digest; got != want {
		return fmt.Errorf("computed digest is %x, stored digest is %x: %w", got, want, store.ErrDamaged)
	}
	return nil
}

// rebuildStore moves a corrupt store aside and creates an empty one, which Raft fills from the log.
func (r *storeRepair) rebuildStore(dir identity.Folder, f storage, corruption error) (*store.Store, error) {
	first, err := f.logs.FirstIndex()
	if err != nil {
		return nil, errors.Join(corruption, err)
	}
	if first != 1 {
		return nil, fmt.Errorf("store is corrupt and cannot be rebuilt from the log, which begins at entry %d: "+corruptionRemedy+": %w",
			first, corruption)
	}
	if _, err := f.logs.Verify(0); err != nil {
		return nil, fmt.Errorf("store and log are both corrupt: "+corruptionRemedy+": %w", errors.Join(corruption, err))
	}
	if err := checkLogComplete(f); err != nil {
		return nil, fmt.Errorf("store is corrupt and cannot be rebuilt from the log: %w", errors.Join(err, corruption))
	}
	aside, err := dir.MoveStoreAside(r.config.Clock())
	if err != nil {
		return nil, errors.Join(corruption, err)
	}
	// Reset this only now: a start interrupted earlier must still check that the log reaches that index.
	if err := f.stable.SetUint64([]byte(raftlog.KeyDurable), 0); err != nil {
		return nil, errors.Join(corruption, err)
	}
	r.logger.Error("store is corrupt: moved it aside, rebuilding it from the log", "error", corruption, "moved_to", aside)
	r.config.Events.rebuilt(aside, corruption)
	r.life.corruption.Store(nil) // it concerned the old store
	return r.openStore(dir)
}

// checkLogComplete verifies that the log covers everything the store is known to have had. Nothing else would notice
// that its end is missing.
func checkLogComplete(f storage) error {
	last, err := f.logs.LastIndex()
	if err != nil {
		return err
	}
	durable, err := storedIndex(f.stable, raftlog.KeyDurable)
	if err != nil {
		return err
	}
	installed, err := storedIndex(f.stable, raftlog.KeyInstalled)
	if err != nil {
		return err
	}
	if installed > last {
		return fmt.Errorf("%s ends at entry %d, but an installed snapshot ended at entry %d: "+corruptionRemedy,
			f.logs.File(), last, installed)
	}
	return checkLogCoversDurable(f, last, durable, installed)
}

// recordCorruption leaves a marker for the next start when the running node finds the store corrupt. Merely opening the
// store may not reveal the corruption.
func (r *storeRepair) recordCorruption(err error) {
	if r.config.InMemory || !errors.Is(err, store.ErrDamaged) {
		return
	}
	cause := err.Error()
	if r.config.Store.Keys.Encrypts() { // the marker is plaintext, and the error may quote a row's key
		cause = "see the server's log"
	}
	text := r.config.Clock().UTC().Format(time.RFC3339) + " " + cause
	if err := identity.Folder(r.config.Folder).NoteDamage(text); err != nil {
		r.logger.Error("saving the store corruption marker failed", "error", err)
	}
}

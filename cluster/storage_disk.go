//go:build !wasip1

package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// compressedLogLevel is the first feature level whose releases read compressed log entries.
const compressedLogLevel = 4

// openDisk opens the data directory, or initializes it for a new node.
func (n *Node) openDisk() (storage, error) {
	dir := identity.Folder(n.config.Folder)
	// Check before taking the lock, which writes to its file: a refusal must leave the directory unchanged.
	if err := identity.CheckKeys(dir, n.config.Store.Keys); err != nil {
		return storage{}, err
	}
	if err := dir.Make(); err != nil {
		return storage{}, err
	}
	lock, err := identity.Acquire(dir)
	if err != nil {
		return storage{}, err
	}
	n.life.closers.add(lock.Release)
	if err := n.openSpaceGuard(); err != nil {
		return storage{}, err
	}
	meta, err := identity.Load(dir)
	fresh := errors.Is(err, identity.ErrNone)
	if err == nil {
		meta, err = n.activateKey(dir, meta)
	}
	if err != nil && !fresh {
		return storage{}, err
	}
	f, err := n.openLogs(dir, fresh)
	if err != nil {
		return storage{}, err
	}
	n.repair.storeOptions = n.storeOptions
	if f.store, err = n.repair.openOrRebuildStore(dir, f, meta.Lineage, fresh); err != nil {
		return storage{}, errors.Join(err, f.logs.Close(), f.stable.Close())
	}
	if fresh {
		meta, err = n.initIdentity(dir, f.store)
	}
	if err != nil {
		return storage{}, errors.Join(err, f.store.Close(), f.logs.Close(), f.stable.Close())
	}
	f.logs.CompressWhen(func() bool { return f.store.System().FeatureLevel >= compressedLogLevel })
	n.attachStorage(meta, f)
	return f, nil
}

func (n *Node) openLogs(dir identity.Folder, fresh bool) (f storage, err error) {
	open := raftlog.OpenBolt
	if fresh {
		open = raftlog.CreateBolt
	}
	f.logs, f.stable, err = open(dir.Raft(), n.fatal)
	if err != nil {
		return f, fmt.Errorf("raft log: %w", err)
	}
	f.logs.SetKeys(n.config.Store.Keys)
	return f, nil
}

// initIdentity writes the identity of an empty data directory. That is the last step, so an interrupted first start is
// simply repeated.
func (n *Node) initIdentity(dir identity.Folder, st *store.Store) (identity.Meta, error) {
	if at := st.System().Applied; at > 0 {
		return identity.Meta{}, fmt.Errorf("%s is missing, but the store ends at entry %d: restore the file from a copy",
			dir.Meta(), at)
	}
	meta, err := n.firstIdentity()
	if err != nil {
		return identity.Meta{}, err
	}
	meta = meta.WithKeys(n.config.Store.Keys.Active())
	return meta, identity.Save(dir, meta)
}

// compactStore rewrites the on-disk store without the data deleted up to index. It first waits for readers of older
// snapshots to finish.
func (m *maintenance) compactStore(ctx context.Context, index uint64) error {
	if m.config.InMemory {
		return m.awaitDerived(ctx, index)
	}
	if m.health.space.State().Reserve > 0 {
		if err := m.checkSpaceForSecondStore(); err != nil {
			return err
		}
	}
	if err := m.awaitReaders(ctx, index); err != nil {
		return err
	}
	if err := m.awaitDerived(ctx, index); err != nil {
		return err
	}
	poll := time.NewTicker(purgePollInterval)
	defer poll.Stop()
	if err := m.machine.Store().Purge(ctx, m.raftFSM.exclusive, poll.C); err != nil {
		return err
	}
	return m.awaitFileDeletion(ctx)
}

// checkSpaceForSecondStore fails unless the store's size is free, in addition to the disk reserve.
func (m *maintenance) checkSpaceForSecondStore() error {
	bytes, err := m.machine.Store().Bytes()
	if err != nil {
		return err
	}
	if disk := m.health.space.State(); disk.Free < bytes+disk.Resume {
		return fmt.Errorf("rewriting the store needs %d bytes plus a reserve of %d, but %s has %d free", bytes,
			disk.Resume, disk.Folder, disk.Free)
	}
	return nil
}

func (m *maintenance) alignTables() (stop func()) { return m.machine.Store().AlignTables() }

// awaitReaders waits until no snapshot of the store from before index is open.
func (m *maintenance) awaitReaders(ctx context.Context, index uint64) error {
	return pollUntil(ctx, "a backup, export or long query that still reads the deleted data",
		func() (bool, error) { return m.machine.Store().OldestRead() >= index, nil })
}

// awaitDerived waits until no derived row that can still be read reflects data deleted up to index.
func (m *maintenance) awaitDerived(ctx context.Context, index uint64) error {
	return pollUntil(ctx, "the search and usage indexes to drop the deleted data, or for a query that still reads it",
		func() (bool, error) { return m.machine.Store().DerivedPurged(index) })
}

// awaitFileDeletion waits until the store has deleted the files that compactions replaced.
func (m *maintenance) awaitFileDeletion(ctx context.Context) error {
	return pollUntil(ctx, "obsolete store files to be deleted", func() (bool, error) {
		files, err := m.machine.Store().Outdated()
		return files == 0, err
	})
}

// purgeStepTimeout is how long a purge waits for readers or file deletion before it fails. It is then retried.
const purgeStepTimeout = time.Minute

// purgePollInterval is how often a purge checks what it is waiting for.
const purgePollInterval = 10 * time.Millisecond

// pollUntil polls until done reports true, for at most purgeStepTimeout.
func pollUntil(ctx context.Context, what string, done func() (bool, error)) error {
	poll := time.NewTicker(purgePollInterval)
	defer poll.Stop()
	timeout := time.After(purgeStepTimeout)
	for {
		ok, err := done()
		if err != nil || ok {
			return err
		}
		select {
		case <-poll.C:
		case <-timeout:
			return fmt.Errorf("waiting for %s", what)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// checkNoOldCopies fails while the data directory holds other copies of old data.
func (m *maintenance) checkNoOldCopies() error {
	if m.config.InMemory {
		return nil
	}
	paths, err := identity.Folder(m.config.Folder).Copies()
	if err == nil && len(paths) > 0 {
		err = fmt.Errorf("older copies of the data exist: %s; delete any raft.before-recovery-* and store.damaged-*, which the node "+
			"never removes; it removes the others when a backup verification or a snapshot transfer ends", strings.Join(paths, ", "))
	}
	return err
}

// storePause is how long the store waits before it retries a failed write.
const storePause = 500 * time.Millisecond

// storeOptions returns the store's options, with hooks that report its background failures to the node.
func (n *Node) storeOptions() store.Options {
	o := n.config.Store
	theirs := o.OnError
	o.OnError = func(err error) {
		if theirs != nil {
			theirs(err)
		}
		err = fmt.Errorf("store: %w", err)
		if errors.Is(err, store.ErrDamaged) { // a compaction may hit it during Open, and never again
			n.life.corruption.CompareAndSwap(nil, &err)
		}
		n.repair.onStoreError(err)
	}
	o.OnFull = n.onStoreFull
	o.Pause = func() { time.Sleep(storePause) }
	if o.OnMessage == nil {
		logger := n.config.Logger.Named("store")
		o.OnMessage = func(text string) { logger.Debug(text) }
	}
	return o
}

// onStoreFull frees the ballast, once: unlike a command, a flush cannot be refused. Without ballast the store fails,
// and the node with it.
func (n *Node) onStoreFull(path string) bool {
	n.health.space.Met()
	freed := n.health.space.FreeBallast()
	if freed {
		n.logger.Error("disk is full: freed the ballast file for the store", "file", path)
	}
	return freed
}

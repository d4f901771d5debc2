//go:build !wasip1

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// meta.json lists the keys that a data directory needs. A key is added before the first byte is written under it, and
// removed only after the log has been copied to a new file and no store file names it. So the list is correct after a
// crash at any point, and an interrupted re-encryption starts over at the next start.

// maxReencryptPause bounds the pause between two attempts at re-encryption.
const maxReencryptPause = time.Minute

// activateKey records the active key in the identity of an existing data directory.
func (n *Node) activateKey(dir identity.Folder, meta identity.Meta) (identity.Meta, error) {
	keys, used := n.config.Store.Keys, meta.Keys()
	if err := identity.CheckKeys(dir, keys); err != nil || used[0] == keys.Active() {
		return meta, err
	}
	used = slices.DeleteFunc(used, func(id keyring.ID) bool { return id == keys.Active() })
	meta = meta.WithKeys(slices.Insert(used, 0, keys.Active())...)
	return meta, identity.Save(dir, meta)
}

// runReencryption moves all data to the active key, and retries until that is done.
func (n *Node) runReencryption(ctx context.Context) {
	if n.config.InMemory || n.config.Store.Keys == nil {
		return
	}
	began, used := time.Now(), n.Identity().Keys()
	if len(used) > 1 {
		n.logger.Info("re-encrypting the data directory", "to", used[0].String(), "from", fmt.Sprint(used[1:]))
	}
	pending, finish := context.WithCancel(ctx)
	defer finish()
	jobs.Loop{
		Step:    func(ctx context.Context) (bool, error) { return false, n.reencrypt(ctx) },
		Backoff: n.config.TickInterval, MaxBackoff: maxReencryptPause,
		Logger: n.logger, Message: "re-encryption is not finished and will be retried",
		OnResult: func(err error) {
			n.encryption.problem.Store(&err)
			n.config.Events.maintained("re-encryption", err)
			if err == nil {
				finish()
			}
		},
	}.Run(pending)
	if len(used) > 1 && ctx.Err() == nil {
		n.logger.Info("re-encrypted the data directory", "key", used[0].String(), "took", time.Since(began).Round(time.Millisecond))
	}
}

// reencrypt makes one attempt. It skips the steps that an earlier one has completed.
func (n *Node) reencrypt(ctx context.Context) error {
	if err := n.life.failed(); err != nil {
		return err
	}
	if err := n.reencryptLog(); err != nil {
		return err
	}
	usage, err := n.machine.Store().KeyUsage()
	if err == nil && usage.StaleTables > 0 {
		err = n.maintenance.compactStore(ctx, 0)
	}
	if err != nil || len(n.Identity().Keys()) == 1 {
		return err
	}
	if err := n.maintenance.checkNoOldCopies(); err != nil {
		return err
	}
	if usage, err = n.machine.Store().KeyUsage(); err != nil {
		return err
	}
	active := n.config.Store.Keys.Active()
	if delete(usage.Bytes, active); len(usage.Bytes) > 0 {
		return errors.New("waiting for old store files to be deleted; a backup, export or long query may still read them")
	}
	// The deletions must be durable before meta.json stops listing their keys.
	if err := syncDirectories(identity.Folder(n.config.Folder).Store()); err != nil {
		return err
	}
	n.joinMu.Lock()
	defer n.joinMu.Unlock()
	meta := n.Identity().WithKeys(active)
	if err := n.saveIdentity(meta); err != nil {
		return err
	}
	n.meta.Store(&meta)
	return nil
}

// reencryptLog copies the log to a new file, which also drops bbolt's free pages with their old entries.
func (n *Node) reencryptLog() error {
	if !n.logIsStale() {
		return nil
	}
	// bbolt leaves its pages about half full.
	need := min(n.logs.FileBytes(), 2*n.logs.RetainedBytes())
	if disk := n.health.space.State(); disk.Reserve > 0 && disk.Free < need+disk.Resume {
		return fmt.Errorf("rewriting the log needs %d bytes plus a reserve of %d, but %s has %d free", need,
			disk.Resume, disk.Folder, disk.Free)
	}
	if err := n.logs.Rewrite(); err != nil {
		return err
	}
	n.encryption.logRewritten.Store(true)
	return nil
}

func (n *Node) logIsStale() bool {
	return len(n.Identity().Keys()) > 1 && !n.encryption.logRewritten.Load()
}

// syncDirectories syncs root and the directories below it.
func syncDirectories(root string) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		return durable.SyncDir(path)
	})
}

// countBytesByKey adds the sizes of the store, the log and old copies of them to s.
func (n *Node) countBytesByKey(s *EncryptionStatus) error {
	usage, err := n.machine.Store().KeyUsage()
	if err != nil {
		return err
	}
	s.Bytes = usage.Bytes
	// Free pages and old copies cannot be attributed to a key. They count as plaintext if they may hold any.
	stale := s.Needed[len(s.Needed)-1]
	if slices.Contains(s.Needed[1:], keyring.Plaintext) {
		stale = keyring.Plaintext
	}
	if n.logIsStale() {
		s.Bytes[stale] += n.logs.FileBytes()
	} else {
		s.Bytes[s.Active] += n.logs.FileBytes()
	}
	dir := identity.Folder(n.config.Folder)
	copies, err := dir.Copies()
	for _, path := range copies {
		if filepath.Dir(path) != dir.Store() { // KeyUsage has counted those
			s.Bytes[stale] += treeBytes(path)
		}
	}
	return err
}

// treeBytes returns the size of the files below path that it can see.
func treeBytes(path string) (bytes uint64) {
	_ = filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			if info, err := entry.Info(); err == nil {
				bytes += uint64(info.Size())
			}
		}
		return nil
	})
	return bytes
}

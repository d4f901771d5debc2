//go:build !wasip1

package store

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// After a change of the active key, tables move to it through compaction, while the store is in use. Pebble keeps its
// other files indefinitely (the previous MANIFEST, markers), so those are copied when the store opens. They are small.

// reencryptTemporary is the name of a copy until it replaces its original.
const reencryptTemporary = "reencrypt.tmp"

// fileKey returns the key that a file's header names. ok is false for a file without a valid header, such as a lock.
func (h *pebbleHome) fileKey(path string) (id keyring.ID, ok bool, err error) {
	file, err := h.fs.Unwrap().Open(path)
	if err != nil {
		return 0, false, err
	}
	header := make([]byte, storefs.HeaderBytes)
	n, err := io.ReadFull(file, header)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return storefs.KeyOf(header[:n]), storefs.CheckHeader(header[:n]) == nil, errors.Join(err, file.Close())
}

// reencryptMetadata moves CURRENT, and all files of a generation except its tables, to the active key. The generation
// must not be open.
func (h *pebbleHome) reencryptMetadata(generation string) error {
	if h.o.Keys == nil {
		return nil
	}
	dir := h.path(generation)
	names, err := h.fs.List(dir)
	if errors.Is(err, os.ErrNotExist) { // not created yet, or lost, which opening it reports
		err = nil
	}
	for _, name := range names {
		if err == nil && name == reencryptTemporary {
			err = h.fs.Remove(h.fs.PathJoin(dir, name))
		}
	}
	for _, name := range names {
		skipped := name == reencryptTemporary || name == lockName || strings.HasSuffix(name, ".sst")
		if err == nil && !skipped {
			err = h.reencryptFile(dir, name, reencryptTemporary)
		}
	}
	if err != nil {
		return err
	}
	return h.reencryptFile(h.dir, currentName, currentTemporary)
}

// reencryptFile atomically replaces a file with a copy under the active key, unless it is under that key already.
func (h *pebbleHome) reencryptFile(dir, name, temporary string) error {
	path, copyPath := h.fs.PathJoin(dir, name), h.fs.PathJoin(dir, temporary)
	if info, err := h.fs.Stat(path); err != nil || info.IsDir() {
		return err
	}
	if id, ok, err := h.fileKey(path); err != nil || !ok || id == h.o.Keys.Active() {
		return err
	}
	file, err := h.fs.Open(path)
	if err != nil {
		return err
	}
	if err = errors.Join(writeFile(h.fs, copyPath, file), file.Close()); err == nil {
		err = h.fs.Rename(copyPath, path)
	}
	if err != nil {
		return fmt.Errorf("re-encrypt %s: %w", path, err)
	}
	return storefs.SyncDir(h.fs, dir)
}

// KeyUsage is the size of a store's files by encryption key.
type KeyUsage struct {
	// Bytes covers every file in the store's directory, including checkpoints and files that await deletion.
	Bytes map[keyring.ID]uint64
	// StaleTables counts the tables in use that are not under the active key. Stir and CompactAll rewrite them.
	StaleTables int
}

// KeyUsage reads the header of every file. The store must be on disk.
func (s *Store) KeyUsage() (KeyUsage, error) {
	usage := KeyUsage{Bytes: map[keyring.ID]uint64{}}
	g, err := s.acquire()
	if err != nil {
		return usage, err
	}
	defer s.release(g)
	h, onDisk := s.home.(*pebbleHome)
	e, writable := g.engine.(*pebbleEngine)
	if !onDisk || !writable {
		return usage, errNoDisk
	}
	levels, err := e.db.SSTables()
	if err != nil {
		return usage, fmt.Errorf("files of the store: %w", err)
	}
	inUse := map[string]bool{}
	for _, tables := range levels {
		for _, t := range tables {
			inUse[h.fs.PathJoin(h.path(g.name), fmt.Sprintf("%s.sst", t.BackingSSTNum))] = true
		}
	}
	err = h.walkKeys(h.dir, func(path string, id keyring.ID, bytes int64) {
		usage.Bytes[id] += uint64(bytes)
		if inUse[path] && id != h.o.Keys.Active() {
			usage.StaleTables++
		}
	})
	return usage, err
}

// walkKeys visits every file with a header at or below path. It skips files that are deleted meanwhile.
func (h *pebbleHome) walkKeys(path string, visit func(path string, id keyring.ID, bytes int64)) (err error) {
	defer func() {
		if errors.Is(err, os.ErrNotExist) {
			err = nil
		}
	}()
	info, err := h.fs.Stat(path)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		id, ok, err := h.fileKey(path)
		if ok {
			visit(path, id, info.Size()+storefs.HeaderBytes)
		}
		return err
	}
	names, err := h.fs.List(path)
	for _, name := range names {
		// Closing any descriptor of a locked file would release this process's fcntl lock on it.
		if err == nil && name != lockName {
			err = h.walkKeys(h.fs.PathJoin(path, name), visit)
		}
	}
	return err
}

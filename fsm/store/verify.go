//go:build !wasip1

package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
)

// Scrub verifies the checksums of the MANIFEST and of the tables that are in use when it starts. It bypasses the block
// cache. It calls onBlock with the size of each block, and stops if that fails. Corruption is returned as an error that
// wraps ErrDamaged and names the file; it is not reported to Options.OnError. The store must be on disk.
func (s *Store) Scrub(onBlock func(bytes int) error) error {
	var tables map[string]bool
	err := withPebble(s, func(e *pebbleEngine) (err error) {
		if tables, err = tableNames(e.db); err != nil {
			return err
		}
		return e.verifyManifest()
	})
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		// One table at a time, so that a slow pass does not keep a replaced generation on disk.
		if err := withPebble(s, func(e *pebbleEngine) error { return e.scrubTable(name, onBlock) }); err != nil {
			return err
		}
	}
	return nil
}

// scrubTable verifies a table, and ignores the result if a compaction has replaced the table meanwhile.
func (e *pebbleEngine) scrubTable(name string, onBlock func(int) error) error {
	found := verifyFile(e.fs, e.fs.PathJoin(e.dir, name), onBlock)
	if !errors.Is(found, ErrDamaged) {
		return found
	}
	tables, err := tableNames(e.db)
	if err != nil || !tables[name] {
		return err
	}
	return found
}

// verifyManifest verifies the MANIFEST in use.
func (e *pebbleEngine) verifyManifest() error {
	db, err := pebble.Peek(e.dir, e.fs)
	if err != nil {
		return err
	}
	err = verifyFile(e.fs, db.ManifestFilename, nil)
	if errors.Is(err, os.ErrNotExist) { // Pebble has just started another one
		return nil
	}
	return err
}

// tableNames returns the file names of the tables in use.
func tableNames(db *pebble.DB) (map[string]bool, error) {
	levels, err := db.SSTables()
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, level := range levels {
		for _, t := range level {
			names[fmt.Sprintf("%s.sst", t.BackingSSTNum)] = true
		}
	}
	return names, nil
}

// verifyFile verifies a table or a MANIFEST of a running store. Other files have no checksums. onBlock may be nil.
func verifyFile(fs vfs.FS, path string, onBlock func(int) error) error {
	isTable := strings.HasSuffix(path, ".sst")
	if !isTable && !strings.HasPrefix(fs.PathBase(path), "MANIFEST-") {
		return nil
	}
	file, err := fs.Open(path, vfs.SequentialReadsOption)
	switch {
	case err != nil:
		return asCorruption(err)
	case isTable:
		err = verifyTable(file, onBlock)
	default:
		err = verifyManifestChunks(file)
	}
	if err != nil {
		return fmt.Errorf("file %s: %w", path, err)
	}
	return nil
}

// asCorruption classifies the failure to read a file that was once valid. It is corruption unless a system call failed
// on an existing file, for example for lack of descriptors. Package storefs has already classified an unreadable file.
func asCorruption(err error) error {
	var errno syscall.Errno
	if errors.Is(err, ErrDamaged) || errors.As(err, &errno) && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w: %w", err, ErrDamaged)
}

// verifyTable compares the checksum of every block, and closes the file. Pebble's ValidateBlockChecksums would skip the
// value blocks and decompress all others.
func verifyTable(file vfs.File, onBlock func(int) error) (err error) {
	defer func() {
		if p := recover(); p != nil { // corrupt bytes can make Pebble's reader panic
			err = fmt.Errorf("%v: %w", p, ErrDamaged)
		}
	}()
	in, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	options := pebbleOptions{}.pebble(vfs.Default)
	options.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), in, options.MakeReaderOptions())
	if err != nil {
		return errors.Join(asCorruption(err), in.Close())
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	layout, err := r.Layout()
	if err != nil {
		return asCorruption(err)
	}
	var buf []byte
	for _, h := range blocksOf(layout) {
		size := int(h.Length) + block.TrailerLen
		buf = slices.Grow(buf[:0], size)[:size]
		if _, err := file.ReadAt(buf, int64(h.Offset)); err != nil {
			return asCorruption(err)
		}
		// The trailer is the compression type and a checksum, which covers the block and that type.
		covered := size - checksumBytes
		if binary.LittleEndian.Uint32(buf[covered:]) != rotated(crc32.Checksum(buf[:covered], castagnoli())) {
			return fmt.Errorf("block at offset %d: wrong checksum: %w", int64(h.Offset)+storefs.HeaderBytes, ErrDamaged)
		}
		if onBlock == nil {
			continue
		}
		if err := onBlock(size); err != nil {
			return err
		}
	}
	return nil
}

// blocksOf lists the blocks of a table.
func blocksOf(l *sstable.Layout) []block.Handle {
	var all []block.Handle
	for _, data := range l.Data {
		all = append(all, data.Handle)
	}
	for _, filter := range l.Filter {
		all = append(all, filter.Handle)
	}
	all = slices.Concat(all, l.Index, l.ValueBlock)
	all = append(all, l.TopIndex, l.RangeDel, l.RangeKey, l.ValueIndex, l.Properties, l.MetaIndex, l.BlobReferenceIndex)
	return slices.DeleteFunc(all, func(h block.Handle) bool { return h.Length == 0 })
}

//go:build !wasip1

package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
)

// A gap is the key range of consecutive unreadable blocks of a table.
type gap struct {
	keyRange
	// filter is the table's Bloom filter, or nil if that is unreadable too.
	filter []byte
}

// mayHold reports whether the blocks may have written or deleted an engine row.
func (g gap) mayHold(key []byte) bool {
	if bytes.Compare(key, g.lower) < 0 || bytes.Compare(key, g.upper) >= 0 {
		return false
	}
	return g.filter == nil || bloom.FilterPolicy(bloomBits).MayContain(pebble.TableFilter, g.filter, key)
}

type gaps []gap

func (all gaps) mayHold(key []byte) bool {
	return slices.ContainsFunc(all, func(g gap) bool { return g.mayHold(key) })
}

// overlap reports whether rows with a prefix may be lost.
func (all gaps) overlap(prefix []byte) bool {
	return slices.ContainsFunc(all, func(g gap) bool {
		return bytes.Compare(prefix, g.upper) < 0 && bytes.Compare(g.lower, successor(prefix)) < 0
	})
}

// manifestFS lets Pebble read a MANIFEST without writing a lock file, and without OPTIONS, which may be corrupt.
type manifestFS struct {
	vfs.FS
	// missing holds the names of tables that are listed although they do not exist.
	missing []string
}

// missingTable matches the error, which has no type, with which Pebble refuses to list tables if one is missing.
var missingTable = regexp.MustCompile(`file (\d+) \(type sstable\) unknown`)

// open opens a database even if tables are missing or truncated.
func (fs *manifestFS) open(dir string, o pebbleOptions) (*pebble.DB, error) {
	for {
		options := o.pebble(fs)
		options.DisableConsistencyCheck = true
		options.DisableAutomaticCompactions = true
		options.DisableTableStats = true
		db, err := openDB(dir, options)
		if err != nil {
			return nil, kindOf(err)
		}
		_, err = db.SSTables()
		if err == nil {
			return db, nil
		}
		err = errors.Join(err, db.Close())
		match := missingTable.FindStringSubmatch(err.Error())
		if match == nil || slices.Contains(fs.missing, match[1]+".sst") {
			return nil, err
		}
		fs.missing = append(fs.missing, match[1]+".sst")
	}
}

func (*manifestFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

func (fs *manifestFS) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	names = append(names, fs.missing...)
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "OPTIONS-") }), err
}

// tableSet is the tables of a closed store, of which any may be corrupt or missing.
type tableSet struct {
	fs      vfs.FS
	dir     string
	options *pebble.Options
	// tables are ordered so that a later one has the newer version of a row.
	tables []pebble.SSTableInfo
}

// listTables reads CURRENT and the MANIFEST of a closed store. It writes nothing.
func listTables(dir string, o Options) (*tableSet, error) {
	h := &pebbleHome{fs: storefs.New(vfs.Default, o.Keys), dir: dir}
	if _, err := h.fs.Stat(h.path(currentName)); err != nil { // readCurrent would create it
		return nil, err
	}
	name, _, err := h.readCurrent(nil)
	if err != nil {
		return nil, err
	}
	set := &tableSet{fs: h.fs, dir: h.path(name), options: pebbleOptions{}.pebble(h.fs)}
	if err := (&pebbleEngine{fs: set.fs, dir: set.dir}).verifyManifest(); err != nil {
		return nil, err
	}
	set.options.EnsureDefaults()
	db, err := (&manifestFS{FS: set.fs}).open(set.dir, pebbleOptions{readOnly: true})
	if err != nil {
		return nil, err
	}
	levels, err := db.SSTables()
	slices.Reverse(levels)
	set.tables = slices.Concat(levels...)
	return set, errors.Join(err, db.Close())
}

func (s *tableSet) path(t pebble.SSTableInfo) string {
	return s.fs.PathJoin(s.dir, fmt.Sprintf("%s.sst", t.BackingSSTNum))
}

// sectorBytes is the unit in which a disk fails to read.
const sectorBytes = 4096

// read returns the bytes of a table, with zeros in place of those that are missing or unreadable.
func (s *tableSet) read(t pebble.SSTableInfo) ([]byte, error) {
	data := make([]byte, t.Size)
	file, err := s.fs.Open(s.path(t))
	if errors.Is(err, os.ErrPermission) {
		return nil, err
	}
	if err != nil {
		return data, nil
	}
	for at := 0; at < len(data); at += sectorBytes {
		_, _ = file.ReadAt(data[at:min(at+sectorBytes, len(data))], int64(at)) // the checksums reveal a failure
	}
	return data, file.Close()
}

// layout returns the data blocks and the Bloom filter of a table. Without the table's index, it returns the blocks
// before the first corrupt one, which may continue beyond the data blocks.
func (s *tableSet) layout(data []byte) (blocks []block.Handle, filter []byte) {
	r, err := sstable.NewMemReader(data, s.options.MakeReaderOptions())
	if err != nil {
		return findBlocks(data), nil
	}
	defer r.Close() //nolint:errcheck // it reads from memory
	layout, err := r.Layout()
	if err != nil {
		return findBlocks(data), nil
	}
	for _, b := range layout.Data {
		blocks = append(blocks, b.Handle)
	}
	if len(layout.Filter) > 0 {
		filter = decodeBlock(data, layout.Filter[0].Handle)
	}
	return blocks, filter
}

// findBlocks splits a table wherever the bytes since the last block are followed by their checksum.
func findBlocks(data []byte) (blocks []block.Handle) {
	table := castagnoli()
	var start int
	var sum uint32
	for at := 0; at+block.TrailerLen <= len(data); at++ {
		sum = crc32.Update(sum, table, data[at:at+1])
		if rotated(sum) == binary.LittleEndian.Uint32(data[at+1:]) {
			blocks = append(blocks, block.Handle{Offset: uint64(start), Length: uint64(at - start)})
			at += checksumBytes
			start = at + 1
			sum = 0
		}
	}
	return blocks
}

// decodeBlock returns a decompressed copy of a block, or nil if it is corrupt.
func decodeBlock(data []byte, h block.Handle) []byte {
	end := h.Offset + h.Length
	if binary.LittleEndian.Uint32(data[end+1:]) != rotated(crc32.Checksum(data[h.Offset:end+1], castagnoli())) {
		return nil
	}
	stored := data[h.Offset:end]
	compression := block.CompressionIndicator(data[end])
	size, err := block.DecompressedLen(compression, stored)
	if err != nil {
		return nil
	}
	decoded := make([]byte, size)
	if block.DecompressInto(compression, stored, decoded) != nil {
		return nil
	}
	return decoded
}

// isDataBlock distinguishes data blocks from the others that findBlocks returns, on whose columns Pebble's decoder panics.
func (s *tableSet) isDataBlock(decoded []byte) (ok bool) {
	defer func() { ok = recover() == nil }()
	new(colblk.DataBlockDecoder).Init(s.options.KeySchemas[s.options.KeySchema], decoded)
	return true
}

func isDerivedTable(t pebble.SSTableInfo) bool { return t.Smallest.UserKey[0] == spaceDerived }

// A tableMerge writes the readable rows of tables into a database, oldest table first.
type tableMerge struct {
	from *tableSet
	into *pebble.DB
	gaps gaps
	// system is the newest readable version of the system row, even if a gap may hold a newer one.
	system []byte
}

func (m *tableMerge) run(ctx context.Context) error {
	for _, t := range m.from.tables {
		if err := ctx.Err(); err != nil {
			return err
		}
		if isDerivedTable(t) {
			continue
		}
		if err := m.table(t); err != nil {
			return fmt.Errorf("table %s: %w", m.from.path(t), err)
		}
	}
	return nil
}

func (m *tableMerge) table(t pebble.SSTableInfo) error {
	data, err := m.from.read(t)
	if err != nil {
		return err
	}
	blocks, filter := m.from.layout(data)
	unread := keyRange{t.Smallest.UserKey, extend(t.Largest.UserKey, 0)}
	afterGap := false
	for _, h := range blocks {
		rows := decodeBlock(data, h)
		if rows != nil && !m.from.isDataBlock(rows) {
			break
		}
		if rows == nil {
			afterGap = true
			continue
		}
		copied, err := m.block(rows)
		if err == nil && copied.lower == nil { // the block has only obsolete versions
			continue
		}
		if err == nil && afterGap {
			err = m.skip(gap{keyRange{unread.lower, copied.lower}, filter})
		}
		if err != nil || bytes.Equal(copied.upper, unread.upper) {
			return err
		}
		unread.lower = copied.upper
		afterGap = false
	}
	if filter != nil && !afterGap { // the index has listed every block, and the last keys are obsolete deletions
		return nil
	}
	return m.skip(gap{unread, filter})
}

// block applies the writes and deletions of a data block, and returns the range for which it has the newest versions.
func (m *tableMerge) block(rows []byte) (copied keyRange, err error) {
	options := m.from.options
	schema := options.KeySchemas[options.KeySchema]
	var decoder colblk.DataBlockDecoder
	var newest colblk.DataBlockIter
	decoder.Init(schema, rows)
	newest.InitOnce(schema, options.Comparer, nil)
	if err := newest.Init(&decoder, block.IterTransforms{HideObsoletePoints: true}); err != nil {
		return copied, err
	}
	batch := m.into.NewBatch()
	defer func() { err = errors.Join(err, batch.Close()) }()
	for kv := newest.First(); kv != nil; kv = newest.Next() {
		key := kv.K.UserKey
		if copied.lower == nil {
			copied.lower = bytes.Clone(key)
		}
		copied.upper = append(append(copied.upper[:0], key...), 0)
		if bytes.Equal(key, systemKey) {
			m.system = kv.InPlaceValue()
		}
		if kv.Kind() == pebble.InternalKeyKindSet || kv.Kind() == pebble.InternalKeyKindSetWithDelete {
			err = batch.Set(key, kv.InPlaceValue(), nil)
		} else {
			err = batch.Delete(key, nil)
		}
		if err != nil {
			return copied, err
		}
	}
	return copied, batch.Commit(pebble.NoSync)
}

// skip notes a gap, and removes the older rows that it may have replaced or deleted, so that none of them returns.
func (m *tableMerge) skip(g gap) (err error) {
	m.gaps = append(m.gaps, g)
	it, err := m.into.NewIter(&pebble.IterOptions{LowerBound: g.lower, UpperBound: g.upper})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		if g.mayHold(it.Key()) {
			err = m.into.Delete(it.Key(), pebble.NoSync)
		}
	}
	return errors.Join(err, it.Close())
}

//go:build !wasip1

package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
)

// pebbleFormat is the newest on-disk format of the Pebble version in go.mod. It is pinned, so that a library upgrade
// cannot change the format without a new feature level (docs/internals/decisions.md, D1).
const pebbleFormat = pebble.FormatValueSeparation

const (
	bloomBits       = 10
	mergedSublevels = 4       // sublevels in L0 at which they are compacted, which rewrites the indexes of the base level
	stopWritesFiles = 1000    // L0 sublevels at which writes stop; high, because Raft must not stall
	bytesPerSync    = 1 << 20 // bytes written to a file between background syncs
	maxOpenFiles    = 4096
	baseBytes       = 256 << 20 // base level size: four memtables, or each L0 compaction would rewrite all of it
	blockBytes      = 16 << 10  // with rows of about 1 KiB, 4 KiB blocks cost more in index size than they save on reads
)

// pebbleEngine is a Pebble database without a write-ahead log. A crash loses the unflushed batches, which are always a
// suffix of those applied.
type pebbleEngine struct {
	db         *pebble.DB
	fs         vfs.FS
	o          pebbleOptions
	unflushed  unflushedIDs // used only by the writer
	lookups    atomic.Pointer[lookupFilter]
	counters   operationCounters
	dir        string
	purge      purgeProgress
	garbage    garbageCount
	boundaries *tableBoundaries
	// inService ends when another engine replaces this one, or it is closed. That stops the goroutines in background.
	inService  context.Context
	endService context.CancelFunc
	background sync.WaitGroup
	draining   sync.WaitGroup
}

// openEngine opens the database in dir. If fresh is set it creates one; otherwise a missing database means corruption.
func openEngine(fs vfs.FS, dir string, o pebbleOptions, fresh bool) (*pebbleEngine, error) {
	inService, endService := context.WithCancel(context.Background())
	report := o.report
	o.OnError = func(err error) {
		if !errors.Is(err, ErrDamaged) {
			report(err)
		} else if inService.Err() == nil {
			report(engineDamage{err, inService})
		}
	}
	p := o.pebble(fs)
	boundaries := &tableBoundaries{}
	p.Experimental.SpanPolicyFunc = boundaries.spanPolicy
	p.EventListener.FlushBegin = boundaries.noteFlush
	steps, flushed := listenForDrain(inService, p.EventListener)
	p.ErrorIfExists = fresh
	p.ErrorIfNotExists = !fresh
	p.EnsureDefaults()
	db, err := openDB(dir, p)
	if errors.Is(err, pebble.ErrDBDoesNotExist) || errors.Is(err, os.ErrNotExist) {
		// The directory once held a complete database.
		err = fmt.Errorf("MANIFEST entries or files are missing: %w: %w", err, ErrDamaged)
	}
	if err != nil {
		err = kindOf(err)
		if wrong := wrongOptions(fs, dir, p); wrong != nil {
			err = wrong
		} else if errors.Is(err, ErrDamaged) {
			err = fmt.Errorf("MANIFEST, OPTIONS or a file that they name: %w", err)
		}
		endService()
		return nil, fmt.Errorf("generation in %s: %w", dir, err)
	}
	e := &pebbleEngine{
		db: db, fs: fs, o: o, unflushed: newUnflushedIDs(), dir: dir,
		boundaries: boundaries, inService: inService, endService: endService,
	}
	e.lookups.Store(newLookupFilter(o, e.estimateLookupKeys()))
	e.draining.Go(func() { e.drainAfterFlushes(steps, flushed) })
	return e, nil
}

// wrongOptions checks a database's OPTIONS file. The file has no checksum, but the settings that Pebble checks for
// compatibility never change in this store, so a mismatch means corruption.
func wrongOptions(fs vfs.FS, dir string, p *pebble.Options) error {
	db, err := pebble.Peek(dir, fs)
	if err != nil || db.OptionsFilename == "" {
		return nil // the error from opening the database is more informative
	}
	f, err := fs.Open(db.OptionsFilename)
	if err != nil {
		return nil
	}
	text, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil
	}
	if err := p.CheckCompatibility(dir, string(text)); err != nil {
		return fmt.Errorf("file %s: %w: %w", db.OptionsFilename, err, ErrDamaged)
	}
	return nil
}

// openDB opens a database, and converts a panic, which corrupt files can cause, into ErrDamaged.
func openDB(dir string, o *pebble.Options) (db *pebble.DB, err error) {
	defer func() {
		if p := recover(); p != nil {
			db, err = nil, fmt.Errorf("open: %v: %w", p, ErrDamaged)
		}
	}()
	return pebble.Open(dir, o)
}

// pebbleOptions holds an engine's options and the block cache that all generations share.
type pebbleOptions struct {
	Options
	cache    *pebble.Cache
	readOnly bool
}

func (o pebbleOptions) pebble(fs vfs.FS) *pebble.Options {
	p := &pebble.Options{
		FS:                          storefs.WithMarkerSync(fs),
		Cache:                       o.cache,
		DisableWAL:                  true,
		MemTableSize:                o.MemTableBytes,
		MemTableStopWritesThreshold: 2,
		L0CompactionThreshold:       2 * mergedSublevels, // Pebble doubles the score of L0
		L0StopWritesThreshold:       stopWritesFiles,
		LBaseMaxBytes:               baseBytes,
		TargetFileSizes:             tableSizes(),
		BytesPerSync:                bytesPerSync,
		MaxOpenFiles:                cmp.Or(o.MaxOpenFiles, maxOpenFiles),
		MaxManifestFileSize:         maxManifestBytes,
		FormatMajorVersion:          pebbleFormat,
		ReadOnly:                    o.readOnly,
		Logger:                      pebbleLogger{o.Options},
		EventListener: &pebble.EventListener{
			BackgroundError: func(err error) { o.report(kindOf(err)) },
			// This callback must not block, and the default ends the process. Pebble also returns the error, so
			// BackgroundError or readError reports it.
			DataCorruption: func(pebble.DataCorruptionInfo) {},
		},
	}
	p.ApplyCompressionSettings(compressionSettings)
	for i := range p.Levels {
		p.Levels[i].BlockSize = blockBytes
		p.Levels[i].FilterPolicy = bloom.FilterPolicy(bloomBits)
	}
	return p
}

// pebbleLogger forwards Pebble's log messages. A fatal message ends the process.
type pebbleLogger struct{ o Options }

func (l pebbleLogger) Infof(format string, args ...any) {
	if l.o.OnMessage != nil {
		l.o.OnMessage(fmt.Sprintf(format, args...))
	}
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.o.report(fmt.Errorf("pebble: "+format, args...))
}

func (l pebbleLogger) Fatalf(format string, args ...any) {
	err := fmt.Errorf("pebble: "+format, args...)
	l.o.report(err)
	panic(err)
}

func (e *pebbleEngine) snapshot() (snapshot, error) {
	lookups := e.lookups.Load() // first, because a new filter lacks the keys that only older snapshots have
	s := e.db.NewSnapshot()
	return &pebbleReader{o: &e.o.Options, from: s, closer: s, lookups: lookups, counters: &e.counters}, nil
}

func (e *pebbleEngine) live() snapshot {
	return &pebbleReader{o: &e.o.Options, from: e.db, unflushed: &e.unflushed, lookups: e.lookups.Load(), counters: &e.counters}
}

func (e *pebbleEngine) apply(writes iter.Seq[*write]) (err error) {
	b := e.db.NewBatch()
	defer func() { err = errors.Join(err, b.Close()) }()
	var system []byte
	var deleted, size int
	defer func() { e.garbage.deleted.Add(int64(deleted)) }()
	for w := range writes {
		deleted += w.garbage()
		size += len(w.key) + len(w.value)
		switch {
		case !w.deleted:
			err = b.Set(w.key, w.value, nil)
		case len(w.before) > 0: // the size lets Pebble estimate the garbage, also after a restart
			err = b.DeleteSized(w.key, uint32(len(w.before)), nil)
		default:
			err = b.Delete(w.key, nil)
		}
		if err != nil {
			return err
		}
		e.unflushed.add(w.key)
		e.lookups.Load().add(w.key)
		if bytes.Equal(w.key, systemKey) {
			system = w.value
		}
	}
	e.counters.rows.Add(uint64(b.Count()))
	e.counters.bytes.Add(uint64(size))
	if err := b.Commit(pebble.NoSync); err != nil || system == nil {
		return err
	}
	e.fillLookups()
	return e.rotateFilter(system)
}

// rotateFilter drops flushed ids from the filter of unflushed ids once it is full.
func (e *pebbleEngine) rotateFilter(system []byte) error {
	if !e.unflushed.full() {
		return nil
	}
	sys, err := decodeSystem(system)
	if err != nil {
		return err
	}
	return e.unflushed.rotate(sys.Applied, func() (uint64, error) {
		row, ok, err := e.durable(systemKey)
		if err != nil || !ok {
			return 0, err
		}
		sys, err := decodeSystem(row)
		return sys.Applied, err
	})
}

func (e *pebbleEngine) durable(key []byte) (value []byte, ok bool, err error) {
	it, err := e.db.NewIter(&pebble.IterOptions{
		LowerBound: key, UpperBound: extend(key, 0), OnlyReadGuaranteedDurable: true,
	})
	if err != nil {
		return nil, false, err
	}
	defer func() { err = e.o.readError(cmp.Or(err, it.Close())) }()
	if !it.First() {
		return nil, false, it.Error()
	}
	v, err := it.ValueAndErr()
	return append([]byte(nil), v...), err == nil, err
}

func (e *pebbleEngine) retire() { e.endService() }

func (e *pebbleEngine) flush() error { return e.db.Flush() }

func (e *pebbleEngine) close() error {
	e.endService()
	e.background.Wait()
	e.draining.Wait()
	e.lookups.Load().retire()
	return e.db.Close()
}

func (e *pebbleEngine) checkpoint(name string) (frozen, error) {
	// Pebble copies the MANIFEST record by record, with new checksums.
	if err := e.verifyManifest(); err != nil {
		return nil, err
	}
	err := e.db.Checkpoint(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil, asCorruption(err)
	}
	if err != nil {
		return nil, kindOf(err)
	}
	return &pebbleFrozen{fs: e.fs, dir: name, cache: e.o.cache, o: e.o.Options}, nil
}

// pebbleReader reads a database or a snapshot of one. It pools idle iterators for reuse.
type pebbleReader struct {
	o         *Options
	from      pebble.Reader
	closer    io.Closer
	unflushed *unflushedIDs // set only in the writer's reader
	lookups   *lookupFilter
	counters  *operationCounters

	mu     sync.Mutex
	free   []*pebble.Iterator // guarded by mu: for ranges
	points []*pebble.Iterator // guarded by mu: for single keys, without bounds
	sought []*pebble.Iterator // guarded by mu: the same, for ids and derived rows
	filed  []*pebble.Iterator // guarded by mu: the same, skipping the memtables
}

// get seeks with a pooled iterator. That is several times cheaper than Pebble's Get, which creates one for each call.
func (r *pebbleReader) get(key []byte) ([]byte, bool, error) {
	r.counters.pointReads.Add(1)
	list := r.iteratorsFor(key)
	it, err := r.point(list)
	if err != nil {
		return nil, false, err
	}
	if !it.SeekPrefixGE(key) {
		if err := it.Error(); err != nil {
			it.Close() //nolint:errcheck // the same error again
			return nil, false, r.o.readError(err)
		}
		r.keep(list, it)
		return nil, false, nil
	}
	v, err := it.ValueAndErr()
	if err != nil {
		it.Close() //nolint:errcheck // the same error again
		return nil, false, r.o.readError(err)
	}
	v = append(make([]byte, 0, len(v)), v...)
	r.keep(list, it)
	return v, true, nil
}

// iteratorsFor returns the iterator pool for a key. The writer looks up ids to confirm their absence, so its iterators
// also use the filters of the last level, and skip the memtables where possible. Most derived rows that are
// read by key are absent too, because they are about to be written.
func (r *pebbleReader) iteratorsFor(key []byte) *[]*pebble.Iterator {
	switch {
	case key[0] == spaceDerived:
		return &r.sought
	case r.unflushed == nil || !isTracked(key):
		return &r.points
	case r.unflushed.skipMemtables(key):
		return &r.filed
	default:
		return &r.sought
	}
}

// point takes an iterator from a pool, or creates one if the pool is empty.
func (r *pebbleReader) point(list *[]*pebble.Iterator) (*pebble.Iterator, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(*list); n > 0 {
		it := (*list)[n-1]
		*list = (*list)[:n-1]
		return it, nil
	}
	if list == &r.points {
		return r.from.NewIter(nil)
	}
	return r.from.NewIter(&pebble.IterOptions{UseL6Filters: true, OnlyReadGuaranteedDurable: list == &r.filed})
}

func (r *pebbleReader) keep(list *[]*pebble.Iterator, it *pebble.Iterator) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*list = append(*list, it)
}

func (r *pebbleReader) lacks(prefix []byte) bool { return r.lookups.excludes(prefix) }

func (r *pebbleReader) open(k keyRange, reverse bool) (cursor, error) {
	r.mu.Lock()
	if n := len(r.free); n > 0 {
		it := r.free[n-1]
		r.free = r.free[:n-1]
		r.mu.Unlock()
		it.SetBounds(k.lower, k.upper)
		return &pebbleCursor{reader: r, it: it, reverse: reverse, inLookups: isLookup(k.lower)}, nil
	}
	r.mu.Unlock()
	it, err := r.from.NewIter(&pebble.IterOptions{LowerBound: k.lower, UpperBound: k.upper})
	if err != nil {
		return nil, err
	}
	return &pebbleCursor{reader: r, it: it, reverse: reverse, inLookups: isLookup(k.lower)}, nil
}

func (r *pebbleReader) close() error {
	r.mu.Lock()
	free := slices.Concat(r.free, r.points, r.sought, r.filed)
	r.free = nil
	r.points = nil
	r.sought = nil
	r.filed = nil
	r.mu.Unlock()
	var errs []error
	for _, it := range free {
		errs = append(errs, it.Close())
	}
	if r.closer != nil {
		errs = append(errs, r.closer.Close())
	}
	return errors.Join(errs...)
}

type pebbleCursor struct {
	reader  *pebbleReader
	it      *pebble.Iterator
	reverse bool
	// inLookups is set if the range is in the lookup index.
	inLookups bool
	steps     uint64
}

func (c *pebbleCursor) countSeek() {
	c.reader.counters.seeks.Add(1)
	if c.inLookups {
		c.reader.counters.lookupSeeks.Add(1)
	}
}

func (c *pebbleCursor) seek(key []byte) bool {
	c.countSeek()
	if c.reverse {
		return c.it.SeekLT(key)
	}
	return c.it.SeekGE(key)
}

func (c *pebbleCursor) first() bool {
	c.countSeek()
	if c.reverse {
		return c.it.Last()
	}
	return c.it.First()
}

func (c *pebbleCursor) next() bool {
	c.steps++
	if c.reverse {
		return c.it.Prev()
	}
	return c.it.Next()
}

func (c *pebbleCursor) key() []byte { return c.it.Key() }
func (c *pebbleCursor) err() error  { return c.reader.o.readError(c.it.Error()) }

func (c *pebbleCursor) value() ([]byte, error) {
	v, err := c.it.ValueAndErr()
	return v, c.reader.o.readError(err)
}

// close returns the iterator to the pool, unless it has failed.
func (c *pebbleCursor) close() {
	c.reader.counters.steps.Add(c.steps)
	if c.it.Error() != nil {
		_ = c.reader.o.readError(c.it.Close()) // the caller may not have called err
		return
	}
	c.reader.keep(&c.reader.free, c.it)
}

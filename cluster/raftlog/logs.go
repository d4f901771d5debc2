package raftlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
)

// Flags added to Raft's entry type in a [Place]. An entry's Data and Extensions are checksummed with different types,
// so that they cannot be swapped. The type of Data also records whether Extensions exist, so that their loss is
// detected.
const (
	hasExtensions = 0x40
	isExtensions  = 0x80
)

// ErrFull is wrapped by the error of a write that failed because the disk is full. No part of the write was committed.
var ErrFull = errors.New("disk is full")

var _ raft.LogStore = (*Logs)(nil)

// Options configure a [Logs] or a [Stable].
type Options struct {
	// File names the store in errors.
	File string
	// OnFault is called for errors that are fatal to the node: a corrupt value, or a write failure other than a full
	// disk. Such a write is not retried, because the state on disk is unknown. OnFault may be nil and must not block.
	OnFault func(error)
}

// Logs is a raft.LogStore that checksums every entry's Data and Extensions, and verifies them on read. The checksums
// also cover Index, Term and Type, but not AppendedAt, which is only informational. It is safe for concurrent use.
type Logs struct {
	// swap is write-locked to replace inner, and read-locked to use it.
	swap  sync.RWMutex
	inner raft.LogStore
	// renew replaces inner with a copy that has no remnants of deleted entries. It is nil if inner keeps no remnants.
	renew func() error
	// renewing serializes renew and Close. It is locked before swap.
	renewing sync.Mutex
	// changed is the lowest index stored or deleted since renew last reset it, ignoring deletions of a log prefix. It
	// is guarded by guard.writing.
	changed uint64
	// fileBytes returns the file's size. It is nil if renew is nil.
	fileBytes func() uint64
	options   Options
	keys      *keyring.Keyring
	guard     guard
	appended  atomic.Uint64
	sizes     sizes
	// encoder and compresses are nil without CompressWhen.
	encoder    *zstd.Encoder
	compresses func() bool
}

// NewLogs wraps inner with checksums. [Logs.Close] closes inner if it is an io.Closer.
func NewLogs(inner raft.LogStore, o Options) *Logs {
	return &Logs{inner: inner, options: o, guard: guard{file: o.File}}
}

// File names the log in errors.
func (l *Logs) File() string {
	l.swap.RLock()
	defer l.swap.RUnlock()
	return l.options.File
}

// FirstIndex is the index of the oldest entry, 0 when there is none.
func (l *Logs) FirstIndex() (uint64, error) {
	l.swap.RLock()
	defer l.swap.RUnlock()
	return l.edge("first index", l.inner.FirstIndex)
}

// LastIndex is the index of the newest entry, 0 when there is none.
func (l *Logs) LastIndex() (uint64, error) {
	l.swap.RLock()
	defer l.swap.RUnlock()
	return l.edge("last index", l.inner.LastIndex)
}

func (l *Logs) edge(what string, f func() (uint64, error)) (index uint64, err error) {
	err = l.guard.run(what, func() (err error) {
		index, err = f()
		return err
	})
	return index, l.named(what, err)
}

// GetLog reads the entry at index into log, or returns raft.ErrLogNotFound. For an unreadable entry, the error wraps
// [ErrDamaged] or [ErrUnsupported] and names the file and index.
func (l *Logs) GetLog(index uint64, log *raft.Log) error {
	l.swap.RLock()
	defer l.swap.RUnlock()
	what := fmt.Sprintf("log entry %d", index)
	var stored raft.Log
	err := l.guard.run(what, func() error { return l.inner.GetLog(index, &stored) })
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return raft.ErrLogNotFound
	case errors.Is(err, ErrDamaged):
		return l.report(err)
	case errors.Is(err, berrors.ErrDatabaseNotOpen): // a reader has outlived Close, which says nothing about the file
		return l.named(what, err)
	case err != nil:
		// The inner store has a value at this index but could not decode it.
		return l.report(fmt.Errorf("%s: %s: %v: %w", l.options.File, what, err, ErrDamaged))
	case stored.Index != index:
		return l.report(fmt.Errorf("%s: %s: the entry has index %d: %w", l.options.File, what, stored.Index, ErrDamaged))
	}
	opened, err := open(l.keys, &stored)
	if err != nil {
		return l.report(fmt.Errorf("%s: %s: %w", l.options.File, what, err))
	}
	*log = *opened
	return nil
}

// StoreLog stores one entry.
func (l *Logs) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs stores the entries in one transaction of the inner store. It neither retains nor modifies them.
func (l *Logs) StoreLogs(logs []*raft.Log) error {
	return l.withRoom(func() error { return l.storeLogs(logs) })
}

// withRoom runs write and, if the disk is full, retries once after any running rewrite has finished. The rewrite's
// temporary file may have used the last free space.
func (l *Logs) withRoom(write func() error) error {
	if err := write(); l.renew == nil || !errors.Is(err, ErrFull) {
		return err
	}
	l.renewing.Lock()
	defer l.renewing.Unlock()
	return write()
}

func (l *Logs) storeLogs(logs []*raft.Log) error {
	l.swap.RLock()
	defer l.swap.RUnlock()
	sealed := make([]*raft.Log, len(logs))
	bytes, lowest := uint64(0), uint64(unchanged)
	for i, log := range logs {
		s, err := l.encode(log)
		if err != nil {
			return fmt.Errorf("%s: encode log entry %d: %w", l.options.File, log.Index, err)
		}
		sealed[i], lowest = s, min(lowest, log.Index)
		bytes += storedBytes(log)
	}
	err := l.guard.write("store logs", func() error {
		l.changed = min(l.changed, lowest)
		return l.inner.StoreLogs(sealed)
	})
	if err != nil {
		return l.options.wrote(l.named("store logs", err))
	}
	for _, log := range logs {
		l.sizes.put(log.Index, storedBytes(log))
	}
	l.appended.Add(bytes)
	return nil
}

// DeleteRange removes the entries from low to high, both included. A long range at the start of a log on disk takes
// several transactions, because each maps the pages of its entries into memory. A crash between them leaves no gap.
func (l *Logs) DeleteRange(low, high uint64) error {
	parts := []indexRange{{low, high}}
	if l.renew != nil {
		parts = l.sizes.deletionSteps(low, high)
	}
	for _, p := range parts {
		if err := l.withRoom(func() error { return l.deleteRange(p.low, p.high) }); err != nil {
			return err
		}
	}
	return nil
}

func (l *Logs) deleteRange(low, high uint64) error {
	l.swap.RLock()
	defer l.swap.RUnlock()
	err := l.guard.write("delete range", func() error {
		if first, err := l.inner.FirstIndex(); err != nil || low > first {
			l.changed = min(l.changed, low)
		}
		return l.inner.DeleteRange(low, high)
	})
	if err != nil {
		return l.options.wrote(l.named("delete range", err))
	}
	l.sizes.drop(low, high)
	return nil
}

// unchanged is above every index.
const unchanged = math.MaxUint64

// Rewrite copies the log to a new file to purge entries deleted before the call: a bbolt file keeps deleted data in its
// free pages and never shrinks. The log stays available, blocking only while the final changes are copied. It is intact
// after an error, unless OnFault was called.
func (l *Logs) Rewrite() error {
	if l.renew == nil {
		return nil
	}
	l.renewing.Lock()
	defer l.renewing.Unlock()
	if err := l.guard.run("rewrite", l.renew); err != nil {
		return fmt.Errorf("rewrite the log: %w", err)
	}
	return nil
}

// Bloated reports whether the file exceeds large bytes, is over three quarters free, and holds no more than most bytes
// for [Logs.Rewrite] to copy.
func (l *Logs) Bloated(most, large uint64) bool {
	kept := l.RetainedBytes()
	return l.renew != nil && kept <= most && l.fileBytes() > max(large, 4*kept)
}

// AppendedBytes returns the total size of the framed values stored since the log was opened. It never decreases;
// subtract its value at a snapshot to get the bytes since then.
func (l *Logs) AppendedBytes() uint64 { return l.appended.Load() }

// RetainedBytes returns the size of the framed values in the log. Entries stored before the log was opened count only
// once [Logs.Verify] has read them.
func (l *Logs) RetainedBytes() uint64 { return l.sizes.sum() }

// Newest returns how many of the newest entries fit in bytes, measured as by RetainedBytes, and whether all entries
// fit.
func (l *Logs) Newest(bytes uint64) (entries uint64, all bool) { return l.sizes.newest(bytes) }

// Close closes the inner store.
func (l *Logs) Close() error {
	l.renewing.Lock()
	defer l.renewing.Unlock()
	l.swap.Lock()
	defer l.swap.Unlock()
	return closeInner(&l.guard, l.inner)
}

func (l *Logs) report(err error) error { return l.options.report(err) }

func (o Options) report(err error) error {
	if o.OnFault != nil {
		o.OnFault(err)
	}
	return err
}

// wrote classifies a write error. It wraps a full disk in [ErrFull], and reports any other error to OnFault.
func (o Options) wrote(err error) error {
	if err == nil || seeded.IgnoreLogWriteError {
		return nil
	}
	if isFull(err) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return o.report(err)
}

// isFull reports whether a write system call ran out of space or quota. bbolt has then rolled back the transaction, and
// the file is intact. A failed sync or truncate does not count, because it leaves the contents unknown.
func isFull(err error) bool {
	var failed *fs.PathError
	if !errors.As(err, &failed) || failed.Op != "write" {
		return false
	}
	return errors.Is(failed.Err, syscall.ENOSPC) || errors.Is(failed.Err, syscall.EDQUOT)
}

func (l *Logs) named(what string, err error) error {
	if err == nil || errors.Is(err, ErrDamaged) {
		return err
	}
	return fmt.Errorf("%s: %s: %w", l.options.File, what, err)
}

func seal(keys *keyring.Keyring, log *raft.Log) (*raft.Log, error) {
	return sealWithCodec(keys, log, NoCodec)
}

// sealWithCodec frames an entry whose Data is already encoded with a codec.
func sealWithCodec(keys *keyring.Keyring, log *raft.Log, codec uint8) (*raft.Log, error) {
	out := *log
	data, extensions := places(log, len(log.Extensions) > 0)
	var err error
	if out.Data, err = sealFrame(keys, data, log.Data, codec); err != nil {
		return nil, err
	}
	if len(log.Extensions) == 0 {
		out.Extensions = nil
		return &out, nil
	}
	out.Extensions, err = sealValue(keys, extensions, log.Extensions)
	return &out, err
}

func open(keys *keyring.Keyring, log *raft.Log) (*raft.Log, error) {
	out := *log
	data, extensions := places(log, len(log.Extensions) > 0)
	var err error
	if out.Data, err = openData(keys, data, log.Data); err != nil {
		return nil, err
	}
	if len(log.Extensions) == 0 {
		out.Extensions = nil
		return &out, nil
	}
	if out.Extensions, err = openValue(keys, extensions, log.Extensions); err != nil {
		return nil, fmt.Errorf("extensions: %w", err)
	}
	return &out, nil
}

func places(log *raft.Log, withExtensions bool) (data, extensions Place) {
	data = Place{Index: log.Index, Term: log.Term, Type: uint8(log.Type)}
	extensions = data
	extensions.Type |= isExtensions
	if withExtensions {
		data.Type |= hasExtensions
	}
	return data, extensions
}

func closeInner(g *guard, inner any) error {
	c, ok := inner.(io.Closer)
	if !ok {
		return nil
	}
	if err := g.run("close", c.Close); err != nil {
		return fmt.Errorf("close %s: %w", g.file, err)
	}
	return nil
}

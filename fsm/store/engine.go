package store

import (
	"bytes"
	"iter"
)

// keyRange is a half-open range of keys.
type keyRange struct{ lower, upper []byte }

// reader reads one state of the rows.
type reader interface {
	// get returns a value that the caller may keep but not change.
	get(key []byte) ([]byte, bool, error)
	// open returns a forward or reverse cursor over a range. It is unpositioned until the first seek or first.
	open(r keyRange, reverse bool) (cursor, error)
	// lacks reports whether it is known, without a read, that no key begins with a prefix of the lookup index.
	lacks(prefix []byte) bool
}

// cursor moves over rows in one direction.
type cursor interface {
	// seek moves to the first key at or after key, or in reverse to the last key before it, within the range.
	seek(key []byte) bool
	// first moves to the start of the range, in reverse to its end.
	first() bool
	// next advances the cursor. Call it only after a seek, first or next that returned true.
	next() bool
	// key and value are valid until the next move; copy them to retain them.
	key() []byte
	value() ([]byte, error)
	// err returns the error that made a move return false, or nil at the end of the range.
	err() error
	close()
}

// snapshot is a state that does not change. It may be used by several goroutines.
type snapshot interface {
	reader
	close() error
}

// engine is an ordered map from keys to values that changes in atomic batches.
type engine interface {
	// snapshot is the state after the last apply.
	snapshot() (snapshot, error)
	// live returns the writer's reader of the current state. Nothing is applied while it is open.
	live() snapshot
	// apply commits the writes atomically. Each key occurs once, and nearby keys arrive together.
	apply(writes iter.Seq[*write]) error
	// durable reads a row as it would be after a crash now, not counting a flush in progress.
	durable(key []byte) ([]byte, bool, error)
	// flush returns when all that was applied before would survive a crash.
	flush() error
	// checkpoint captures a state that includes the last flush. name is a directory that does not exist yet.
	checkpoint(name string) (frozen, error)
	// retire ends manual compactions and stops reporting corruption: another engine has replaced this one, and only old
	// snapshots still read it.
	retire()
	close() error
}

// frozen is an engine checkpoint: an immutable set of files to send.
type frozen interface {
	system() (System, error)
	files() ([]frozenFile, error)
	close() error
}

// write is one change of a batch.
type write struct {
	key, value []byte
	deleted    bool
	// void marks an entry that was rolled back or only read.
	void bool
	// before is the value before the batch, or nil if there was none. It is valid only if known is set.
	before []byte
	known  bool
	hash   uint64
	// repacked marks a write of the packer, which may move rows without freeing them. freed is the garbage of such a
	// write, or of a derived row: the writer computes it, because the row's size does not show it.
	repacked bool
	freed    int
}

// garbage returns about how many bytes a compaction can free because of the write.
func (w *write) garbage() int {
	switch {
	case w.repacked, w.key[0] == spaceDerived:
		return w.freed
	case w.deleted:
		return len(w.key) + len(w.before)
	default:
		return max(len(w.before)-len(w.value), 0)
	}
}

// isNoop reports whether the write changes nothing.
func (w *write) isNoop() bool {
	deletesAbsentRow := w.known && w.deleted && w.before == nil
	return w.void || deletesAbsentRow
}

// keepsValue reports whether a write sets a row to the value that it is known to have.
func (w *write) keepsValue() bool {
	return !w.deleted && w.before != nil && bytes.Equal(w.before, w.value)
}

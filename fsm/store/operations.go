//go:build !wasip1

package store

import "sync/atomic"

// Operations counts the reads and writes that have reached Pebble, including those of derived rows.
type Operations struct {
	// Rows are written or deleted; a pack is one. Bytes is the size of their keys and values.
	Rows, Bytes uint64
	// PointReads are reads of one key.
	PointReads uint64
	// Seeks position a cursor. LookupSeeks are those of them in the lookup index.
	Seeks, LookupSeeks uint64
	// Steps move a cursor to its next row. They are counted when the cursor is closed.
	Steps uint64
}

type operationCounters struct {
	rows, bytes, pointReads, seeks, lookupSeeks, steps atomic.Uint64
}

// Operations returns the counts since the store was opened or replaced by Install. It works only on disk.
func (s *Store) Operations() (counts Operations, err error) {
	err = withPebble(s, func(e *pebbleEngine) error {
		c := &e.counters
		counts = Operations{
			Rows: c.rows.Load(), Bytes: c.bytes.Load(),
			PointReads: c.pointReads.Load(), Seeks: c.seeks.Load(), LookupSeeks: c.lookupSeeks.Load(), Steps: c.steps.Load(),
		}
		return nil
	})
	return counts, err
}

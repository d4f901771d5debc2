//go:build !wasip1

package store

import "hash/maphash"

// unflushedIDs is a Bloom filter of the ids that may still be in a memtable. Any other id can be looked up in the
// SSTables alone, whose filters nearly always rule it out; searching the memtables, which have no filters, costs
// several times as much. Only the writer uses it. It has seen every write since the engine was opened, and with no
// write-ahead log the memtables are empty at that point.
//
// Flushed ids need not be tracked, so there are two filters, and the older one is cleared once all its ids are flushed.
type unflushedIDs struct {
	seed              maphash.Seed
	current, previous idFilter
	// capacity is the number of ids after which the filters are rotated; rotateAt is the count at which rotation is
	// next attempted.
	capacity, rotateAt int
}

// idFilter is a blocked Bloom filter: all bits of an id are in one cache line.
type idFilter struct {
	lines [][8]uint64
	ids   int
	// upTo is a log index at or after the last entry that added an id.
	upTo uint64
}

const (
	filterLines = 1 << filterLineBits
	// The high bits of a hash select the line, and the low bits select bits within it.
	filterLineBits = 13
	filterProbes   = 4
	// filterCapacity is at most two thirds of the ids that two memtables hold. At that load the false positive rate is
	// about 1 in 200.
	filterCapacity = 1 << 18
)

func newUnflushedIDs() unflushedIDs {
	return unflushedIDs{seed: maphash.MakeSeed(), capacity: filterCapacity, rotateAt: filterCapacity}
}

// isTracked reports whether a key is normally looked up only to confirm its absence, and the write cache's upper bound
// cannot be relied on for that.
func isTracked(key []byte) bool {
	switch class(key) {
	case spaceTenant + kindNodeID, spaceTenant + kindEdgeID:
		return true
	case spaceOutcome:
		return ascendingPrefixLen(key) == 0
	default:
		return false
	}
}

// add records the key of a write or a deletion.
func (y *unflushedIDs) add(key []byte) {
	if !isTracked(key) {
		return
	}
	if y.current.lines == nil {
		y.current.lines = make([][8]uint64, filterLines)
	}
	y.current.add(maphash.Bytes(y.seed, key))
}

// skipMemtables reports whether a key is certainly in no memtable.
func (y *unflushedIDs) skipMemtables(key []byte) bool {
	if !isTracked(key) {
		return false
	}
	h := maphash.Bytes(y.seed, key)
	return !y.current.has(h) && !y.previous.has(h)
}

// full reports whether it is time to call rotate.
func (y *unflushedIDs) full() bool { return y.current.ids >= y.rotateAt }

// rotate clears the older filter and swaps the two, unless the older one still has unflushed ids. applied is the last
// applied index; durable returns the last flushed index and is called only when needed.
func (y *unflushedIDs) rotate(applied uint64, durable func() (uint64, error)) error {
	y.rotateAt = y.current.ids + y.capacity/8
	if y.previous.ids > 0 {
		// The flushed index must exceed upTo, because one entry may span several batches.
		if in, err := durable(); err != nil || in <= y.previous.upTo {
			return err
		}
	}
	y.current, y.previous = y.previous, y.current
	y.previous.upTo = applied
	clear(y.current.lines)
	y.current.ids, y.rotateAt = 0, y.capacity
	return nil
}

func (f *idFilter) add(h uint64) {
	line := &f.lines[h>>(64-filterLineBits)]
	for range filterProbes {
		line[h>>6&7] |= 1 << (h & 63)
		h >>= 9
	}
	f.ids++
}

func (f *idFilter) has(h uint64) bool {
	if f.ids == 0 {
		return false
	}
	line := &f.lines[h>>(64-filterLineBits)]
	for range filterProbes {
		if line[h>>6&7]&(1<<(h&63)) == 0 {
			return false
		}
		h >>= 9
	}
	return true
}

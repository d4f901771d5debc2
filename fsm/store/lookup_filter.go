//go:build !wasip1

package store

import (
	"bytes"
	"hash/maphash"
	"sync/atomic"
)

const (
	// filteredPrefixBytes covers the tenant, the session and the first half of a lookup key. The second half may be a
	// sort key.
	filteredPrefixBytes = tenantPrefixBytes + 8 + 8
	// lookupFilterShare is the size of the block cache divided by that of the filter.
	lookupFilterShare = 32
	// rowsPerFill is how many stored rows one cursor adds to the filter. A cursor pins files, so it must not live long.
	rowsPerFill = 1024
)

// A lookupFilter is a Bloom filter of the lookup index. Most lookups of a write find nothing, and they are prefix scans,
// for which Pebble's filters are of no use. The filter has every key that any state has had since the engine was opened,
// so it serves all snapshots. Its size is fixed: in a very large store it excludes fewer lookups.
//
// It is safe for concurrent use, but one goroutine at a time calls fill.
type lookupFilter struct {
	seed  maphash.Seed
	size  int64
	words atomic.Pointer[[]atomic.Uint64] // nil until the first key
	// resume is where fill continues. complete is set once it has read the index of every tenant.
	resume   []byte
	complete atomic.Bool
	// filling is set while a goroutine other than the writer calls fill.
	filling atomic.Bool
}

func newLookupFilter(cacheBytes int64) *lookupFilter {
	return &lookupFilter{seed: maphash.MakeSeed(), size: max(cacheBytes/lookupFilterShare/8, 1), resume: []byte{spaceTenant}}
}

func isFiltered(key []byte) bool {
	return len(key) >= filteredPrefixBytes && isLookup(key)
}

// bits returns the word of a key, and its three bits in that word.
func (f *lookupFilter) bits(key []byte) (word, mask uint64) {
	h := maphash.Bytes(f.seed, key[:filteredPrefixBytes])
	return (h >> 18) % uint64(f.size), 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63)
}

// add records the key of a write before its commit. That includes a deletion, whose row an older snapshot still has
// and fill would miss.
func (f *lookupFilter) add(key []byte) {
	if !isFiltered(key) {
		return
	}
	if f.words.Load() == nil {
		f.words.CompareAndSwap(nil, new(make([]atomic.Uint64, f.size)))
	}
	word, mask := f.bits(key)
	(*f.words.Load())[word].Or(mask)
}

// fillLookups starts to fill the filter, unless it is complete or being filled. Only the writer calls it. A small index
// takes one step. A larger one is read in the background until the engine is replaced or closed. After a failed read,
// the next call resumes.
func (e *pebbleEngine) fillLookups() {
	f := e.lookups
	if f.complete.Load() || f.filling.Load() {
		return
	}
	step := func() (more bool) {
		rows := &pebbleReader{o: &e.o.Options, from: e.db, lookups: f, counters: &e.counters}
		more = e.inService.Err() == nil && f.fill(rows)
		e.o.report(closeSnapshot(rows))
		f.filling.Store(more)
		return more
	}
	if step() {
		e.background.Go(func() {
			for step() {
			}
		})
	}
}

// fill adds the next stored rows, and reports whether to continue. After a failed read the filter stays incomplete, so
// lookups still meet that error.
func (f *lookupFilter) fill(rows reader) bool {
	c, err := rows.open(prefixRange([]byte{spaceTenant}), false)
	if err != nil {
		return false
	}
	defer c.close()
	more := c.seek(f.resume)
	for n := 0; more && n < rowsPerFill; n++ {
		switch key := c.key(); {
		case len(key) < tenantPrefixBytes || key[tenantPrefixBytes-1] == kindLookup:
			f.add(key)
			more = c.next()
		case key[tenantPrefixBytes-1] < kindLookup:
			more = c.seek(extend(key[:tenantPrefixBytes-1], kindLookup))
		default:
			more = c.seek(successor(key[:tenantPrefixBytes-1]))
		}
	}
	if more {
		f.resume = bytes.Clone(c.key())
	}
	if !more && c.err() == nil {
		f.complete.Store(true)
	}
	return more
}

// excludes reports whether certainly no key begins with a prefix.
func (f *lookupFilter) excludes(prefix []byte) bool {
	if !isFiltered(prefix) || !f.complete.Load() {
		return false
	}
	words := f.words.Load()
	word, mask := f.bits(prefix)
	return words == nil || (*words)[word].Load()&mask != mask
}

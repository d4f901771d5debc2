//go:build !wasip1

package store

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"
)

const (
	// filteredPrefixBytes covers the tenant, the session and the first half of a lookup key. The second half may be a
	// sort key.
	filteredPrefixBytes = tenantPrefixBytes + 8 + 8
	// The filter takes between a 32nd and an eighth of the block cache's size. The memory plan allows for the first, and
	// the cache gives up the rest.
	smallestFilterShare = 32
	largestFilterShare  = 8
	filterWordBytes     = 8
	// keysPerWord is the load of a full filter, which passes about 4 % of the absent keys.
	keysPerWord = 8
	// tableBytesPerKey estimates the keys of a store of recorded calls from its size. A low estimate costs a second fill.
	tableBytesPerKey = 200
	// rowsPerFill is how many stored rows one cursor adds to the filter. A cursor pins files, so it must not live long.
	rowsPerFill = 1024
)

// A lookupFilter is a Bloom filter of the lookup index. Most lookups of a write find nothing, and they are prefix scans,
// for which Pebble's filters are of no use. The filter has every key that any state has had while it was the engine's filter,
// so it serves the snapshots that were taken in that time. A full filter is replaced, and then excludes nothing.
//
// It is safe for concurrent use, but one goroutine at a time calls fill.
type lookupFilter struct {
	seed  maphash.Seed
	size  int64                           // in words
	words atomic.Pointer[[]atomic.Uint64] // nil until the first key
	// canGrow is false at the largest size.
	canGrow bool
	// keys counts the keys that set a bit. keysWhenFilled is that count at the end of fill.
	keys, keysWhenFilled atomic.Int64
	// releaseCache returns the filter's memory to the block cache.
	releaseCache func()
	// resume is where fill continues. complete is set once it has read the index of every tenant.
	resume   []byte
	complete atomic.Bool
	// filling is set while a goroutine other than the writer calls fill.
	filling atomic.Bool
}

// newLookupFilter returns an empty filter for twice the given number of keys, as far as the size of the cache allows.
func newLookupFilter(o pebbleOptions, keys int64) *lookupFilter {
	smallest := max(o.CacheBytes/smallestFilterShare/filterWordBytes, 1)
	largest := max(o.CacheBytes/largestFilterShare/filterWordBytes, 1)
	f := &lookupFilter{
		seed:         maphash.MakeSeed(),
		size:         min(max(2*keys/keysPerWord, smallest), largest),
		resume:       []byte{spaceTenant},
		releaseCache: func() {},
	}
	f.canGrow = f.size < largest
	if f.size > smallest {
		f.releaseCache = sync.OnceFunc(o.cache.Reserve(int(f.size-smallest) * filterWordBytes))
	}
	return f
}

// estimateLookupKeys returns the number of keys to expect in the first filter. A read-only engine never fills it.
func (e *pebbleEngine) estimateLookupKeys() int64 {
	if e.o.readOnly {
		return 0
	}
	return e.db.Metrics().Total().TablesSize / tableBytesPerKey
}

// needsReplacement reports whether the filter is full, and a new one may exclude more. At the largest size, a new one
// only drops the deleted keys, so it waits until the keys have doubled. That keeps the scans in proportion to the writes.
func (f *lookupFilter) needsReplacement() bool {
	keys := f.keys.Load()
	isFull := keys > f.size*keysPerWord
	hasDoubled := f.complete.Load() && keys > 2*f.keysWhenFilled.Load()
	return isFull && (f.canGrow || hasDoubled)
}

// retire makes the filter exclude nothing. A reader may have taken it for a snapshot that has later writes.
func (f *lookupFilter) retire() {
	f.complete.Store(false)
	f.releaseCache()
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
	before := (*f.words.Load())[word].Or(mask)
	if before&mask != mask {
		f.keys.Add(1)
	}
}

// fillLookups replaces a full filter, and starts to fill an incomplete one. Only the writer calls it, between commits.
// A small index takes one step. A larger one is read in the background until the engine is replaced or closed. After a
// failed read, the next call resumes.
func (e *pebbleEngine) fillLookups() {
	f := e.lookups.Load()
	if f.filling.Load() {
		return
	}
	if f.needsReplacement() {
		f.retire()
		f = newLookupFilter(e.o, f.keys.Load())
		e.lookups.Store(f)
	}
	if f.complete.Load() {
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
		f.keysWhenFilled.Store(f.keys.Load())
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

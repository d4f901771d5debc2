package search

import (
	"hash/maphash"
	"sync/atomic"
)

// knownWords has the terms of recent words, for all analyzers: stemming costs ten times as much as the rest of analysis.
var knownWords = wordCache{seed: maphash.MakeSeed()}

// A wordCache maps the hash of a word as written to its term, with the traits in the lowest byte. It needs no lock: an
// entry holds the key XOR the term, so one that another goroutine has half written matches no key.
type wordCache struct {
	seed    maphash.Seed
	entries [1 << 16]struct{ check, term atomic.Uint64 }
}

func (c *wordCache) keyOf(word string) uint64 { return maphash.String(c.seed, word) }

func (c *wordCache) get(key uint64) (_ term, found bool) {
	entry := &c.entries[uint16(key)]
	t := entry.term.Load()
	return term(t), entry.check.Load() == key^t
}

func (c *wordCache) put(key uint64, t term) {
	entry := &c.entries[uint16(key)]
	entry.term.Store(uint64(t))
	entry.check.Store(key ^ uint64(t))
}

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

// listStride separates the keys of a list's terms. It exceeds what callers add to the key of a word.
const listStride = 64

// putList stores up to 255 terms. Each entry has their number in its lowest byte.
func (c *wordCache) putList(key uint64, terms []term) {
	if len(terms) == 0 {
		c.put(key, 0)
	}
	for i, t := range terms {
		c.put(key+uint64(i)*listStride, t|term(len(terms)))
	}
}

// getList appends the terms that putList stored. It finds none if other words have replaced one of them.
func (c *wordCache) getList(terms []term, key uint64) (_ []term, found bool) {
	for i := uint64(0); ; i++ {
		entry, found := c.get(key + i*listStride)
		count := uint64(entry &^ termMask)
		if !found || count == 0 {
			return terms, found
		}
		terms = append(terms, entry&termMask)
		if i+1 == count {
			return terms, true
		}
	}
}

package search

// This file caches how many documents of a segment have a word, so that a search reads only the segments that can have
// a hit.

import (
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// A count takes the low countBits of its countBytes. The other bits are the stamp of its segment.
	countBytes = 8
	countBits  = 24
	countMask  = 1<<countBits - 1
	// countEntryBytes is the overhead of a word in the cache.
	countEntryBytes = 96
	// spareCounts leaves room for new segments.
	spareCounts = 8
)

// A CountCache has the document counts of recent words and labels, one for each segment. A count is valid while its
// segment has the same stamp, so the readers of all snapshots of one [derived.Generation] share it. Its keys are hashes.
type CountCache struct {
	seed     maphash.Seed
	maxBytes int

	mu         sync.Mutex
	generation derived.Generation // guarded by mu
	// When recent has half of maxBytes, it replaces older.
	recent, older map[countKey]counts // guarded by mu
	recentBytes   int                 // guarded by mu
}

type countKey struct {
	tenant graph.Tenant
	terms  uint64
}

// counts has an element for each segment, in the order of the directory. It is nil for postings that are not cached.
type counts []atomic.Uint64

// NewCountCache returns a cache of about maxBytes.
func NewCountCache(maxBytes int) *CountCache {
	return &CountCache{seed: maphash.MakeSeed(), maxBytes: maxBytes, recent: map[countKey]counts{}}
}

// Advance empties the cache if a generation is newer than that of its counts.
func (c *CountCache) Advance(generation derived.Generation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceLocked(generation)
}

func (c *CountCache) advanceLocked(generation derived.Generation) {
	if generation > c.generation {
		c.generation = generation
		c.recent = map[countKey]counts{}
		c.older = nil
		c.recentBytes = 0
	}
}

// of returns the counts of the documents that have all of some terms or, with alternatives, any of them.
func (c *CountCache) of(x *index, terms []term, alternatives bool) counts {
	size := (len(x.segments)+spareCounts)*countBytes + countEntryBytes
	if c == nil || len(terms) == 0 || size > c.maxBytes/2 {
		return nil
	}
	var h maphash.Hash
	h.SetSeed(c.seed)
	maphash.WriteComparable(&h, alternatives && len(terms) > 1)
	for _, t := range terms {
		maphash.WriteComparable(&h, t)
	}
	key := countKey{x.tx.Tenant, h.Sum64()}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceLocked(x.generation)
	if x.generation == derived.UnknownGeneration || x.generation < c.generation {
		return nil
	}
	known := c.recent[key]
	if len(known) >= len(x.segments) {
		return known
	}
	if known == nil {
		known = c.older[key]
	}
	grown := make(counts, len(x.segments)+spareCounts)
	for i := range min(len(known), len(grown)) {
		grown[i].Store(known[i].Load())
	}
	if c.recentBytes+size > c.maxBytes/2 {
		c.older = c.recent
		c.recent = map[countKey]counts{}
		c.recentBytes = 0
	}
	c.recent[key] = grown
	c.recentBytes += size
	return grown
}

// changeStamp gives a rewritten segment a new stamp, even if it keeps its size. latest is only an upper bound of the
// segment's times, and never falls.
func (s *segment) changeStamp() {
	if s.latest < math.MaxInt64 {
		s.latest++
	}
}

// stamp is a hash of the segment's directory entry, in the bits above countBits. It is 0 if changeStamp cannot change it.
func (s *segment) stamp() (h uint64) {
	if s.latest == math.MaxInt64 {
		return 0
	}
	for _, v := range [...]uint64{s.id, uint64(s.first), s.docs, s.removed, s.bytes, uint64(s.earliest), uint64(s.latest)} {
		h = mix(h+v) * fnvPrime
	}
	return h&^countMask | 1<<countBits
}

// listIn returns the union of some lists of a segment, cut to x.own, and the number of documents in the whole union. With a
// known count, it reads the lists only if it needs their documents, and cuts them before it unites them.
func (x *index) listIn(i int, known counts, listsOf func(segment int) ([]list, error)) (_ list, docs int, _ error) {
	stamp := x.segments[i].stamp()
	isCached := known != nil && stamp != 0
	isCounted := false
	if isCached {
		entry := known[i].Load()
		docs = int(entry & countMask)
		isCounted = entry&^countMask == stamp
	}
	if isCounted && (docs == 0 || !x.hasOwn(i)) {
		return list{}, docs, nil
	}
	lists, err := listsOf(i)
	if err != nil {
		return list{}, 0, err
	}
	if isCounted && x.own != nil {
		for n, l := range lists {
			lists[n] = l.only(x.own[i])
		}
		return unite(lists), docs, nil
	}
	l := unite(lists)
	if isCached && l.docs <= countMask {
		known[i].Store(stamp | uint64(l.docs))
	}
	if x.own == nil {
		return l, l.docs, nil
	}
	return l.only(x.own[i]), l.docs, nil
}

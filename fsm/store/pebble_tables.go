//go:build !wasip1

package store

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// This file decides where tables end and how they are compressed.

// tableSizes returns the target size of a table in L0, in the base level, and in each level below that. A purge rewrites
// whole tables, so they are smaller than Pebble's default.
func tableSizes() [7]int64 {
	return [...]int64{2 << 20, 1 << 20, 2 << 20, 8 << 20, 16 << 20, 32 << 20, 64 << 20}
}

// minZstdGainPercent is how much smaller than the fast codec Zstandard must make a block. On recorded calls it gains
// about 20 %, so Pebble's default of 20 would reject most of their blocks.
const minZstdGainPercent = 10

// compressionSettings are the same for all levels. Nodes have ascending keys, so Pebble moves most of their tables down
// without rewriting them, and they keep the compression of their flush.
func compressionSettings() pebble.DBCompressionSettings {
	profile := *block.BalancedCompression
	profile.AdaptiveReductionCutoffPercent = minZstdGainPercent
	return pebble.UniformDBCompressionSettings(&profile)
}

// spanPolicy limits Zstandard to the nodes of the default tenant, and to the other tenants. Its blocks take 50 times as
// long to decode as those of the fast codec, and it gains little on ids and indexes. There are few spans, because each
// gets its own tables.
func spanPolicy(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	nodes, others := tenantKey(graph.DefaultTenant, kindNode, 0), tenantKey(graph.DefaultTenant, kindNodeID, 0)
	fast := pebble.SpanPolicy{PreferFastCompression: true}
	switch {
	case bytes.Compare(start, nodes) < 0:
		return fast, nodes, nil
	case bytes.Compare(start, others) < 0:
		return pebble.SpanPolicy{}, others, nil
	}
	if rest := successor(others[:len(others)-1]); bytes.Compare(start, rest) < 0 {
		return fast, rest, nil
	}
	if derived := []byte{spaceDerived}; bytes.Compare(start, derived) < 0 {
		return pebble.SpanPolicy{}, derived, nil
	}
	return fast, nil, nil
}

// kindEnd returns the end of a key's kind of rows. Most kinds grow at one end, so a table with the new rows of two kinds
// overlaps all older tables between them, and its compaction rewrites those. The result is nil for the tenants other than
// the default one. They share their tables, because there may be thousands.
func kindEnd(key []byte) []byte {
	prefix := kindPrefix(key)
	defaultTenant := tenantKey(graph.DefaultTenant, 0, 0)[:tenantPrefixBytes-1]
	switch {
	case len(prefix) == 1 && prefix[0] < spaceTenant,
		len(prefix) == 2 && prefix[0] == spaceDerived,
		len(prefix) == tenantPrefixBytes && bytes.HasPrefix(prefix, defaultTenant):
		return successor(prefix)
	}
	return nil
}

// minFlushBytesByKind is the average size of a flush, in the memtable, from which tables end at each kind of rows. Tables
// that overlap nothing are never merged again, so smaller flushes would make their number follow the flushes, not the data.
const minFlushBytesByKind = 16 << 20

// maxBoundaries bounds the additional tables of one flush while tables are aligned.
const maxBoundaries = 1024

// tableBoundaries decides where new tables end, besides the ends of spanPolicy.
type tableBoundaries struct {
	keys       atomic.Pointer[[]string] // sorted; set while tables are aligned
	flushBytes atomic.Uint64            // moving average of the sizes of flushes
}

// noteFlush is called at the start of each flush, one at a time.
func (b *tableBoundaries) noteFlush(flush pebble.FlushInfo) {
	b.flushBytes.Store((3*b.flushBytes.Load() + flush.InputBytes) / 4)
}

func (b *tableBoundaries) spanPolicy(start []byte) (pebble.SpanPolicy, []byte, error) {
	policy, end, err := spanPolicy(start)
	if isPadding(start) {
		return policy, extend(start, 0), err
	}
	if next := kindEnd(start); next != nil && b.flushBytes.Load() >= minFlushBytesByKind {
		end = earlier(end, next)
	}
	if keys := b.keys.Load(); keys != nil {
		next, _ := slices.BinarySearch(*keys, string(start)+"\x00")
		if next < len(*keys) && (end == nil || (*keys)[next] < string(end)) {
			end = []byte((*keys)[next])
		}
	}
	return policy, end, err
}

// AlignTables makes new tables end where the present ones begin, until stop is called. A table of a few scattered
// deletions would otherwise overlap all tables between them, and its compaction would rewrite those too. Call it before
// the flush that precedes a [Store.Purge]. It changes only the cost, and does nothing in memory.
func (s *Store) AlignTables() (stop func()) {
	stop = func() {}
	_ = withPebble(s, func(e *pebbleEngine) error { // Purge reports the same errors
		levels, err := e.db.SSTables()
		var keys []string
		tables := slices.Concat(levels...)
		for group := range slices.Chunk(tables, len(tables)/maxBoundaries+1) {
			keys = append(keys, string(group[0].Smallest.UserKey))
		}
		slices.Sort(keys)
		e.boundaries.keys.Store(&keys)
		stop = func() { e.boundaries.keys.Store(nil) }
		return err
	})
	return stop
}

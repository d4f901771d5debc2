//go:build !wasip1

package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// SpaceUsage is the disk usage of a keyspace.
type SpaceUsage struct {
	// Space is its name, as [Space] gives it.
	Space string
	// Graph is set for the graph's records, id lookups, indexes and counters. It is false for the feed, idempotency
	// records, tombstones and system rows.
	Graph bool
	// Bytes is the size of the blocks that hold its rows. A block shared by two keyspaces counts toward both.
	Bytes uint64
}

// Bytes returns the disk usage of the store.
func (s *Store) Bytes() (bytes uint64, err error) {
	err = withPebble(s, func(e *pebbleEngine) error { bytes = e.db.Metrics().DiskSpaceUsage(); return nil })
	return bytes, err
}

// DiskUsage estimates the disk usage by keyspace; the graph's keyspaces cover only tenant t. Unflushed rows are not
// counted.
func (s *Store) DiskUsage(t graph.Tenant) (all []SpaceUsage, err error) {
	err = withPebble(s, func(e *pebbleEngine) error {
		for _, prefix := range spacePrefixes(t) {
			bytes, err := e.db.EstimateDiskUsage(prefix, successor(prefix))
			if err != nil {
				return fmt.Errorf("disk usage: %w", e.o.readError(err))
			}
			all = append(all, SpaceUsage{Space: Space(prefix), Graph: prefix[0] == spaceTenant, Bytes: bytes})
		}
		return nil
	})
	return all, err
}

// spacePrefixes returns the key prefixes that DiskUsage reports, in order.
func spacePrefixes(t graph.Tenant) [][]byte {
	var all [][]byte
	for _, space := range []byte{spaceSystem, spaceFeed, spaceTenantFeed, spaceOutcome, spaceExpiry, spaceTombstone} {
		all = append(all, []byte{space})
	}
	for kind := byte(kindNode); kind <= kindInvocations; kind++ {
		all = append(all, slices.Clip(tenantKey(t, kind, 0)))
	}
	return append(all, slices.Clip(tenantKey(t, kindLookup, 0)))
}

// errNoDisk is returned by operations that need an on-disk store.
var errNoDisk = errors.New("the store is in memory")

// withPebble calls do with the on-disk engine. No method of Store may name that type: every package that imports this one
// would then compile the generic code of Pebble again.
func withPebble(s *Store, do func(*pebbleEngine) error) error {
	g, err := s.acquire()
	if err != nil {
		return err
	}
	defer s.release(g)
	if e, ok := g.engine.(*pebbleEngine); ok {
		return do(e)
	}
	return errNoDisk
}

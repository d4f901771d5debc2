//go:build !wasip1

package store

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// SpaceUsage is what the rows of a keyspace take on disk.
type SpaceUsage struct {
	// Space is its name, as [Space] gives it.
	Space string
	// Graph says that it belongs to the graph: records, the ids and indexes that find them, counters. The feed, what is
	// remembered of requests, what waits to be swept and the system's own row do not.
	Graph bool
	// Bytes are those of the blocks in which its rows lie; where two keyspaces meet in a block each has a part of it.
	Bytes uint64
}

// CompactAll rewrites the whole store, so that it has no row twice and none that was deleted before the oldest state that is still read. It takes as long as reading and
// writing everything, and as much room, and needs a store that Open has opened on disk.
func (s *Store) CompactAll(ctx context.Context) error {
	return s.withPebble(func(e *pebbleEngine) error {
		if err := e.flush(); err != nil {
			return fmt.Errorf("compact: %w", err)
		}
		if err := e.db.Compact(ctx, []byte{0}, []byte{0xff}, true); err != nil {
			return fmt.Errorf("compact: %w", err)
		}
		s.dropReadState()
		return nil
	})
}

// Stir writes a row of each file anew, as it is, so that the next CompactAll reaches every file: a compaction passes over those that nothing newer overlaps, and they
// may still have what was deleted while somebody read an older state. Like a Batch it is for who writes.
func (s *Store) Stir() error {
	return s.withPebble(func(e *pebbleEngine) (err error) {
		levels, err := e.db.SSTables()
		if err != nil {
			return fmt.Errorf("files of the store: %w", err)
		}
		b := e.db.NewBatch()
		defer func() { err = errors.Join(err, b.Close()) }()
		for _, tables := range levels {
			for _, t := range tables {
				if err := rewrite(e.db, b, t.Smallest.UserKey); err != nil {
					return fmt.Errorf("row %s: %w", Describe(t.Smallest.UserKey), err)
				}
			}
		}
		return b.Commit(pebble.NoSync)
	})
}

// rewrite writes a row as it is; of one that is gone, that it is.
func rewrite(db *pebble.DB, b *pebble.Batch, key []byte) error {
	value, closer, err := db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return b.Delete(key, nil)
	}
	if err != nil {
		return err
	}
	return errors.Join(b.Set(key, value, nil), closer.Close())
}

// Bytes is what the store takes on disk.
func (s *Store) Bytes() (bytes uint64, err error) {
	err = s.withPebble(func(e *pebbleEngine) error { bytes = e.db.Metrics().DiskSpaceUsage(); return nil })
	return bytes, err
}

// Outdated is how many files are still on disk that no compaction has left in use: the system removes them in a moment, or when those who read an old state are done.
func (s *Store) Outdated() (files uint64, err error) {
	s.dropReadState() // Pebble may have compacted by itself since the state was made
	err = s.withPebble(func(e *pebbleEngine) error {
		t := e.db.Metrics().Table
		files = uint64(t.ObsoleteCount) + uint64(t.ZombieCount)
		return nil
	})
	return files, err
}

// DiskUsage tells what every keyspace takes on disk, those of one tenant in the tenants' part. What was not flushed has no
// bytes yet.
func (s *Store) DiskUsage(t graph.Tenant) (all []SpaceUsage, err error) {
	err = s.withPebble(func(e *pebbleEngine) error {
		for _, prefix := range spacePrefixes(t) {
			bytes, err := e.db.EstimateDiskUsage(prefix, successor(prefix))
			if err != nil {
				return fmt.Errorf("disk usage: %w", err)
			}
			all = append(all, SpaceUsage{Space: Space(prefix), Graph: prefix[0] == spaceTenant, Bytes: bytes})
		}
		return nil
	})
	return all, err
}

// spacePrefixes are the beginnings of the keys of all keyspaces, in order.
func spacePrefixes(t graph.Tenant) [][]byte {
	var all [][]byte
	for _, space := range []byte{spaceSystem, spaceFeed, spaceTenantFeed, spaceOutcome, spaceExpiry, spaceDoomed} {
		all = append(all, []byte{space})
	}
	for kind := byte(kindNode); kind <= kindInvocations; kind++ {
		all = append(all, slices.Clip(tenantKey(t, kind, 0)))
	}
	return all
}

// errNoDisk refuses what only a store on disk can do.
var errNoDisk = errors.New("the store is in memory")

func (s *Store) withPebble(do func(*pebbleEngine) error) error {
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

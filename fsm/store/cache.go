package store

// CacheStats holds block cache statistics since the store was opened.
type CacheStats struct {
	// Hits counts the blocks found in the cache, and Misses those read from disk.
	Hits, Misses int64
	// Bytes is the current size of the cache.
	Bytes int64
}

// Cache returns the block cache statistics. They are zero for the in-memory engine, which has no cache.
func (s *Store) Cache() CacheStats {
	g, err := s.acquire()
	if err != nil {
		return CacheStats{}
	}
	defer s.release(g)
	if cached, ok := g.engine.(interface{ cache() CacheStats }); ok {
		return cached.cache()
	}
	return CacheStats{}
}

// L0Tables returns the number of tables in Pebble's level 0. It is zero for the in-memory engine.
func (s *Store) L0Tables() int64 {
	g, err := s.acquire()
	if err != nil {
		return 0
	}
	defer s.release(g)
	if leveled, ok := g.engine.(interface{ l0Tables() int64 }); ok {
		return leveled.l0Tables()
	}
	return 0
}

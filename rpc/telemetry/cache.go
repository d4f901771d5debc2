package telemetry

// Cache holds a cache's statistics since the start.
type Cache struct{ Hits, Requests, Bytes int64 }

// newCacheMetrics reads the cache of this node's store at each scrape.
func newCacheMetrics(read func() Cache) *collector {
	c := &collector{note: " Node-local; 0 for an in-memory store."}
	hits := c.desc("cache_hits_total", "Block cache hits of the store.")
	requests := c.desc("cache_requests_total", "Block cache lookups of the store.")
	bytes := c.desc("cache_size_bytes", "Size of the store's block cache.")
	c.collect = func(to sink) {
		now := read()
		to.counter(hits, float64(now.Hits))
		to.counter(requests, float64(now.Requests))
		to.gauge(bytes, float64(now.Bytes))
	}
	return c
}

// newL0Gauge reads the number of tables in level 0 of this node's store at each scrape.
func newL0Gauge(read func() int64) *collector {
	c := &collector{note: " Node-local; 0 for an in-memory store."}
	tables := c.desc("store_l0_tables", "Tables in level 0 of the store.")
	c.collect = func(to sink) { to.gauge(tables, float64(read())) }
	return c
}

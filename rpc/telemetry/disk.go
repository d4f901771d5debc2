package telemetry

// Disk is a node's disk usage in bytes, and the corruption found on it.
type Disk struct {
	Free, Reserve, Ballast uint64
	// Refusing is set while the node refuses writes.
	Refusing bool
	// DamagedStores were moved aside and are still there.
	DamagedStores int
	// Corrupt: the store in use is known to be corrupt.
	Corrupt bool
	// Refills counts the corrupt stores that a peer's copy has replaced, and ScrubbedBytes what scrubs have verified.
	Refills, ScrubbedBytes uint64
	// ScrubbedAt is when a scrub last found no corruption, in Unix seconds, or 0.
	ScrubbedAt int64
}

// newDiskMetrics reads the disk of this node at each scrape.
func newDiskMetrics(read func() Disk) *collector {
	c := &collector{note: " Node-local."}
	free := c.desc("disk_free_bytes", "Free space on the disk of the data directory, sampled every second.")
	reserve := c.desc("disk_reserve_bytes", "Free space below which writes are refused.")
	ballast := c.desc("disk_ballast_bytes", "Size of the ballast file, which is released for the store when the disk is full.")
	refusing := c.desc("disk_refusing", "1 while writes are refused because the disk is too full.")
	damaged := c.desc("damaged_stores", "Corrupt stores that were moved aside and are still in the data directory.")
	corrupt := c.desc("store_corrupt", "1 while the store is known to be corrupt.")
	refills := c.desc("store_refills_total", "Corrupt stores that were replaced with a copy from a peer.")
	scrubbed := c.desc("store_scrub_bytes_total", "Bytes of the store's tables that the background scrub has verified.")
	scrubbedAt := c.desc("store_scrub_timestamp_seconds", "When a scrub last found no corruption; 0 if none has since the start.")
	c.collect = func(to sink) {
		now := read()
		to.gauge(free, float64(now.Free))
		to.gauge(reserve, float64(now.Reserve))
		to.gauge(ballast, float64(now.Ballast))
		to.gauge(refusing, truth(now.Refusing))
		to.gauge(damaged, float64(now.DamagedStores))
		to.gauge(corrupt, truth(now.Corrupt))
		to.counter(refills, float64(now.Refills))
		to.counter(scrubbed, float64(now.ScrubbedBytes))
		to.gauge(scrubbedAt, float64(now.ScrubbedAt))
	}
	return c
}

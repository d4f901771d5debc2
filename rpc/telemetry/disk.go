package telemetry

import "github.com/prometheus/client_golang/prometheus"

// Disk is how full the disk of a node is, bytes, and what was found damaged on it.
type Disk struct {
	Free, Reserve, Ballast uint64
	// Refusing: the node takes no writes.
	Refusing bool
	// DamagedStores were moved aside and are still there.
	DamagedStores int
}

// diskMetrics read the disk of this node when they are scraped.
type diskMetrics struct {
	read                                      func() Disk
	free, reserve, ballast, refusing, damaged *prometheus.Desc
}

func newDiskMetrics(read func() Disk) *diskMetrics {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(namespace+"_"+name, help+" Node-local.", nil, nil)
	}
	return &diskMetrics{
		read:     read,
		free:     desc("disk_free_bytes", "Free space on the disk of the data directory, sampled every second."),
		reserve:  desc("disk_reserve_bytes", "Free space below which writes are refused."),
		ballast:  desc("disk_ballast_bytes", "Size of the ballast file, which is released for the store when the disk is full."),
		refusing: desc("disk_refusing", "1 while writes are refused because the disk is too full."),
		damaged:  desc("damaged_stores", "Corrupt stores that were moved aside and are still in the data directory."),
	}
}

// Describe tells Prometheus what comes.
func (d *diskMetrics) Describe(to chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{d.free, d.reserve, d.ballast, d.refusing, d.damaged} {
		to <- desc
	}
}

// Collect reads the disk.
func (d *diskMetrics) Collect(to chan<- prometheus.Metric) {
	now := d.read()
	gauge := func(desc *prometheus.Desc, value float64) {
		to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value)
	}
	gauge(d.free, float64(now.Free))
	gauge(d.reserve, float64(now.Reserve))
	gauge(d.ballast, float64(now.Ballast))
	refusing := 0.0
	if now.Refusing {
		refusing = 1
	}
	gauge(d.refusing, refusing)
	gauge(d.damaged, float64(now.DamagedStores))
}

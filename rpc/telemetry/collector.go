package telemetry

import "github.com/prometheus/client_golang/prometheus"

// A collector sends metrics whose values it reads at each scrape.
type collector struct {
	// prefix goes before each name, and note after each help text.
	prefix, note string
	descs        []*prometheus.Desc
	collect      func(to sink)
}

func (c *collector) desc(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc(namespace+"_"+c.prefix+name, help+c.note, labels, nil)
	c.descs = append(c.descs, d)
	return d
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(to chan<- prometheus.Metric) { c.collect(to) }

// A sink takes the metrics of one scrape.
type sink chan<- prometheus.Metric

func (to sink) gauge(d *prometheus.Desc, value float64, labels ...string) {
	to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
}

func (to sink) counter(d *prometheus.Desc, value float64) {
	to <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, value)
}

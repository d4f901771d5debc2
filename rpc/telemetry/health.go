package telemetry

import (
	"iter"

	"github.com/prometheus/client_golang/prometheus"
)

// NewHealthGauges returns the gauges of a node's health state. checks yields the name and the result of each check.
func NewHealthGauges(checks func() iter.Seq2[string, error]) prometheus.Collector {
	c := &collector{prefix: "health_", note: onThisNode}
	passing := c.desc("check", "1 if a check of the node's health state passes, else 0.", "check")
	c.collect = func(to sink) {
		for name, err := range checks() {
			value := 0.0
			if err == nil {
				value = 1
			}
			to.gauge(passing, value, name)
		}
	}
	return c
}

package alert

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Collector exports the number of open alerts.
type Collector struct{ Alerts *Service }

// Describe sends nothing, which lets the registry accept the series as they come.
func (Collector) Describe(chan<- *prometheus.Desc) {}

// Collect sends a gauge for each active tenant and measure. It reads local state, so it needs no leader.
func (c Collector) Collect(to chan<- prometheus.Metric) {
	if !c.Alerts.config.IsOn() { // nothing would end an open alert
		return
	}
	if err := c.collect(to); err != nil {
		c.Alerts.Engine.Logger.Debug("the gauges of some alerts are missing", "error", err)
	}
}

func (c Collector) collect(to chan<- prometheus.Metric) error {
	tenants, err := c.Alerts.activeTenants()
	if err != nil {
		return err
	}
	desc := prometheus.NewDesc("memory_graph_alerts_open", "Alerts that have not ended. Replicated.", []string{"tenant", "measure"}, nil)
	snap := c.Alerts.Engine.Machine.Store().Snapshot()
	defer snap.Close()
	for _, tenant := range tenants {
		records, err := readRecords(snap.View(graph.Tenant(tenant.Id)))
		if err != nil {
			return err
		}
		open := map[string]float64{"failures": 0, "abandoned": 0, "latency": 0, cost: 0, spending: 0, "low_scores": 0, silence: 0}
		for _, r := range records {
			if r.isOpen() {
				open[r.Measure]++
			}
		}
		for measure, count := range open {
			to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, count, tenant.Name, measure)
		}
	}
	return nil
}

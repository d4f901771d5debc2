package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"
)

// newStateGauges reads the replicated state once at each scrape. A failure affects only these gauges, not the scrape.
func newStateGauges(counts func() (Counts, error)) *collector {
	c := &collector{note: " Replicated: every node reports the same value."}
	active := c.desc("active_sessions", "Sessions that are active.")
	nodes := c.desc("total_nodes", "Nodes, sessions included.")
	edges := c.desc("total_edges", "Edges.")
	c.collect = func(to sink) {
		now, err := counts()
		for desc, value := range map[*prometheus.Desc]int64{active: now.ActiveSessions, nodes: now.Nodes, edges: now.Edges} {
			if err != nil {
				to <- prometheus.NewInvalidMetric(desc, err)
				continue
			}
			to.gauge(desc, float64(value))
		}
	}
	return c
}

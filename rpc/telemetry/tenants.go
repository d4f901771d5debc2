package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"
)

// Tenant is the state of one tenant.
type Tenant struct {
	Name string
	Counts
	// StoredBytes is negative for a tenant whose bytes are not counted. MaxStoredBytes is 0 without a quota.
	StoredBytes, MaxStoredBytes int64
	// Streams are those that are open on this node.
	Streams int64
}

// newTenantGauges reads the state of all tenants at each scrape. A failure affects only these gauges, not the scrape.
func newTenantGauges(tenants func() ([]Tenant, error)) *collector {
	c := &collector{prefix: "tenant_"}
	nodes := c.desc("nodes", "Nodes of a tenant, sessions included. Replicated.", "tenant")
	edges := c.desc("edges", "Edges of a tenant. Replicated.", "tenant")
	active := c.desc("active_sessions", "Active sessions of a tenant. Replicated.", "tenant")
	stored := c.desc("stored_bytes", "Encoded size of the nodes and edges of a tenant other than default. Replicated.", "tenant")
	quota := c.desc("quota_bytes", "Quota of stored bytes of a tenant that has one. Replicated.", "tenant")
	streams := c.desc("open_streams", "Streaming calls of a tenant that are open on this node.", "tenant")
	c.collect = func(to sink) {
		all, err := tenants()
		if err != nil {
			to <- prometheus.NewInvalidMetric(nodes, err)
			return
		}
		for _, t := range all {
			to.gauge(nodes, float64(t.Nodes), t.Name)
			to.gauge(edges, float64(t.Edges), t.Name)
			to.gauge(active, float64(t.ActiveSessions), t.Name)
			to.gauge(streams, float64(t.Streams), t.Name)
			if t.StoredBytes >= 0 {
				to.gauge(stored, float64(t.StoredBytes), t.Name)
			}
			if t.MaxStoredBytes > 0 {
				to.gauge(quota, float64(t.MaxStoredBytes), t.Name)
			}
		}
	}
	return c
}

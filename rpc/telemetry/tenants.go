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

// tenantGauges reads the state of all tenants when it is scraped.
type tenantGauges struct {
	tenants                                      func() ([]Tenant, error)
	nodes, edges, active, stored, quota, streams *prometheus.Desc
}

func newTenantGauges(tenants func() ([]Tenant, error)) *tenantGauges {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(namespace+"_tenant_"+name, help, []string{"tenant"}, nil)
	}
	return &tenantGauges{
		tenants: tenants,
		nodes:   desc("nodes", "Nodes of a tenant, sessions included. Replicated."),
		edges:   desc("edges", "Edges of a tenant. Replicated."),
		active:  desc("active_sessions", "Active sessions of a tenant. Replicated."),
		stored:  desc("stored_bytes", "Encoded size of the nodes and edges of a tenant other than default. Replicated."),
		quota:   desc("quota_bytes", "Quota of stored bytes of a tenant that has one. Replicated."),
		streams: desc("open_streams", "Streaming calls of a tenant that are open on this node."),
	}
}

// Describe implements prometheus.Collector.
func (g *tenantGauges) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{g.nodes, g.edges, g.active, g.stored, g.quota, g.streams} {
		to <- d
	}
}

// Collect implements prometheus.Collector. A state that cannot be read fails these gauges, not the scrape.
func (g *tenantGauges) Collect(to chan<- prometheus.Metric) {
	all, err := g.tenants()
	if err != nil {
		to <- prometheus.NewInvalidMetric(g.nodes, err)
		return
	}
	for _, t := range all {
		send := func(d *prometheus.Desc, value int64) {
			to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), t.Name)
		}
		send(g.nodes, t.Nodes)
		send(g.edges, t.Edges)
		send(g.active, t.ActiveSessions)
		send(g.streams, t.Streams)
		if t.StoredBytes >= 0 {
			send(g.stored, t.StoredBytes)
		}
		if t.MaxStoredBytes > 0 {
			send(g.quota, t.MaxStoredBytes)
		}
	}
}

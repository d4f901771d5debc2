package senders

import (
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// UnknownTenant stands for the tenant of a caller that was not identified.
const UnknownTenant graph.Tenant = 0

// reasonsWithoutTenant are the refusals that no tenant's report can show.
var reasonsWithoutTenant = []string{"INVALID_CREDENTIAL", "MISSING_CREDENTIAL", "OIDC_UNAVAILABLE", "TENANT_UNKNOWN", "TENANT_DELETING"}

type refusalSeries struct {
	tenant graph.Tenant
	reason string
}

// A RefusalCounter is the metric of refused recordings. Its labels are existing tenants and a fixed list of reasons, so
// no caller can add series.
type RefusalCounter struct {
	engine *txn.Engine
	desc   *prometheus.Desc

	mu     sync.Mutex
	counts map[refusalSeries]int64
}

// NewRefusalCounter returns a counter whose series without a tenant start at 0.
func NewRefusalCounter(e *txn.Engine) *RefusalCounter {
	c := &RefusalCounter{engine: e, counts: map[refusalSeries]int64{}, desc: prometheus.NewDesc("memory_graph_recording_refusals_total",
		"Recording requests that were refused, and refused calls of batches. Node-local.", []string{"tenant", "reason"}, nil)}
	for _, reason := range reasonsWithoutTenant {
		c.counts[refusalSeries{UnknownTenant, reason}] = 0
	}
	return c
}

// Count counts the reason of an error, if it is a refusal.
func (c *RefusalCounter) Count(tenant graph.Tenant, reason string) {
	if refusals[reason] == "" && !slices.Contains(reasonsWithoutTenant, reason) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[refusalSeries{tenant, reason}]++
}

func (c *RefusalCounter) Describe(to chan<- *prometheus.Desc) { to <- c.desc }

// Collect also drops the counts of deleted tenants.
func (c *RefusalCounter) Collect(to chan<- prometheus.Metric) {
	tenants, err := c.engine.Tenants.Get()
	if err != nil {
		c.engine.Logger.Debug("the refusal counters are missing", "error", err)
		return
	}
	c.mu.Lock()
	maps.DeleteFunc(c.counts, func(s refusalSeries, _ int64) bool { return s.tenant != UnknownTenant && tenants.ByID(s.tenant) == nil })
	counts := maps.Clone(c.counts)
	c.mu.Unlock()
	for s, count := range counts {
		name := ""
		if s.tenant != UnknownTenant {
			name = tenants.ByID(s.tenant).Row.Name
		}
		to <- prometheus.MustNewConstMetric(c.desc, prometheus.CounterValue, float64(count), name, s.reason)
	}
}

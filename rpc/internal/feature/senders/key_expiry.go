package senders

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// expiryCollector exports at most one key of each tenant, so the series are no more than the tenants.
type expiryCollector struct {
	engine *txn.Engine
	inUse  func() ([]*logpb.APIKey, error)
	desc   *prometheus.Desc
}

// NewKeyExpiryCollector exports the next expiry of each tenant among the keys that inUse returns.
func NewKeyExpiryCollector(e *txn.Engine, inUse func() ([]*logpb.APIKey, error)) prometheus.Collector {
	return expiryCollector{e, inUse, prometheus.NewDesc("memory_graph_key_expiry_timestamp_seconds",
		"The next expiry among a tenant's active keys that were used in the last 25 hours. Node-local.", []string{"tenant", "key"}, nil)}
}

func (c expiryCollector) Describe(to chan<- *prometheus.Desc) { to <- c.desc }

func (c expiryCollector) Collect(to chan<- prometheus.Metric) {
	if err := c.collect(to); err != nil {
		c.engine.Logger.Debug("the key expiry gauges are missing", "error", err)
	}
}

func (c expiryCollector) collect(to chan<- prometheus.Metric) error {
	rows, err := c.inUse()
	if err != nil {
		return err
	}
	tenants, err := c.engine.Tenants.Get()
	if err != nil {
		return err
	}
	next := map[graph.Tenant]*logpb.APIKey{}
	for _, row := range rows {
		id := graph.Tenant(row.Tenant)
		if next[id] == nil || row.Expires < next[id].Expires {
			next[id] = row
		}
	}
	for id, row := range next {
		if t := tenants.ByID(id); t != nil {
			to <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, float64(time.Unix(0, row.Expires).Unix()), t.Row.Name, row.Name)
		}
	}
	return nil
}

package senders

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// collector exports this node's part of the counts that ListSenders returns.
type collector struct {
	engine *txn.Engine
	table  *tally.Table
	desc   *prometheus.Desc
}

// NewCollector labels the service as "sender", because the Prometheus Operator sets "service" on every target.
func NewCollector(e *txn.Engine, table *tally.Table) prometheus.Collector {
	return collector{e, table, prometheus.NewDesc("memory_graph_sender_items_total",
		"Spans, log records and calls, by sender and outcome. Node-local.", []string{"tenant", "sender", "instrumentation", "outcome"}, nil)}
}

func (c collector) Describe(to chan<- *prometheus.Desc) { to <- c.desc }

func (c collector) Collect(to chan<- prometheus.Metric) {
	tenants, err := c.engine.Tenants.Get()
	if err != nil {
		c.engine.Logger.Debug("the sender counters are missing", "error", err)
		return
	}
	for _, t := range tenants.All() {
		for sender, total := range c.table.Totals(graph.Tenant(t.Row.Id)) {
			add := func(outcome string, count int64) {
				to <- prometheus.MustNewConstMetric(c.desc, prometheus.CounterValue, float64(count),
					t.Row.Name, sender.Service, sender.Instrumentation, outcome)
			}
			add("received", total.Received)
			add("recorded", total.Recorded)
			add("merged", total.Merged)
			add("likely_duplicates", total.LikelyDuplicates)
			add("not_understood", total.NotUnderstood)
			add("dropped", total.Dropped)
		}
	}
}

package usage

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	usageScrapeTimeout = 2 * time.Second
	// Gauges that took longer than slowUsageRead to compute are reused for usageReuse.
	slowUsageRead = 250 * time.Millisecond
	usageReuse    = time.Minute
)

// Collector exports cost, failures and scores from the usage rollups.
type Collector struct {
	Engine  *txn.Engine
	Service *Service
	// Timeout bounds what the gauges add to a scrape. Zero means usageScrapeTimeout.
	Timeout time.Duration

	mu     sync.Mutex
	cached []prometheus.Metric
	expiry time.Time
}

// Describe sends nothing, which lets the registry accept the series as they come.
func (*Collector) Describe(chan<- *prometheus.Desc) {}

func (g *Collector) Collect(to chan<- prometheus.Metric) {
	g.mu.Lock()
	defer g.mu.Unlock()
	isServing := g.Engine.Machine.Store().System().FeatureLevel >= fsm.ServingLevel
	if began := time.Now(); !began.Before(g.expiry) && isServing {
		g.cached = nil
		if err := g.readLocked(); err != nil {
			g.Engine.Logger.Debug("the usage gauges of some tenants are missing", "error", err)
		}
		if time.Since(began) > slowUsageRead {
			g.expiry = began.Add(usageReuse)
		}
	}
	for _, m := range g.cached {
		to <- m
	}
}

func (g *Collector) readLocked() error {
	ctx, cancel := context.WithTimeout(g.Engine.Stop, cmp.Or(g.Timeout, usageScrapeTimeout))
	defer cancel()
	tenants, err := g.Engine.Tenants.Get()
	if err != nil {
		return err
	}
	missing := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "memory_graph_usage_missing_tenants", Help: "Tenants whose usage gauges are absent from this scrape. Node-local.",
	})
	g.cached = append(g.cached, missing)
	for _, t := range tenants.All() {
		windows, failure := g.Service.Windows(txn.ForTenant(ctx, graph.Tenant(t.Row.Id)), g.Engine.Clock())
		if failure != nil {
			missing.Inc()
		}
		err = cmp.Or(err, failure)
		for _, w := range windows {
			g.cached = append(g.cached, windowGauges(t.Row.Name, w)...)
		}
	}
	return err
}

func windowGauges(tenant string, w Window) (gauges []prometheus.Metric) {
	add := func(name, help string, value float64, pairs ...string) {
		labels := prometheus.Labels{"tenant": tenant, "window": w.Name}
		for pair := range slices.Chunk(pairs, 2) {
			labels[pair[0]] = strings.ToValidUTF8(pair[1], "")
		}
		desc := prometheus.NewDesc("memory_graph_usage_"+name, help+" in a window. Replicated.", nil, labels)
		gauges = append(gauges, prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value))
	}
	if w.Unswept {
		add("unswept", "1 while records that await a sweep still count", 1)
	}
	if w.ApplicationCalls != nil {
		add("application_calls", "Model calls outside experiments, replays, judges and extraction", float64(*w.ApplicationCalls))
	}
	for model, row := range w.Models {
		add("calls", "Model calls", float64(row.Calls), "model", model)
		add("failed_calls", "Failed model calls", float64(row.FailedCalls), "model", model)
		add("tool_calls", "Tool invocations", float64(row.ToolCalls), "model", model)
		add("tool_failures", "Failed tool invocations", float64(row.ToolFailures), "model", model)
		add("unpriced_calls", "Model calls without a price or token counts", float64(row.UnpricedCalls), "model", model)
		add("cost", "Cost of the priced calls", row.GetCost(), "model", model, "currency", w.Currency)
	}
	for model, row := range w.Requested {
		add("requested_calls", "Model calls by requested model", float64(row.Calls), "model", model)
		add("requested_failed_calls", "Failed model calls by requested model", float64(row.FailedCalls), "model", model)
		add("requested_abandoned_calls", "Abandoned model calls by requested model", float64(row.AbandonedCalls), "model", model)
	}
	for name, s := range w.Scores {
		add("scores", "Scores", float64(s.Count), "score", name)
		if s.Mean != nil {
			add("score_mean", "Mean of the numeric and boolean scores", *s.Mean, "score", name)
		}
		for label, n := range s.Labels {
			add("score_labels", "Scores with a label", float64(n), "score", name, "label", label)
		}
	}
	return gauges
}

package scorerule

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Collector exports the stored status of the rules.
type Collector struct{ Rules *Service }

// Describe sends nothing, which lets the registry accept the series as they come.
func (Collector) Describe(chan<- *prometheus.Desc) {}

// Collect sends the gauges of each rule. It reads local state, so it needs no leader.
func (c Collector) Collect(to chan<- prometheus.Metric) {
	err := c.Rules.eachRule(func(tenant *logpb.Tenant, rule *pb.StoredScoreRule) { collectRule(to, tenant.Name, rule) })
	if err != nil {
		c.Rules.Engine.Logger.Debug("the gauges of some score rules are missing", "error", err)
	}
}

func collectRule(to chan<- prometheus.Metric, tenant string, rule *pb.StoredScoreRule) {
	add := func(name, help string, value float64, pairs ...string) {
		labels := prometheus.Labels{"tenant": tenant, "rule": rule.Name}
		for pair := range slices.Chunk(pairs, 2) {
			labels[pair[0]] = pair[1]
		}
		desc := prometheus.NewDesc("memory_graph_score_rule_"+name, help+". Replicated.", nil, labels)
		to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value)
	}
	s := rule.Checkpoint.GetStatus()
	failing := 0.0
	if s.GetFailing() {
		failing = 1
	}
	add("failing", "1 until a rule recovers from its last error", failing)
	add("last_error_timestamp_seconds", "When a rule last had an error, or 0", float64(s.GetLastErrorAt().GetSeconds()))
	add("backlog", "Sampled traces that wait for a score", float64(s.GetBacklog()))
	add("oldest_timestamp_seconds", "When the first waiting trace arrived, or 0", float64(s.GetOldestWaitingAt().GetSeconds()))
	add("tokens", "Tokens that a rule has spent", float64(s.GetInputTokens()+s.GetOutputTokens()))
	add("cost", "Cost of a rule's priced calls", s.GetCost(), "currency", s.GetCurrency())
	for outcome, count := range s.GetTraces() {
		add("traces", "Sampled traces that a rule has finished, by outcome", float64(count), "outcome", outcome)
	}
}

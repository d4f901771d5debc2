package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// A Plugin names the label values of one plugin's series.
type Plugin struct {
	Name              string
	Hooks, ErrorTypes []string
}

// pluginMetrics count and time what plugins do.
type pluginMetrics struct {
	known              func() []Plugin
	executions, errors *prometheus.CounterVec
	duration           *prometheus.HistogramVec
}

func newPluginMetrics(registry *prometheus.Registry, known func() []Plugin) pluginMetrics {
	m := pluginMetrics{
		known: known,
		executions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "plugin_executions_total", Help: "Plugin hook calls." + onThisNode,
		}, []string{"plugin", "hook"}),
		errors: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "plugin_errors_total", Help: "Plugin failures, and operations that needed a plugin that was not running." + onThisNode,
		}, []string{"plugin", "error_type"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: namespace, Name: "plugin_duration_seconds", Help: "Duration of plugin hook calls.",
			Buckets: []float64{.00001, .00005, .0001, .0005, .001, .01, .1, 1, 5, 10},
		}, []string{"plugin", "hook"}),
	}
	registry.MustRegister(m)
	return m
}

// Describe implements prometheus.Collector.
func (m pluginMetrics) Describe(to chan<- *prometheus.Desc) {
	m.executions.Describe(to)
	m.errors.Describe(to)
	m.duration.Describe(to)
}

// Collect implements prometheus.Collector. Plugins come and go, so it first creates the series of those known now.
func (m pluginMetrics) Collect(to chan<- prometheus.Metric) {
	if m.known != nil {
		for _, p := range m.known() {
			for _, hook := range p.Hooks {
				m.executions.WithLabelValues(p.Name, hook)
				m.duration.WithLabelValues(p.Name, hook)
			}
			for _, errorType := range p.ErrorTypes {
				m.errors.WithLabelValues(p.Name, errorType)
			}
		}
	}
	m.executions.Collect(to)
	m.errors.Collect(to)
	m.duration.Collect(to)
}

// PluginRan counts a hook that was called.
func (m *Metrics) PluginRan(plugin, hook string, took time.Duration) {
	m.plugins.executions.WithLabelValues(plugin, hook).Inc()
	m.plugins.duration.WithLabelValues(plugin, hook).Observe(took.Seconds())
}

// PluginFailed counts a failure by its type: `timeout`, `trap` …
func (m *Metrics) PluginFailed(plugin, errorType string) {
	m.plugins.errors.WithLabelValues(plugin, errorType).Inc()
}

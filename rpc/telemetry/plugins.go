package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// pluginMetrics count and time what plugins do.
type pluginMetrics struct {
	executions, errors *prometheus.CounterVec
	duration           *prometheus.HistogramVec
}

func newPluginMetrics(registry *prometheus.Registry) pluginMetrics {
	m := pluginMetrics{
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
	registry.MustRegister(m.executions, m.errors, m.duration)
	return m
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

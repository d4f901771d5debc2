package telemetry

import (
	"fmt"

	"github.com/hashicorp/go-metrics"
	compat "github.com/hashicorp/go-metrics/compat"
	raftprom "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
)

// NewRaftSink returns the sink that exports the measurements of Raft and gossip under the names of raftNames. Those that it
// lacks keep the libraries' own names, and appear with their first measurement.
func NewRaftSink(registerer prometheus.Registerer) (metrics.MetricSink, error) {
	sink, err := raftprom.NewPrometheusSinkFrom(raftprom.PrometheusOpts{Registerer: registerer, Name: namespace + "_raft_sink"})
	if err != nil {
		return nil, fmt.Errorf("sink for the metrics of raft: %w", err)
	}
	renaming, err := newRenamingSink(sink, registerer)
	if err != nil {
		return nil, fmt.Errorf("register the Raft metrics: %w", err)
	}
	return renaming, nil
}

// MeasureRaft installs the sink to which Raft reports. The sink is global to the process, so only a program's main
// calls this, once, before it starts Raft.
func MeasureRaft(sink metrics.MetricSink) error {
	forRaft := compat.DefaultConfig(namespace)
	forRaft.EnableHostname, forRaft.EnableRuntimeMetrics = false, false
	if _, err := compat.NewGlobal(forRaft, compatSink{sink}); err != nil {
		return fmt.Errorf("metrics of raft: %w", err)
	}
	// Code that imports hashicorp/go-metrics directly has a global of its own.
	direct := metrics.DefaultConfig(namespace)
	direct.EnableHostname, direct.EnableRuntimeMetrics = false, false
	if _, err := metrics.NewGlobal(direct, sink); err != nil {
		return fmt.Errorf("metrics of raft: %w", err)
	}
	return nil
}

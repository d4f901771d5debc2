package telemetry

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-metrics"
	compat "github.com/hashicorp/go-metrics/compat"
	raftprom "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
)

// NewRaftSink returns the sink that exports the measurements of Raft and gossip twice: under the names of raftNames, and
// under the libraries' own names, which are deprecated aliases and appear with their first measurement.
func NewRaftSink(registerer prometheus.Registerer) (metrics.MetricSink, error) {
	sink, err := raftprom.NewPrometheusSinkFrom(raftprom.PrometheusOpts{Registerer: registerer, Name: namespace + "_raft_sink"})
	if err != nil {
		return nil, fmt.Errorf("sink for the metrics of raft: %w", err)
	}
	aliases := &raftSink{PrometheusSink: sink, registerer: registerer, samples: map[string]prometheus.Summary{}}
	renaming, err := newRenamingSink(aliases, registerer)
	if err != nil {
		return nil, fmt.Errorf("register the Raft metrics: %w", err)
	}
	return renaming, nil
}

// raftSink wraps the library's sink, and handles unlabelled samples itself: each log entry causes a dozen, and the
// library would build and copy a name for each.
type raftSink struct {
	*raftprom.PrometheusSink
	registerer prometheus.Registerer

	mu      sync.RWMutex
	samples map[string]prometheus.Summary // by Raft's name; guarded by mu
}

// AddSample takes one measurement.
func (s *raftSink) AddSample(parts []string, value float32) { s.AddSampleWithLabels(parts, value, nil) }

// AddSampleWithLabels takes one measurement.
func (s *raftSink) AddSampleWithLabels(parts []string, value float32, labels []metrics.Label) {
	if len(labels) > 0 {
		s.PrometheusSink.AddSampleWithLabels(parts, value, labels)
		return
	}
	var buffer [64]byte
	name := joinName(buffer[:0], parts)
	s.mu.RLock()
	sample := s.samples[string(name)]
	s.mu.RUnlock()
	if sample == nil {
		sample = s.add(string(name))
	}
	sample.Observe(float64(value))
}

// add makes the summary of a name, as the library would.
func (s *raftSink) add(name string) prometheus.Summary {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sample := s.samples[name]; sample != nil {
		return sample
	}
	plain := strings.NewReplacer(" ", "_", ".", "_", "=", "_", "-", "_", "/", "_").Replace(name[1:])
	sample := prometheus.NewSummary(prometheus.SummaryOpts{
		Name: plain, Help: plain, MaxAge: 10 * time.Second, Objectives: map[float64]float64{0.5: 0.05, 0.9: 0.01, 0.99: 0.001},
	})
	// If the name is already registered, the existing metric keeps it: no Raft metric has two kinds.
	_ = s.registerer.Register(sample)
	s.samples[name] = sample
	return sample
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

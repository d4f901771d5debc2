package telemetry

import (
	"github.com/hashicorp/go-metrics"
	compat "github.com/hashicorp/go-metrics/compat"
)

// compatSink adapts a sink to go-metrics/compat, through which raft, raft-boltdb and memberlist report. That package
// forwards to armon/go-metrics unless the build has the tag hashicorpmetrics, and the two libraries have distinct label
// types. With this adapter the metrics arrive in either build, so a plain `go install` exports them.
type compatSink struct{ metrics.MetricSink }

func (s compatSink) SetGaugeWithLabels(key []string, value float32, labels []compat.Label) {
	s.MetricSink.SetGaugeWithLabels(key, value, convertLabels(labels))
}

func (s compatSink) IncrCounterWithLabels(key []string, value float32, labels []compat.Label) {
	s.MetricSink.IncrCounterWithLabels(key, value, convertLabels(labels))
}

func (s compatSink) AddSampleWithLabels(key []string, value float32, labels []compat.Label) {
	s.MetricSink.AddSampleWithLabels(key, value, convertLabels(labels))
}

func convertLabels(labels []compat.Label) []metrics.Label {
	converted := make([]metrics.Label, len(labels))
	for i, l := range labels {
		converted[i] = metrics.Label(l)
	}
	return converted
}

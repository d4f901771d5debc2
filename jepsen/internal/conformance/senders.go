package conformance

import (
	"testing"

	collectormetrics "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// wantMetricsCounted checks that metric points are rejected in a partial success, and counted for their sender.
func (e *Env) wantMetricsCounted(t *testing.T) {
	gauge := &metricspb.Metric_Gauge{Gauge: &metricspb.Gauge{DataPoints: []*metricspb.NumberDataPoint{{}, {}}}}
	scope := &metricspb.ScopeMetrics{Scope: &commonpb.InstrumentationScope{Name: unique("meter")}, Metrics: []*metricspb.Metric{{Data: gauge}}}
	reply := must(collectormetrics.NewMetricsServiceClient(e.Conn).Export(t.Context(), &collectormetrics.ExportMetricsServiceRequest{
		ResourceMetrics: []*metricspb.ResourceMetrics{{ScopeMetrics: []*metricspb.ScopeMetrics{scope}}},
	}))(t)
	wantEqual(t, "rejected points", int64(2), reply.GetPartialSuccess().GetRejectedDataPoints())
	points := map[string]int64{}
	for _, s := range must(graphgrpc.NewSenderServiceClient(e.Conn).ListSenders(t.Context(), &graphpb.ListSendersRequest{}))(t).GetSenders() {
		points[s.Instrumentation] += s.MetricPoints
	}
	wantEqual(t, "points of the sender", int64(2), points[scope.Scope.Name])
}

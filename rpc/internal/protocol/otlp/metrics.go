package otlp

import (
	"context"

	metricscollector "go.opentelemetry.io/proto/otlp/collector/metrics/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// MetricsService implements the OTLP service for metrics, which SDKs send to the same endpoint by default.
type MetricsService struct {
	metricscollector.UnimplementedMetricsServiceServer
	Senders *tally.Table
}

// Export counts the data points, and rejects them in a partial success.
func (m *MetricsService) Export(
	ctx context.Context, req *metricscollector.ExportMetricsServiceRequest,
) (*metricscollector.ExportMetricsServiceResponse, error) {
	counts := txn.BeginTally(ctx, m.Senders)
	defer counts.End(nil)
	var total int64
	for _, resource := range req.GetResourceMetrics() {
		shared := attributesOf(resource.GetResource().GetAttributes(), 0)
		for _, scope := range resource.GetScopeMetrics() {
			points := 0
			for _, metric := range scope.GetMetrics() {
				points += len(metric.GetGauge().GetDataPoints()) + len(metric.GetSum().GetDataPoints()) +
					len(metric.GetHistogram().GetDataPoints()) + len(metric.GetExponentialHistogram().GetDataPoints()) +
					len(metric.GetSummary().GetDataPoints())
			}
			counts.Add(senderOf(shared, scope.GetScope()), tally.MetricPoints, points, nil)
			total += int64(points)
		}
	}
	reply := &metricscollector.ExportMetricsServiceResponse{}
	if total > 0 {
		reply.PartialSuccess = &metricscollector.ExportMetricsPartialSuccess{
			RejectedDataPoints: total, ErrorMessage: "metric points are not stored; set OTEL_METRICS_EXPORTER=none, or send them elsewhere",
		}
	}
	return reply, nil
}

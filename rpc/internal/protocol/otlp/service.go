package otlp

import (
	"context"
	"errors"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Graph is what the services need of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, action string, req proto.Message) (*txn.Txn, error)
	RequireLevel(ctx context.Context, level uint32, action string) error
	OpenSnapshot(context.Context) (*txn.Snapshot, error)
	Digester(context.Context) (subject.Digester, error)
}

// TraceService implements the OTLP service for spans.
type TraceService struct {
	tracecollector.UnimplementedTraceServiceServer
	Graph   Graph
	Options Options
	// Cache may be nil.
	Cache *record.Cache
}

// Export stores spans.
func (t *TraceService) Export(ctx context.Context, req *tracecollector.ExportTraceServiceRequest) (*tracecollector.ExportTraceServiceResponse, error) {
	tenant, err := t.Graph.Digester(ctx)
	if err != nil {
		return nil, err
	}
	r, err := FromTraces(req, t.Options.For(ctx, t.Graph), t.Cache.For(tenant))
	if err == nil {
		err = ingest(ctx, t.Graph, r)
	}
	if err != nil {
		return nil, err
	}
	reply := &tracecollector.ExportTraceServiceResponse{}
	if r.Message() != "" {
		reply.PartialSuccess = &tracecollector.ExportTracePartialSuccess{RejectedSpans: r.Rejected, ErrorMessage: r.Message()}
	}
	return reply, nil
}

// For returns the options at the feature level of a graph.
func (o Options) For(ctx context.Context, g Graph) Options {
	o.withoutThreads = txn.HasReason(g.RequireLevel(ctx, txn.TraceLevel, action), "FEATURE_LEVEL")
	return o
}

// LogsService implements the OTLP service for log records.
type LogsService struct {
	logscollector.UnimplementedLogsServiceServer
	Graph   Graph
	Options Options
}

// Export stores log records.
func (l *LogsService) Export(ctx context.Context, req *logscollector.ExportLogsServiceRequest) (*logscollector.ExportLogsServiceResponse, error) {
	r, err := FromLogs(req, l.Options)
	if err == nil {
		err = ingest(ctx, l.Graph, r)
	}
	if err != nil {
		return nil, err
	}
	reply := &logscollector.ExportLogsServiceResponse{}
	if r.Message() != "" {
		reply.PartialSuccess = &logscollector.ExportLogsPartialSuccess{RejectedLogRecords: r.Rejected, ErrorMessage: r.Message()}
	}
	return reply, nil
}

const action = "OTLP ingestion"

func ingest(ctx context.Context, g Graph, r *Request) error {
	store, err := g.Begin(ctx, action, nil)
	if err == nil {
		err = r.Store(ctx, g, store)
	}
	if errors.Is(err, graph.Stale) { // over HTTP that would be 409, after which an exporter drops the batch
		return &txn.LogError{Kind: txn.Overloaded, Err: errors.New(err.Error())}
	}
	return err
}

// Store is [Request.Ingest], and also stores the evaluations of the request as scores.
func (r *Request) Store(ctx context.Context, g Graph, store *txn.Txn) error {
	if err := r.Ingest(store); err != nil {
		return err
	}
	return r.storeEvaluations(ctx, g, store)
}

// Expire deletes the parts of a tenant's traces that have waited for [record.PendingTTL].
func Expire(ctx context.Context, g Graph) error {
	st, err := g.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	count, err := st.Graph.CountNodes(0, stored.PendingType)
	st.Close()
	if err != nil || count == 0 {
		return err
	}
	t, err := g.Begin(ctx, action, nil)
	if err != nil {
		return err
	}
	return expire(t)
}

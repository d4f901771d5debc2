package otlp

import (
	"context"
	"errors"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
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
	Cache *request.Cache
}

// Export stores spans.
func (t *TraceService) Export(ctx context.Context, req *tracecollector.ExportTraceServiceRequest) (*tracecollector.ExportTraceServiceResponse, error) {
	tenant, err := t.Graph.Digester(ctx)
	if err != nil {
		return nil, err
	}
	r, err := ingest(ctx, t.Graph, t.Options, func(o Options) (*Request, error) { return FromTraces(req, o, t.Cache.For(tenant)) })
	if err != nil {
		return nil, err
	}
	reply := &tracecollector.ExportTraceServiceResponse{}
	if r.Message() != "" {
		reply.PartialSuccess = &tracecollector.ExportTracePartialSuccess{RejectedSpans: r.Rejected, ErrorMessage: r.Message()}
	}
	return reply, nil
}

// For returns the options with the aliases of a transaction's tenant, at the feature level of its cluster.
func (o Options) For(store *txn.Txn) (Options, error) {
	err := store.View(func(snap *txn.Snapshot) error {
		own, err := snap.Aliases(snap.Tenant)
		o.aliases = newAliases(snap.System().FeatureLevel, own)
		return err
	})
	return o, err
}

// LogsService implements the OTLP service for log records.
type LogsService struct {
	logscollector.UnimplementedLogsServiceServer
	Graph   Graph
	Options Options
}

// Export stores log records.
func (l *LogsService) Export(ctx context.Context, req *logscollector.ExportLogsServiceRequest) (*logscollector.ExportLogsServiceResponse, error) {
	r, err := ingest(ctx, l.Graph, l.Options, func(o Options) (*Request, error) { return FromLogs(req, o) })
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

// ingest translates a request with the options of its tenant, and stores it.
func ingest(ctx context.Context, g Graph, o Options, translate func(Options) (*Request, error)) (*Request, error) {
	store, err := g.Begin(ctx, action, nil)
	if err == nil {
		o, err = o.For(store)
	}
	if err != nil {
		return nil, err
	}
	o.tally = txn.BeginTally(ctx, o.Senders)
	r, err := translate(o)
	if err == nil {
		err = r.Store(ctx, g, store)
	}
	o.tally.End(err)
	if errors.Is(err, graph.Stale) { // over HTTP that would be 409, after which an exporter drops the batch
		return nil, &txn.LogError{Kind: txn.Overloaded, Err: errors.New(err.Error())}
	}
	return r, err
}

// Store is [Request.Ingest], and also stores the evaluations of the request as scores.
func (r *Request) Store(ctx context.Context, g Graph, store *txn.Txn) error {
	if err := r.addClientSpans(store); err != nil {
		return err
	}
	if err := r.Ingest(store); err != nil {
		return err
	}
	return r.storeEvaluations(ctx, g, store)
}

// Expire deletes the parts of a tenant's traces that have waited for [pending.TTL]. It calls warn if that loses data.
func Expire(ctx context.Context, g Graph, warn func(message string)) error {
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
	return expire(t, warn)
}

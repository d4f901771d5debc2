package otlp

import (
	"context"
	"errors"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Graph is what the services need of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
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
	r, err := serve(ctx, t.Graph, t.Options, func(o Options) (*Request, error) { return FromTraces(req, o, t.Cache.For(o.tenant)) })
	if err != nil {
		return nil, err
	}
	reply := &tracecollector.ExportTraceServiceResponse{}
	if r.Message() != "" {
		reply.PartialSuccess = &tracecollector.ExportTracePartialSuccess{RejectedSpans: r.Rejected, ErrorMessage: r.Message()}
	}
	return reply, nil
}

// For returns the options with the aliases and the digester of a transaction's tenant.
func (o Options) For(store *txn.Txn) (Options, error) {
	err := store.View(func(snap *txn.Snapshot) error {
		own, err := snap.Aliases(snap.Tenant)
		o.aliases = newAliases(own)
		o.tenant = snap.Digester()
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
	r, err := serve(ctx, l.Graph, l.Options, func(o Options) (*Request, error) { return FromLogs(req, o) })
	if err != nil {
		return nil, err
	}
	reply := &logscollector.ExportLogsServiceResponse{}
	if r.Message() != "" {
		reply.PartialSuccess = &logscollector.ExportLogsPartialSuccess{RejectedLogRecords: r.Rejected, ErrorMessage: r.Message()}
	}
	return reply, nil
}

// serve translates a request with the options of its tenant, and stores it.
func serve(ctx context.Context, g Graph, o Options, translate func(Options) (*Request, error)) (*Request, error) {
	store, err := g.Begin(ctx, nil)
	if err != nil {
		return nil, err
	}
	o, err = o.For(store)
	if err != nil {
		return nil, err
	}
	o.tally = txn.BeginTally(ctx, o.Senders)
	r, err := translate(o)
	if err != nil {
		o.tally.End(err)
		return nil, err
	}
	results, err := r.Store(ctx, store)
	o.tally.End(err)
	if errors.Is(err, graph.Stale) { // over HTTP that would be 409, after which an exporter drops the batch
		return nil, &txn.LogError{Kind: txn.Overloaded, Err: errors.New(err.Error())}
	}
	if results.RunRefusal != nil {
		r.problems = append(r.problems, results.RunRefusal.Error())
	}
	return r, err
}

// Store completes the batch of a request, and passes it to the pipeline. The request's options must come from [Options.For].
func (r *Request) Store(ctx context.Context, store *txn.Txn) (ingest.Results, error) {
	if err := r.addClientSpans(store); err != nil {
		return ingest.Results{}, err
	}
	r.addScores()
	r.batch.Reporter = r
	r.batch.ReadAnswer = keptAnswer
	return r.options.Pipeline.Store(ctx, store, &r.batch)
}

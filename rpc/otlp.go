package rpc

import (
	"context"
	"errors"
	"time"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/otlp"
)

// The methods of OTLP that the server offers.
const (
	exportTraces = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	exportLogs   = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
)

// expiryInterval is how often a node looks for memories and pending parts of traces that have expired.
const expiryInterval = time.Minute

func (s *Server) registerOTLP(services grpc.ServiceRegistrar) {
	tracecollector.RegisterTraceServiceServer(services, &traceService{server: s})
	logscollector.RegisterLogsServiceServer(services, &logsService{server: s})
	for _, prefix := range []string{"", "/api/public/otel"} { // the second is Langfuse's
		s.gateway.HandleOTLP(prefix+"/v1/traces", exportTraces, otlp.DecodeJSON)
		s.gateway.HandleOTLP(prefix+"/v1/logs", exportLogs, otlp.DecodeJSON)
	}
}

type traceService struct {
	tracecollector.UnimplementedTraceServiceServer
	server *Server
}

func (t *traceService) Export(ctx context.Context, req *tracecollector.ExportTraceServiceRequest) (*tracecollector.ExportTraceServiceResponse, error) {
	r, err := otlp.FromTraces(req)
	if err == nil {
		err = t.server.ingest(ctx, r)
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

type logsService struct {
	logscollector.UnimplementedLogsServiceServer
	server *Server
}

func (l *logsService) Export(ctx context.Context, req *logscollector.ExportLogsServiceRequest) (*logscollector.ExportLogsServiceResponse, error) {
	r, err := otlp.FromLogs(req)
	if err == nil {
		err = l.server.ingest(ctx, r)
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

func (s *Server) otlpStore(ctx context.Context) (otlp.Store, error) {
	r := &recording{server: s, ctx: ctx}
	server, err := r.bind("OTLP ingestion")
	return otlp.Store{Server: server, Record: r.run, DeleteSession: r.deleteSession}, err
}

func (r *recording) deleteSession(id string) error {
	_, err := r.server.newUnkeyedWrite(r.ctx).propose(r.ctx, &logpb.Command{Operation: &logpb.Command_DeleteSession{
		DeleteSession: &logpb.DeleteSession{SessionId: id},
	}})
	if errors.Is(err, graph.NotFound) || errors.Is(err, graph.Precondition) {
		return nil
	}
	return err
}

func (s *Server) ingest(ctx context.Context, r *otlp.Request) error {
	store, err := s.otlpStore(ctx)
	if err == nil {
		err = r.Ingest(store)
	}
	if errors.Is(err, graph.Stale) { // over HTTP that would be 409, after which an exporter drops the batch
		return &LogError{Kind: Overloaded, Err: errors.New(err.Error())}
	}
	return err
}

// runExpiry deletes expired memories and parts of traces until ctx is done. Every node does, because deleting twice is harmless.
func (s *Server) runExpiry(ctx context.Context) {
	ticker := time.NewTicker(expiryInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if err := s.expirePending(ctx); err != nil && ctx.Err() == nil {
			s.logger.Debug("expired parts of traces remain until the next attempt", "error", err)
		}
		if err := s.expireMemories(ctx); err != nil && ctx.Err() == nil {
			s.logger.Debug("expired memories remain on disk until the next attempt", "error", err)
		}
	}
}

func (s *Server) expirePending(ctx context.Context) error {
	tenants, err := s.tenants.Get()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, expiryInterval)
	defer cancel()
	for _, entry := range tenants.All() {
		t := graph.Tenant(entry.Row.Id)
		snap := s.machine.Store().Snapshot()
		count, failed := snap.View(t).CountNodes(0, pb.NodeType_NODE_TYPE_PENDING)
		snap.Close()
		if failed == nil && count > 0 {
			var store otlp.Store
			if store, failed = s.otlpStore(forTenant(ctx, t)); failed == nil {
				failed = otlp.Expire(store)
			}
		}
		err = errors.Join(err, failed)
	}
	return err
}

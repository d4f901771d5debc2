package otlp_test

import (
	"strings"
	"testing"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/trace"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
)

// obj is a JSON object.
type obj = map[string]any

// A rig ingests into a graph, and reads the result as traces and usage.
type rig struct {
	*calltest.Graph
	traces *trace.Service
	usage  *usage.Service
}

func start(t *testing.T) *rig {
	g := txntest.New(t, usage.Consumer(nil))
	totals := &usage.Service{Graph: g}
	return &rig{Graph: calltest.On(t, g), traces: &trace.Service{Graph: g, Index: totals}, usage: totals}
}

// export sends a copy of a request, of which nothing may be rejected, and returns the warning of the reply.
func (r *rig) export(req proto.Message) (warning string) {
	r.T.Helper()
	var rejected int64
	switch req := proto.Clone(req).(type) {
	case *logscollector.ExportLogsServiceRequest:
		service := &otlp.LogsService{Graph: r.Engine}
		partial := txntest.Must(service.Export(r.T.Context(), req))(r.T).GetPartialSuccess()
		rejected = partial.GetRejectedLogRecords()
		warning = partial.GetErrorMessage()
	case *tracecollector.ExportTraceServiceRequest:
		service := &otlp.TraceService{Graph: r.Engine, Cache: r.Calls.Cache}
		partial := txntest.Must(service.Export(r.T.Context(), req))(r.T).GetPartialSuccess()
		rejected = partial.GetRejectedSpans()
		warning = partial.GetErrorMessage()
	default:
		r.T.Fatalf("%T is no export request", req)
	}
	if rejected != 0 {
		r.T.Errorf("%d rejected of %.3000v: %s", rejected, req, warning)
	}
	return warning
}

func (r *rig) ingest(requests ...proto.Message) {
	r.T.Helper()
	for _, req := range requests {
		warning := r.export(req)
		if warning != "" {
			r.T.Errorf("the export warns: %s", warning)
		}
	}
}

func (r *rig) wantWarning(req proto.Message, part string) {
	r.T.Helper()
	warning := r.export(req)
	if !strings.Contains(warning, part) {
		r.T.Errorf("got the warning %q, want %q", warning, part)
	}
}

func (r *rig) trace(id string) *pb.Trace {
	r.T.Helper()
	return txntest.Must(r.traces.GetTrace(r.T.Context(), &pb.GetTraceRequest{TraceId: id}))(r.T)
}

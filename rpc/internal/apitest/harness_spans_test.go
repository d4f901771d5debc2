package apitest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
)

// readRequests reads the files of a capture.
func readRequests(t *testing.T, files []string) (requests []proto.Message) {
	for _, file := range files {
		if strings.HasSuffix(file, ".ingestion.json") {
			requests = append(requests, readLangfuseEvents(t, file)...)
			continue
		}
		var req proto.Message = &tracecollector.ExportTraceServiceRequest{}
		if strings.Contains(filepath.Base(file), ".logs.") {
			req = &logscollector.ExportLogsServiceRequest{}
		}
		decode := proto.Unmarshal
		if strings.HasSuffix(file, ".json") {
			decode = otlp.DecodeJSON
		}
		if err := decode(must[[]byte](t)(os.ReadFile(file)), req); err != nil {
			t.Fatal(err)
		}
		requests = append(requests, req)
	}
	return requests
}

// readLangfuseEvents returns a request for each event in a body of Langfuse's ingestion API, translated as that API does.
func readLangfuseEvents(t *testing.T, file string) (requests []proto.Message) {
	var body struct{ Batch []legacy.Event }
	if err := json.Unmarshal(must[[]byte](t)(os.ReadFile(file)), &body); err != nil {
		t.Fatal(err)
	}
	for _, e := range body.Batch {
		requests = append(requests, spans(must[*tracepb.Span](t)(legacy.Span(e))))
	}
	return requests
}

// tryExport sends a request over gRPC, and returns its partial success.
func (r *rig) tryExport(req proto.Message) (rejected int64, message string, err error) {
	if logs, ok := req.(*logscollector.ExportLogsServiceRequest); ok {
		reply, err := logscollector.NewLogsServiceClient(r.conn).Export(r.ctx(), logs)
		return reply.GetPartialSuccess().GetRejectedLogRecords(), reply.GetPartialSuccess().GetErrorMessage(), err
	}
	reply, err := tracecollector.NewTraceServiceClient(r.conn).Export(r.ctx(), req.(*tracecollector.ExportTraceServiceRequest))
	return reply.GetPartialSuccess().GetRejectedSpans(), reply.GetPartialSuccess().GetErrorMessage(), err
}

func (r *rig) ingest(requests ...proto.Message) {
	r.t.Helper()
	for _, req := range requests {
		if _, message, err := r.tryExport(req); err != nil || message != "" {
			r.t.Errorf("export: %q, %v", message, err)
		}
	}
}

// singly returns requests of one span or log record each.
func singly(requests []proto.Message) (all []proto.Message) {
	for _, req := range requests {
		traces, _ := req.(*tracecollector.ExportTraceServiceRequest)
		for _, resource := range traces.GetResourceSpans() {
			for _, scope := range resource.ScopeSpans {
				for _, s := range scope.Spans {
					all = append(all, &tracecollector.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{
						{Resource: resource.Resource, ScopeSpans: []*tracepb.ScopeSpans{{Spans: []*tracepb.Span{s}}}}}})
				}
			}
		}
		logs, _ := req.(*logscollector.ExportLogsServiceRequest)
		for _, resource := range logs.GetResourceLogs() {
			for _, scope := range resource.ScopeLogs {
				for _, l := range scope.LogRecords {
					all = append(all, &logscollector.ExportLogsServiceRequest{ResourceLogs: []*logspb.ResourceLogs{
						{Resource: resource.Resource, ScopeLogs: []*logspb.ScopeLogs{{LogRecords: []*logspb.LogRecord{l}}}}}})
				}
			}
		}
	}
	return all
}

func toolSpan(trace, id, parent byte, result string) *tracepb.Span {
	return testSpan(trace, id, parent, obj{"gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": "find", "gen_ai.tool.call.result": result})
}

// messageLogs returns a request for each message of a span. The last is the output.
func messageLogs(trace, id byte, messages ...any) (all []proto.Message) {
	for i, m := range say(messages...) {
		name, body, s := fmt.Sprintf("gen_ai.%s.message", m.(obj)["role"]), m, testSpan(trace, id, 0, nil)
		if i == len(messages)-1 {
			name, body = "gen_ai.choice", obj{"index": 0, "message": m}
		}
		all = append(all, &logscollector.ExportLogsServiceRequest{ResourceLogs: []*logspb.ResourceLogs{{ScopeLogs: []*logspb.ScopeLogs{{LogRecords: []*logspb.LogRecord{
			{EventName: name, Body: otlpValue(body), TraceId: s.TraceId, SpanId: s.SpanId, TimeUnixNano: s.StartTimeUnixNano + uint64(i)},
		}}}}}})
	}
	return all
}

func (r *rig) pendingNodes() int { return len(r.nodesOf(pb.NodeType_NODE_TYPE_PENDING)) }

func chainSpan(trace, id, parent byte, input string) *tracepb.Span {
	return testSpan(trace, id, parent, obj{"openinference.span.kind": "CHAIN", "input.value": input})
}

func retrieverSpan(trace, id, parent byte, text string) *tracepb.Span {
	return testSpan(trace, id, parent, obj{"openinference.span.kind": "RETRIEVER", "retrieval.documents.0.document.content": text})
}

func (r *rig) trace(id string) *pb.Trace {
	r.t.Helper()
	return must[*pb.Trace](r.t)(r.tryTrace(&pb.GetTraceRequest{TraceId: id}))
}

func (r *rig) listTraces(req *pb.ListTracesRequest) (all []*pb.TraceSummary) {
	r.t.Helper()
	for page, err := range client.Pages(r.ctx(), graphgrpc.NewTraceServiceClient(r.conn).ListTraces, req) {
		all = append(all, must[*pb.ListTracesResponse](r.t)(page, err).Traces...)
	}
	return all
}

// checkRebuiltTraces compares the rows with those of a replica that builds them from the final graph.
func (r *rig) checkRebuiltTraces() {
	r.t.Helper()
	machine := fsm.New(store.OpenMemory())
	fixture.CleanUp(r.t, func() {
		if err := machine.Close(); err != nil {
			r.t.Error(err)
		}
	})
	r.log.Set(func() { machine.Apply(r.log.Applied) })
	rebuilt := startOn(r.t, &fixture.Log{Machine: machine})
	for more := true; more; {
		more = must[bool](r.t)(rebuilt.server.Engine.Indexer.Step())
	}
	if diff := cmp.Diff(r.traceRows(), rebuilt.traceRows()); diff != "" {
		r.t.Errorf("rows of traces (-maintained +rebuilt):\n%s", diff)
	}
}

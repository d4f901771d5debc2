//test:norace-file

package apitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// wantSenders compares lines of the form `SERVICE/INSTRUMENTATION RECEIVED RECORDED REASON=COUNT...`.
func (r *rig) wantSenders(want ...string) []*pb.Sender {
	r.t.Helper()
	reply := must[*pb.ListSendersResponse](r.t)(graphgrpc.NewSenderServiceClient(r.conn).ListSenders(r.ctx(), &pb.ListSendersRequest{}))
	var got []string
	for _, s := range reply.Senders {
		line := fmt.Sprintf("%s/%s %d %d", s.Service, s.Instrumentation, s.Received, s.Recorded)
		for _, f := range s.Findings {
			line += fmt.Sprintf(" %s=%d", f.Reason, f.Count)
		}
		got = append(got, line)
		for outcome, count := range map[string]int64{
			"received": s.Received, "recorded": s.Recorded, "merged": s.Merged,
			"likely_duplicates": s.LikelyDuplicates, "not_understood": s.NotUnderstood, "dropped": s.Dropped,
		} {
			metric := r.metric("memory_graph_sender_items_total", "sender", s.Service, "instrumentation", s.Instrumentation, "outcome", outcome)
			if len(reply.Members) == 1 && metric != float64(count) {
				r.t.Errorf("%s: the metric has %v %s, the report %d", line, metric, outcome, count)
			}
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		r.t.Fatalf("senders (-want +got):\n%s", diff)
	}
	return reply.Senders
}

func spansFrom(instrumentation string, list ...*tracepb.Span) proto.Message {
	req := spans(list...).(*tracecollector.ExportTraceServiceRequest)
	req.ResourceSpans[0].ScopeSpans[0].Scope = &commonpb.InstrumentationScope{Name: instrumentation}
	return req
}

func logsOf(records ...*logspb.LogRecord) proto.Message {
	return &logscollector.ExportLogsServiceRequest{ResourceLogs: []*logspb.ResourceLogs{{ScopeLogs: []*logspb.ScopeLogs{{LogRecords: records}}}}}
}

func (r *rig) wantPartial(req proto.Message, rejected int64, part string) {
	r.t.Helper()
	if got, message, err := r.tryExport(req); got != rejected || !strings.Contains(message, part) || err != nil {
		r.t.Errorf("got %d rejected, %q, %v; want %d, %q", got, message, err, rejected, part)
	}
}

func TestSendersFollowLatePartsAndCountACallOnce(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := spansFrom("client", chatSpan(1, 3, 2, "q", "a:r"))
	r.ingest(call, call)
	r.wantSenders("/client 2 1 without_user=1 without_price=1")
	r.ingest(spansFrom("framework", chatSpan(1, 2, 1, "q", "a:r"), keySpan(1, 1, 0, "k")))
	r.wantSenders("/client 2 1 without_price=1", "/framework 2 0 without_price=1 merged=1")
	r.createTenant("other", nil)
	r.sending("memory-graph-tenant", "other").wantSenders()
}

func TestSendersFindTheUserUnderEitherKey(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	for _, key := range []string{"user_id", "user", "team"} {
		w.call("POST /v1/calls", `{"service": "shop", "input": "`+key+`", "output": "r", "session_metadata": {"`+key+`": "ann"}}`).want(200)
	}
	w.wantSenders("shop/RecordCall 3 3 without_user=1 without_tokens=3")
}

func TestSendersCoverRecordCallAndLangfuse(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.call("POST /v1/calls", `{"service": "shop", "model": "own", "input": "q", "output": "r", "usage": {"input_tokens": 3}}`).want(200)
	w.call("POST /v1/calls", `{"service": "shop", "input": "q2", "output": "r", "session_metadata": {"user_id": "ann"}}`).want(200)
	w.call("POST /v1/calls", `{"service": "shop"}`).want(400)
	w.wantSenders("shop/RecordCall 3 2 rejected=1 without_user=1 without_tokens=1 without_price=1")
	w.call("POST /v1/prices", `{"prices": [{"model": "own", "input": 1, "output": 1}]}`).want(200)
	w.call("POST /v1/calls", `{"service": "shop", "model": "own", "embedding": true, "usage": {"input_tokens": 3}}`).want(200)
	w.tryEvents(
		langfuseEvent("generation-create", 1, obj{"id": "g", "traceId": "t", "input": "q", "output": "r"}),
		langfuseEvent("generation-create", 2, obj{"id": "future", "traceId": "t", "input": "q", "startTime": "2100-01-01T00:00:00Z"}),
		langfuseEvent("no-such-type", 3, obj{"id": "x"}),
	).want(207)
	w.wantSenders("/langfuse-ingestion 3 1 rejected=2 without_user=1 without_tokens=1",
		"shop/RecordCall 4 3 rejected=1 without_user=2 without_tokens=1")
}

func TestSendersExamplesGoWithTheirSession(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.wantPartial(spansFrom("odd", testSpan(1, 1, 0, obj{
		"gen_ai.operation.name": "chat", "gen_ai.prompt": "q", "gen_ai.completion": "r", "gen_ai.tool.definitions": "secret",
	})), 0, "tool definitions")
	example := w.wantSenders("/odd 1 1 not_understood=1 without_user=1 without_tokens=1")[0].Findings[0].Example
	w.page("senders", "tool definitions", "traces/"+example.TraceId+"?span=0101010101010101").without("secret")
	w.call("DELETE /v1/sessions/"+w.nodeByID(example.NodeId).SessionId, "").want(200)
	if s := w.wantSenders("/odd 1 1 not_understood=1")[0]; s.Example != nil || s.Findings[0].Example != nil {
		t.Errorf("an example outlived its session: %v", s)
	}
}

func TestSendersOfNoCallAreToldAndShown(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.page("sessions", "OTEL_EXPORTER_OTLP_ENDPOINT").without("Data has arrived")
	w.page("senders", "OTEL_EXPORTER_OTLP_ENDPOINT", "Nothing has arrived", "missing or unknown key")
	w.wantPartial(spansFrom("web", testSpan(1, 1, 0, obj{"http.route": "/"}), testSpan(0, 0, 0, nil)), 1, "trace id")
	unknown := &logspb.LogRecord{EventName: "tool.reply", Attributes: testSpan(0, 0, 0, obj{"model": "m", "input_token_count": 1}).Attributes}
	w.wantPartial(logsOf(&logspb.LogRecord{Body: otlpValue("started")}, unknown), 2, "tool.reply")
	w.call("POST /v1/metrics", `{"resourceMetrics": [{"scopeMetrics": [{"scope": {"name": "web"},
		"metrics": [{"sum": {"dataPoints": [{}, {}]}}, {"histogram": {"dataPoints": [{}]}}]}]}]}`).want(200, `"3"`, "not stored")
	w.wantSenders("/ 1 0 not_understood=1 ignored_logs=1", "/(other logs) 1 0 ignored_logs=1", "/web 2 0 no_calls=1 rejected=1 metric_points=3")
	w.page("sessions", "Data has arrived", "3 metric points", "no model call", "OTEL_EXPORTER_OTLP_ENDPOINT")
}

func TestSendersNameTheMembersThatAreMissing(t *testing.T) {
	t.Parallel()
	peers := map[string]grpc.ClientConnInterface{"down": nil, "older": start(t).conn}
	senders := rpc.NewSenders(grpc.NewServer(), func() (map[string]grpc.ClientConnInterface, error) { return peers, nil })
	w := start(t, func(c *rpc.Config) { c.Senders = senders }).web(nil)
	w.call("GET /v1/senders", "").want(200, "member down are missing", "member older are missing", `"since"`)
}

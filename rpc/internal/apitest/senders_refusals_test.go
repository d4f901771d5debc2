//test:norace-file

package apitest

import (
	"errors"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

func TestSendersCountEachRefusalOnceForItsTenant(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.createTenant("shop", nil)
	reader := []string{"Authorization", "Bearer " + w.newKey("shop", "reader").Key}
	writer := []string{"Authorization", "Bearer " + w.newKey("shop", "writer").Key}
	w.call("POST /v1/traces", `{}`, reader...).want(403)
	w.call("POST /v1/calls", `{"service": "secret"}`, reader...).want(403)
	w.call("POST /api/public/ingestion", `{"batch": [{"id": "1", "type": "trace-create", "body": {}}]}`, reader...).want(403)
	w.call("POST /v1/logs", `{`, writer...).want(400)
	w.call("POST /v1/logs", `{}`, append(writer, "memory-graph-tenant", "default")...).want(403)
	for _, path := range []string{"/", "/v1/traces/v1/traces", "/api/public/otel"} {
		w.call("POST "+path, `{}`, writer...).want(404)
	}
	w.call("POST /v1/no-export", `{}`, writer...).want(404)
	w.call("GET /traces", "", writer...).want(404)
	w.call("POST /traces", `{}`, "Authorization", writer[1]+"x").want(404)
	w.updateTenant(&pb.UpdateTenantRequest{Name: "shop", Quotas: &pb.TenantQuotas{StoredBytes: new(int64(1))}})
	w.call("POST /v1/calls", `{"input": "q", "output": "r"}`, writer...).want(429)

	got := w.sending("memory-graph-tenant", "shop").wantSenders(
		"(refused)/(wrong path) 0 0 refused_path=3",
		"(refused)/ExportLogs 0 0 refused_tenant=1 refused_format=1",
		"(refused)/ExportTraces 0 0 refused_role=1",
		"(refused)/RecordCall 0 0 refused_role=1 refused_quota=1",
		"(refused)/langfuse-ingestion 0 0 refused_role=1",
	)
	if got[1].RefusedRequests != 2 {
		t.Errorf("got %d refused requests, want 2", got[1].RefusedRequests)
	}
	w.wantSenders()
}

func TestSendersCountWhatTheNodeCannotStore(t *testing.T) {
	t.Parallel()
	r := start(t)
	for _, kind := range []rpc.LogKind{rpc.DiskReserve, rpc.Overloaded, rpc.Quarantined, rpc.Stopping} {
		r.log.Set(func() {
			r.log.Fault = func() error { return &rpc.LogError{Kind: kind, NotProposed: true, Err: errors.New("refused")} }
		})
		_, callErr := r.tryRecord(obj{"input": "q", "output": "r"})
		_, _, exportErr := r.tryExport(spans(chatSpan(1, 1, 0, "q", "a:r")))
		if callErr == nil || exportErr == nil {
			t.Fatalf("kind %v: got %v and %v, want two errors", kind, callErr, exportErr)
		}
	}
	r.log.Set(func() { r.log.Fault = nil })
	const findings = " 0 0 refused_disk=1 refused_load=1 refused_node=1"
	r.wantSenders("(refused)/ExportTraces"+findings, "(refused)/RecordCall"+findings)
}

func TestSendersCountAnExportThatExceedsTheMemory(t *testing.T) {
	t.Parallel()
	w := start(t, func(c *rpc.Config) {
		c.RequestBudget = graph.MaxRequestBytes
		c.PartialBudget = graph.MaxRequestBytes
	}).web(nil)
	if _, _, err := w.tryExport(spans(chatSpan(1, 1, 0, strings.Repeat("x", graph.MaxRequestBytes), "a:r"))); err == nil {
		t.Fatal("the export was accepted")
	}
	// gRPC replies before the server learns of the refusal.
	w.await(func() bool { return strings.Contains(w.call("GET /v1/senders", "").text, "refused_size") })
	w.wantSenders("(refused)/ExportTraces 0 0 refused_size=1")
}

func TestOTLPTakesAnExportOf64MiB(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	// The trace state is not stored, so that only the transports handle the size.
	req := spans(&tracepb.Span{TraceState: strings.Repeat("x", 64<<20-100)})
	w.wantPartial(req, 1, "trace id")
	w.call("POST /v1/traces", string(must[[]byte](t)(proto.Marshal(req))), "Content-Type", "application/x-protobuf").want(200)
}

func TestSendersShowThatContentCaptureIsOff(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(
		spansFrom("hidden", testSpan(1, 1, 0, obj{"openinference.span.kind": "LLM", "input.value": "__REDACTED__", "output.value": "__REDACTED__"})),
		spansFrom("off", testSpan(2, 2, 0, obj{"gen_ai.operation.name": "chat"})),
		spansFrom("on", testSpan(3, 3, 0, obj{"gen_ai.operation.name": "chat", "gen_ai.prompt": "q", "gen_ai.completion": "r"})),
		spansFrom("roles", testSpan(4, 4, 0, obj{
			"gen_ai.operation.name": "chat", "gen_ai.input.messages": `[{"role": "user", "content": ""}]`,
			"gen_ai.output.messages": `[{"role": "assistant", "content": ""}]`,
		})),
	)
	const off = " 1 1 without_user=1 without_content=1 without_tokens=1"
	r.wantSenders("/hidden"+off, "/off"+off, "/on 1 1 without_user=1 without_tokens=1", "/roles"+off)
}

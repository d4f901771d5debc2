package apitest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func oneBatch(c *rpc.Config) { c.MaxBatches = 1 }

// takeTurn holds a turn of the default tenant, or a place in its queue, until release is called.
func (r *rig) takeTurn(bytes int) (release func()) {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Hour)
	ctx, ticket, err := r.server.Admission.Admit(ctx, false)
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, done := ticket.Schedule(ctx, graph.DefaultTenantName, admission.Batch)
	ended := make(chan error, 1)
	go func() { ended <- ticket.AwaitTurn(ctx, bytes) }()
	r.await(func() bool { return len(ended) > 0 || ticket.CheckQueue(bytes) != nil })
	return func() {
		done()
		<-ended
		ticket.End()
		cancel()
	}
}

// The refused bodies are malformed, so decoding them would give another error.
func TestAFullQueueRefusesBatchesBeforeDecoding(t *testing.T) {
	t.Parallel()
	r := start(t, oneBatch)
	r.createTenant("acme", nil)
	w := r.web(nil)
	defer r.takeTurn(1 << 20)()
	defer r.takeTurn(rpc.DefaultRequestBudget / 4)()
	malformed := strings.Repeat("\xff", 2<<20)
	served := r.servedMethods()
	for method := range r.server.WorkClasses {
		if m := served[method]; m != nil && !m.IsStreamingClient() {
			err := rawCall(t, r, method, []byte(malformed))
			wantRefusal(t, err, codes.ResourceExhausted, "OVERLOADED", "its turn")
			if fixture.RetryOf(err) != time.Second {
				t.Errorf("%s: retry after %v", method, fixture.RetryOf(err))
			}
		}
	}
	for path, status := range map[string]int{
		"/v1/traces": 503, "/v1/logs": 503, "/api/public/otel/v1/traces": 503,
		"/api/public/ingestion": 429, "/api/public/scores": 429, "/v1/nodes:batchCreate": 429, "/v1/calls": 429,
	} {
		if got := w.call("POST "+path, malformed).want(status, "its turn").Header.Get("Retry-After"); got != "1" {
			t.Errorf("%s: Retry-After is %q", path, got)
		}
	}

	long := strings.Repeat("word ", 20_000)
	r.ingest(spans(chatSpan(1, 1, 0, "small", "a:write")))
	w.sendEvents(updatedTrace()...)
	r.wantContext(r.turn("chat", "q", "a:"+long).ResponseId, "q")
	r.sending(keyTenant, "acme").ingest(spans(chatSpan(1, 1, 0, long, "a:of another tenant")))
}

func TestASaturatedNodeCommitsInSmallerSteps(t *testing.T) {
	t.Parallel()
	r := start(t, oneBatch, withoutSearch)
	r.createTenant("acme", nil)
	var all []*tracepb.Span
	for trace := range byte(8) {
		all = append(all, longTrace(trace+1, 1, 100_000)...)
	}
	if !r.exportUpTo(2, spans(all...)) {
		t.Error("an idle node needs more than one commit after that of the session keys")
	}
	defer r.takeTurn(1 << 20)()
	defer r.takeTurn(rpc.DefaultRequestBudget / 4)()
	largest := 0
	r.log.Set(func() { r.log.Meddle = func(c *logpb.Command) { largest = max(largest, proto.Size(c)) } })
	r.sending(keyTenant, "acme").ingest(spans(all...))
	r.log.Set(func() {
		if largest > 400_000 {
			t.Errorf("a command has %d bytes, want about 256 KiB", largest)
		}
	})
}

func TestAnImportWaitsForItsTurn(t *testing.T) {
	t.Parallel()
	source := start(t)
	source.prompt(source.session().Id, strings.Repeat("x", 600_000))
	chunks, _, _ := source.export()
	r := start(t, oneBatch, func(c *rpc.Config) { c.RequestTimeout = time.Hour })
	release := r.takeTurn(1 << 20)
	imported := make(chan error, 1)
	go func() {
		_, err := r.importChunks(append(chunks, chunks...)...)
		imported <- err
	}()
	r.await(func() bool { return r.server.Admission.Usage().Bytes > 1<<20+600_000 })
	if got := r.nodesOf(pb.NodeType_NODE_TYPE_PROMPT); len(got) > 0 {
		t.Error("the import ran without a turn")
	}
	release()
	if err := <-imported; err != nil || len(r.nodesOf(pb.NodeType_NODE_TYPE_PROMPT)) != 1 {
		t.Errorf("the import failed in its turn: %v", err)
	}
}

func TestASlowUploadHoldsNoTurn(t *testing.T) {
	t.Parallel()
	w := start(t, oneBatch).web(nil)
	long := strings.Repeat("word ", 100_000)
	body, upload := io.Pipe()
	replied := make(chan *http.Response, 1)
	go func() { replied <- w.open("POST /v1/traces", body, "Content-Type", "application/x-protobuf") }()
	_, err := upload.Write(must[[]byte](t)(proto.Marshal(spans(chatSpan(1, 1, 0, long, "a:slow")))))
	// The calls that this batch is translated into use its turn, which is the only one.
	w.sendEvents(langfuseEvent("generation-create", 0, obj{"id": "g", "input": long, "output": "quick"}))
	if err := errors.Join(err, upload.Close()); err != nil {
		t.Fatal(err)
	}
	w.read(<-replied).want(200)
}

// Each request has a new tenant, whose quota admits one call.
func TestAQuotaCountsATranslatedRequestOnce(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.web(nil)
	events := append(updatedTrace(), langfuseEvent("score-create", 9, obj{"id": "s", "traceId": "Order/7", "name": "n", "value": 1}))
	readGraph := `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"read_graph","arguments":{}}}`
	for i, c := range []struct {
		line, body string
		status     int
		text       string
	}{
		{"POST /api/public/ingestion", message.JSONText(obj{"batch": events}), 207, `"errors":[]`},
		{"GET /api/public/traces", "", 200, `"data"`},
		{"POST /mcp", readGraph, 200, "entities"},
		{"GET /ui/t/t3/sessions", "", 200, "t3"},
	} {
		tenant := "t" + strconv.Itoa(i)
		r.createTenant(tenant, &pb.TenantQuotas{RequestsPerSecond: proto.Int64(1)})
		headers := []string{keyTenant, tenant, "Content-Type", "application/json", "Accept", "application/json, text/event-stream"}
		w.call(c.line, c.body, headers...).want(c.status, c.text)
	}
	var err error
	for err == nil {
		err = r.listError(keyTenant, "t0")
	}
	if got := fixture.RetryOf(err); got != time.Second {
		t.Errorf("%v asks for a retry after %v, but the quota admits one call a second", err, got)
	}
}

func TestASlowWriteIsNotRefusedWhileItIsInTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, func(c *rpc.Config) { c.LeaderTimeout = time.Millisecond })
		attempts := 0
		err := r.server.Engine.RetryUntilLeader(r.ctx(), func(ctx context.Context) error {
			attempts++
			switch attempts {
			case 1:
				<-ctx.Done()
				return &rpc.LogError{Kind: rpc.Interrupted, Err: ctx.Err()}
			case 2:
				return &rpc.LogError{Kind: rpc.Overloaded, NotProposed: true, Err: errors.New("proposal queue is full")}
			}
			return nil
		})
		if err != nil {
			t.Errorf("got %v, want the result of the write", err)
		}
	})
}

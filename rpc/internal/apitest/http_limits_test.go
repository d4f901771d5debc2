package apitest

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

func gzipped(text string) string {
	var out strings.Builder
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // the level is valid, and writes to memory cannot fail
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return out.String()
}

// awaitIdle waits until no call holds anything. An HTTP call ends only after its reply has been written.
func (r *rig) awaitIdle() {
	r.t.Helper()
	r.await(func() bool { return r.server.Admission.Usage() == admission.Usage{} })
}

// stalledBody returns a request body that sends text, and then nothing until the test ends or the client closes it.
func stalledBody(t *testing.T, text string) io.Reader {
	rest, _ := io.Pipe()
	context.AfterFunc(t.Context(), func() { _ = rest.Close() })
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(strings.NewReader(text), rest), rest}
}

//test:norace
func TestOversizedHTTPRequestsAreRefused(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	for _, route := range []string{"POST /v1/nodes:batchCreate", "POST /v1/import"} {
		send := func(body string) webReply { return w.call(route, gzipped(body), "Content-Encoding", "gzip") }
		send(strings.Repeat(" ", 4*graph.MaxRequestBytes+1)).want(413, "REQUEST_TOO_LARGE", "16777216 bytes")
		send(`{"nodes":[{"id":"`+strings.Repeat("x", graph.MaxRequestBytes)+`"}]}`).want(413, "as a protobuf message")
		send(`{"nodes":[`+strings.Repeat("{},", 500_001)).want(413, "1000000 values")
		send(strings.Repeat("[", 201)).want(400, "200 levels")
	}
	// The limit is on the message, not on its escapes.
	escaped := `{"content":"` + strings.Repeat(`\u0000`, graph.MaxContentBytes) + `"}`
	w.call("POST /v1/sessions/"+w.session().Id+"/prompts", escaped).want(200)
	w.awaitIdle()
}

func TestSlowHTTPRequestsEnd(t *testing.T) {
	t.Parallel()
	overEachHTTPVersion(t, func(t *testing.T, w *webClient) {
		w.read(w.open("POST /v1/sessions", stalledBody(t, "{"), "memory-graph-timeout", "50ms")).want(408, "REQUEST_TIMEOUT")
		w.read(w.open("POST /v1/import", stalledBody(t, "{"))).want(408, "REQUEST_TIMEOUT")
		w.awaitIdle()
		w.call("GET /v1/health", "").want(200)
	}, func(c *rpc.Config) { c.StallTimeout = 500 * time.Millisecond })
}

func TestHTTPRefusalsDoNotWaitForTheBody(t *testing.T) {
	t.Parallel()
	overEachHTTPVersion(t, func(t *testing.T, w *webClient) {
		w.read(w.open("POST /v1/sessions", stalledBody(t, "{"))).want(401)
		chunk := `{"nodes":[{"id":"a"}]}`
		w.read(w.open("POST /v1/import", stalledBody(t, chunk+chunk), "Authorization", staticKey)).want(400, "nodes[0]")
		w.awaitIdle()
	}, requireKeys, func(c *rpc.Config) { c.RequestTimeout, c.StallTimeout = time.Hour, time.Hour })
}

func TestPartialHTTPBodiesAreBounded(t *testing.T) {
	t.Parallel()
	overEachHTTPVersion(t, func(t *testing.T, w *webClient) {
		body := stalledBody(t, gzipped(strings.Repeat(" ", graph.MaxRequestBytes+1<<20)))
		w.read(w.open("POST /v1/sessions", body, "Content-Encoding", "gzip")).want(413, "memory budget")
		if got := w.metric("memory_graph_grpc_connections_closed_total", "reason", telemetry.PartialRequests); got != 1 {
			t.Errorf("%v requests were evicted, want 1", got)
		}
		w.call("POST /v1/sessions", strings.Repeat(" ", graph.MaxRequestBytes/2)).want(200) // the bytes were released
	}, func(c *rpc.Config) { c.PartialBudget = graph.MaxRequestBytes })
}

func TestHTTPSharesTheLimitsOnCallsAndMemory(t *testing.T) {
	t.Parallel()
	w := start(t, func(c *rpc.Config) { c.MaxCalls, c.RequestBudget = 1, graph.MaxRequestBytes }).web(nil)
	w.call("POST /v1/nodes:batchCreate", `{"nodes":[`+strings.Repeat("{},", 50_000)+"{}]}").want(413, "memory budget")
	w.awaitIdle()
	events := w.open("GET /v1/events", nil)
	if got := w.call("GET /v1/health", "").want(429, "too many calls").Header.Get("Retry-After"); got != "1" {
		t.Errorf("Retry-After is %q, want 1", got)
	}
	fixture.WantCalls(w.t, w.server.Metrics(), "Health", "ResourceExhausted", 1)
	if err := events.Body.Close(); err != nil {
		t.Fatal(err)
	}
	w.awaitIdle()
}

func TestHTTPClientsThatDoNotReadAreCutOff(t *testing.T) {
	t.Parallel()
	writer := start(t) // the short timeout would apply to its replies too
	session := writer.session().Id
	for range 4 { // more than the connection buffers
		writer.prompt(session, strings.Repeat("x", graph.MaxContentBytes))
	}
	r := startOn(t, writer.log, func(c *rpc.Config) { c.StallTimeout = 50 * time.Millisecond })
	c := must[io.ReadWriteCloser](t)(r.lis.DialContext(r.ctx()))
	defer c.Close()
	must[int](t)(fmt.Fprint(c, "GET /v1/nodes:stream HTTP/1.1\r\nHost: localhost\r\n\r\n"))
	must[int](t)(c.Read(make([]byte, 1)))
	r.awaitIdle()
	fixture.WantCalls(r.t, r.server.Metrics(), "StreamQuery", "ResourceExhausted", 1)
}

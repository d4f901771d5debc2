package apitest

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// overEachHTTPVersion runs a test over HTTP/1.1, and over HTTP/2 with TLS. The rig's gRPC client works in both.
func overEachHTTPVersion(t *testing.T, test func(t *testing.T, w *webClient), configure ...func(*rpc.Config)) {
	t.Run("HTTP/1.1", func(t *testing.T) { test(t, start(t, configure...).web(nil)) })
	t.Run("HTTP/2", func(t *testing.T) {
		security, secure := withTLS(t)
		r := start(t, append(configure, secure)...)
		r.MemoryGraphServiceClient = graphClient(r.dial(grpc.WithTransportCredentials(credentials.NewTLS(security.ClientTLS()))))
		w := r.web(security.ClientTLS())
		if got := w.call("GET /openapi.json", "").Proto; got != "HTTP/2.0" {
			t.Fatalf("got %s", got)
		}
		test(t, w)
	})
}

func TestEveryMethodHasAnHTTPRoute(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) { c.Cluster, c.Fleet = &fixture.Cluster{}, struct{ rpc.Fleet }{} })
	for service, info := range r.server.GRPC.GetServiceInfo() {
		for _, m := range info.Methods {
			if name := "/" + service + "/" + m.Name; !strings.HasPrefix(service, "grpc.") && !r.server.Gateway.HasRoute(name) {
				t.Errorf("%s has no route: add a row to proto/openapi/gateway.yaml and run make gen", name)
			}
		}
	}
}

func TestHTTPAcceptsWhatUsersSend(t *testing.T) {
	t.Parallel()
	overEachHTTPVersion(t, func(t *testing.T, w *webClient) {
		session := w.call("POST /v1/sessions", "").want(200, `"is_active":true`).field("id")
		prompts := "POST /v1/sessions/" + session + "/prompts"
		for _, contentType := range []string{"", "application/x-www-form-urlencoded", "text/plain;charset=UTF-8", "Application/JSON"} {
			w.call(prompts, `{"content":"a=b&c+d"}`, "Content-Type", contentType).want(200, `"a=b&c+d"`)
		}
		w.call(prompts, "\uFEFF{\"sessionId\":\""+session+"\",\"content\":\"x\",\"metadata\":{\"maxTokens\":5}}\r\n").want(200, `"max_tokens":5`)
		w.call(prompts, gzipped(`{"content":"zipped"}`), "Content-Encoding", "gzip").want(200, "zipped")
		w.call("GET /v1/nodes?nodeType=NODE_TYPE_PROMPT&filters[content]=zip", "").want(200, `"total_count":"1"`)
		w.call("GET /v1/nodes?node_type=prompt&filters[content]=zip", "").want(200, `"total_count":"1"`)
		w.call("POST /v1/sessions/", "").want(200)

		for _, id := range []string{"a/b:c", "..", "100% ü?#"} {
			w.call("POST /v1/nodes", fmt.Sprintf(`{"id":%q,"agent":{"name":"n"}}`, id)).want(200)
			path := " /v1/nodes/" + url.PathEscape(id)
			w.call("PUT"+path, w.call("GET"+path, "").want(200, id).text).want(200, id)
			w.call("PUT"+path+"?expected_revision=1", `{"agent":{"name":"m"}}`).want(409, "STALE_REVISION")
			w.call("DELETE"+path, "").want(200)
		}
		imported := `{"nodes":[{"id":"a","agent":{"name":"}"}}]}` + "\r\n\n{\n \"nodes\": [{\"id\":\"b\",\"agent\":{\"name\":\"n\"}}]\n}\n"
		w.call("POST /v1/import", gzipped(imported), "Content-Encoding", "gzip").want(200, `"nodes_created":"2"`)
		w.call("POST /v1/import", imported+`{"nodes":[`).want(400, "not valid JSON", `"chunks":"2"`)
		w.awaitIdle()
	})
}

func TestHTTPRefusalsNameTheirCause(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	session := "/v1/sessions/" + w.session().Id
	for _, c := range []struct {
		line, body  string
		code        int
		field, text string
	}{
		{"POST /v1/sessions", `{"metdata":{}}`, 400, "metdata", "the fields are metadata"},
		{"POST /v1/sessions", `{"metadata":{"a":1}}`, 400, "metadata", "each value a string"},
		{"POST /v1/sessions", `{"metadata":{},"metadata":{}}`, 400, "metadata", "twice"},
		{"POST /v1/sessions", `[]`, 400, "", "must be a JSON object"},
		{"POST /v1/sessions", `{} {}`, 400, "", "not valid JSON"},
		{"POST /v1/sessions", `a=b`, 400, "", "not valid JSON"},
		{"POST /v1/sessions", "{\"\xff\":1}", 400, "\uFFFD", "not a known field"},
		{"POST " + session + "/prompts", `{"content":"\ud800"}`, 400, "content", "valid Unicode"},
		{"POST " + session + "/prompts", `{"content":"x","session_id":"other"}`, 400, "session_id", "in the path"},
		{"POST " + session + "/prompts", ``, 400, "content", "INVALID_ARGUMENT"},
		{"POST /v1/nodes", `{"agent":{},"prompt":{}}`, 400, "node.prompt", "cannot be combined with agent"},
		{"POST /v1/nodes:batchCreate", `{"nodes":[{},{"response":{"tokenUsage":{"total_tokens":1.5}}}]}`,
			400, "nodes[1].response.token_usage.total_tokens", "integer"},
		{"POST /v1/nodes:batchCreate", `{"nodes":[null]}`, 400, "nodes[0]", "an object"},
		{"POST /v1/nodes:batchCreate", `{"nodes":{}}`, 400, "nodes", "an array"},
		{"GET /v1/nodes?sesion_id=x", ``, 400, "sesion_id", "session_id"},
		{"GET /v1/nodes?node_type=promt", ``, 400, "node_type", "NODE_TYPE_PROMPT"},
		{"GET /v1/nodes?after=recently", ``, 400, "after", "RFC 3339"},
		{"GET /v1/nodes?after.seconds=1", ``, 400, "after.seconds", "after=VALUE"},
		{"GET /v1/nodes?limit=1&limit=2", ``, 400, "limit", "2 times"},
		{"GET /v1/nodes?filters=x", ``, 400, "filters", "filters[KEY]=VALUE"},
		{"GET /v1/retention/due?proposed_policy[name]=x", ``, 400, "proposed_policy[name]", "proposed_policy.FIELD=VALUE"},
		{"GET /v1/nodes?filters[model]=%ff", ``, 400, "filters", "UTF-8"},
		{"GET /v1/nodes?a=%zz", ``, 400, "", "malformed"},
		{"GET /v1/events?from_beginning=maybe", ``, 400, "from_beginning", "true or false"},
		{"GET /v1/nodes/%ff", ``, 400, "node_id", "UTF-8"},
		{"DELETE /v1/sessions/", ``, 400, "session_id", ""},
		{"GET /v1/nodes/x", ``, 404, "", `"code":5,"status":"NOT_FOUND","reason":"NOT_FOUND"`},
		{"GET /v1/session", ``, 404, "", "NO_ROUTE"},
		{"PUT /v1/sessions", ``, 405, "", "takes GET, POST"},
		{"POST /swagger", ``, 405, "", "takes GET"},
		{"GET /v1/cluster", ``, 501, "", "SERVICE_DISABLED"},
	} {
		if got := w.call(c.line, c.body).want(c.code, c.text).field("field"); got != c.field {
			t.Errorf("%s %s: the field is %q, want %q", c.line, c.body, got, c.field)
		}
	}
	if got := w.call("PUT /v1/sessions", "").Header.Get("Allow"); got != "GET, POST" {
		t.Errorf("Allow is %q", got)
	}
	w.call("POST /v1/sessions", "{}", "Content-Type", "application/xml").want(415)
	w.call("POST /v1/sessions", "{}", "Content-Encoding", "br").want(415)
	w.call("POST /v1/sessions", gzipped("{}")[:20], "Content-Encoding", "gzip").want(400, "cannot read")
	w.call("POST /v1/sessions", "", "memory-graph-timeout", "5").want(400, "memory-graph-timeout")
	w.call("POST /v1/sessions", "", "Host", "other.example").want(403, "HTTP_ALLOWED_HOSTS")
	w.call("POST /v1/sessions", "", "Origin", "https://other.example").want(403, "HTTP_CORS_ORIGINS")
	w.call("POST "+graphgrpc.MemoryGraphService_CreateSession_FullMethodName, "", "Content-Type", "application/grpc").want(505)
	w.call("GET /v1/metrics", "").want(200, `"total_nodes":"1"`)
}

func TestHTTPCallsPassTheChain(t *testing.T) {
	t.Parallel()
	refuses := on("a", func(context.Context, *sdk.Call) error { return errors.New("no") }, sdk.BeforeCreateSession)
	r := start(t, requireKeys, with(plugged(t, refuses)))
	w, operator := r.web(nil), "Bearer "+staticKey
	if got := w.call("GET /v1/sessions", "").want(401, "MISSING_CREDENTIAL").Header.Get("WWW-Authenticate"); got != "Bearer" {
		t.Errorf("WWW-Authenticate is %q", got)
	}
	w.call("GET /v1/events", "").want(401)
	w.call("POST /v1/sessions", "{").want(401)
	w.call("POST /v1/tenants", `{"name":"acme"}`, "Authorization", operator).want(200)
	basic := func(pair string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(pair)) }
	reader := basic("anyone:" + r.newKey("acme", "reader").Key)
	w.call("GET /v1/whoami", "", "Authorization", reader).want(200, `"role":"reader"`, `"tenant":"acme"`)
	w.call("GET /v1/whoami", "", "Authorization", basic(staticKey+":")).want(401, "INVALID_CREDENTIAL")
	w.call("POST /v1/sessions", "", "Authorization", reader).want(403, "ROLE_REQUIRED")

	created := w.call("POST /v1/sessions", "", "Authorization", operator, "Idempotency-Key", "k").want(200)
	again := must[*pb.Session](t)(r.CreateSession(r.withKey(staticKey, keyIdempotency, "k"), &pb.CreateSessionRequest{}))
	if again.Id != created.field("id") || created.Header.Get(headerRevision) == "" {
		t.Errorf("the retry over gRPC returned %s after %s with %v", again.Id, created.text, created.Header)
	}
	w.call("GET /v1/sessions/"+again.Id, "", "Authorization", reader).want(404)
	w.call("GET /v1/sessions/"+again.Id, "", "Authorization", operator, keyTenant, "acme").want(404)
	w.call("POST /v1/sessions/"+again.Id+"/prompts", `{"content":"x"}`, "Authorization", operator).want(400, "PLUGIN_FAILED")
	fixture.WantCalls(r.t, r.server.Metrics(), "GetSession", "NotFound", 2)
	w.call("POST /v1/keys", `{"role":"reader"}`, "Authorization", operator).want(200)
	w.call("GET /v1/audit/records?method=TenantCreate", "", "Authorization", operator).want(200, `"outcome":"OK"`, "acme")

	for _, page := range []string{"/openapi.json", "/swagger", "/swagger/", "/swagger/swagger-ui-bundle.js", "/swagger/swagger-ui.css", "/"} {
		w.call("GET "+page, "").want(200)
	}
	w.call("GET /swagger/swagger-ui.css", "", "Accept-Encoding", "identity").want(200, ".swagger-ui")
	w.call("GET /redoc", "").want(200, "redoc@2.5.4", `integrity="sha384-`)
}

func TestGRPCClientsThatAlsoOfferHTTP1ReachGRPC(t *testing.T) {
	t.Parallel()
	security, secure := withTLS(t)
	r := start(t, secure)
	config := security.ClientTLS()
	config.NextProtos = []string{"h2", "http/1.1"}
	address := r.listenTCP()
	conn := r.dial(grpc.WithTransportCredentials(credentials.NewTLS(config)), // it waits for the server's SETTINGS
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return net.Dial("tcp", address) }))
	must[*pb.HealthResponse](t)(graphClient(conn).Health(r.ctx(), &emptypb.Empty{}))

	proxy := r.web(config) // it sends its request at once
	reply := proxy.call("POST "+graphgrpc.MemoryGraphService_Health_FullMethodName, "\x00\x00\x00\x00\x00", "Content-Type", "application/grpc")
	if got := reply.Trailer.Get("grpc-status"); got != "0" {
		t.Errorf("got %s with grpc-status %q", reply.Status, got)
	}
}

func TestCORSPreflightNeedsNoCredential(t *testing.T) {
	t.Parallel()
	const origin = "https://app.example"
	w := start(t, requireKeys, func(c *rpc.Config) { c.HTTP.CORSOrigins = []string{origin} }).web(nil)
	h := w.call("OPTIONS /v1/sessions", "", "Origin", origin, "Access-Control-Request-Method", "POST",
		"Access-Control-Request-Headers", "authorization").want(204).Header
	if h.Get("Access-Control-Allow-Origin") != origin || h.Get("Access-Control-Allow-Headers") != "authorization" {
		t.Errorf("got %v", h)
	}
	if h := w.call("GET /v1/sessions", "", "Origin", origin).want(401).Header; h.Get("Access-Control-Allow-Origin") != origin {
		t.Errorf("a page cannot read the error: %v", h)
	}
}

// nextEvent returns the fields of the next server-sent event.
func nextEvent(t *testing.T, in *bufio.Reader) map[string]string {
	t.Helper()
	event := map[string]string{}
	for {
		line := strings.TrimSuffix(must[string](t)(in.ReadString('\n')), "\n")
		if name, value, _ := strings.Cut(line, ": "); name != "" {
			event[name] = value
		} else if line == "" && len(event) > 0 {
			return event
		}
	}
}

func TestServerSentEventsResumeAndEnd(t *testing.T) {
	t.Parallel()
	overEachHTTPVersion(t, func(t *testing.T, w *webClient) {
		session := w.session().Id
		listen := func(target, lastID string) *bufio.Reader {
			return bufio.NewReader(w.open("GET "+target, nil, "Accept", "text/event-stream", "Last-Event-ID", lastID).Body)
		}
		live := listen("/v1/events", "")
		cursor := nextEvent(t, live)
		prompt := w.prompt(session, "line\n\ndata: break")
		first := nextEvent(t, live)
		if cursor["id"] == "" || cursor["data"] != "" || !strings.Contains(first["data"], prompt.Id) || !strings.Contains(first["data"], first["id"]) {
			t.Fatalf("got %v and %v", cursor, first)
		}
		resumed := listen("/v1/sessions/"+session+"/events?from_beginning=true", cursor["id"])
		if got := nextEvent(t, resumed); got["id"] != first["id"] {
			t.Errorf("resumed with %v, want %s", got, first["id"])
		}
		w.call("DELETE /v1/sessions/"+session, "").want(200)
		for nextEvent(t, resumed)["event"] != "end" {
		}
		w.call("GET /v1/events", "", "Last-Event-ID", "nonsense").want(400, "after_event_id")

		lines := w.open("GET /v1/events", nil)
		if err := w.server.Shutdown(w.ctx()); err != nil {
			t.Error(err)
		}
		w.read(lines).want(200, `{"error":{"code":14,`, "STOPPING")
		for event := nextEvent(t, live); event["event"] != "error" || !strings.Contains(event["data"], "STOPPING"); {
			event = nextEvent(t, live)
		}
	})
}

func TestHTTPCallsAreTraced(t *testing.T) {
	t.Parallel()
	got, exporter := collect(t, 0)
	r := start(t, func(c *rpc.Config) { c.Tracing = exporter })
	r.web(nil).call("POST /v1/sessions", "", "traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01").want(200)
	if err := errors.Join(r.server.Close(), exporter.Close(r.ctx())); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(got.spans, func(s *trace.Span) bool {
		return strings.HasSuffix(s.Name, "/CreateSession") && fmt.Sprintf("%x", s.ParentSpanId) == "b7ad6b7169203331"
	}) {
		t.Errorf("got %v", got.spans)
	}
}

func TestOTLPRoutesReplyInTheEncodingOfTheRequest(t *testing.T) {
	t.Parallel()
	r, got := start(t), &tracesOf{}
	collector.RegisterTraceServiceServer(r.server.Gateway, got)
	r.server.Gateway.HandleOTLP("/test/traces", "/"+collector.TraceService_ServiceDesc.ServiceName+"/Export", protojson.Unmarshal)
	w := r.web(nil)
	request := &collector.ExportTraceServiceRequest{ResourceSpans: []*trace.ResourceSpans{{ScopeSpans: []*trace.ScopeSpans{{Spans: []*trace.Span{{}}}}}}}
	wire := string(must[[]byte](t)(proto.Marshal(request)))
	w.call("POST /test/traces", gzipped(wire), "Content-Type", "application/x-protobuf", "Content-Encoding", "gzip").want(200)
	w.call("POST /test/traces", protojson.Format(request), "Content-Type", "application/json").want(200, "{}")
	if len(got.spans) != 2 {
		t.Errorf("%d spans arrived, want 2", len(got.spans))
	}
	st := &statuspb.Status{}
	reply := w.call("POST /test/traces", "\xff", "Content-Type", "application/x-protobuf").want(400)
	if err := proto.Unmarshal([]byte(reply.text), st); err != nil || !strings.Contains(st.Message, "not valid protobuf") {
		t.Errorf("got %v, %v", st, err)
	}
	w.call("POST /v1/sessions", wire, "Content-Type", "application/x-protobuf").want(415)
}

func TestHTTPUsesTheClientCertificate(t *testing.T) {
	t.Parallel()
	security, secure := withTLS(t)
	r := start(t, secure, func(c *rpc.Config) { c.TLS.ClientCAFile = security.CertFile })
	seen := make(chan bool, 1)
	r.server.Intercept("spy", "metrics", func(ctx context.Context, _ *txn.Call, next func() error) error {
		seen <- r.server.ClientCertificate(ctx) != nil
		return next()
	})
	config := security.ClientTLS()
	config.Certificates = []tls.Certificate{must[tls.Certificate](t)(tls.LoadX509KeyPair(security.CertFile, security.KeyFile))}
	for _, http2 := range []bool{false, true} {
		w := r.web(config.Clone())
		w.client.Transport.(*http.Transport).ForceAttemptHTTP2 = http2
		if reply := w.call("GET /v1/health", "").want(200); !<-seen || (reply.ProtoMajor == 2) != http2 {
			t.Errorf("%s, want HTTP/2 %v and a certificate in the chain", reply.Proto, http2)
		}
	}
}

package apitest

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// A webClient calls the rig's server over HTTP.
type webClient struct {
	*rig
	client *http.Client
	base   string
}

// listenTCP also serves on a socket. net/http needs one: on the rig's listener a read deadline can fire after it was cleared.
func (r *rig) listenTCP() (address string) {
	lis, served := must[net.Listener](r.t)(net.Listen("tcp", "127.0.0.1:0")), make(chan error)
	go func() { served <- r.server.Serve(lis) }()
	fixture.CleanUp(r.t, func() {
		if err := errors.Join(r.server.Close(), <-served); err != nil {
			r.t.Error(err)
		}
	})
	return lis.Addr().String()
}

// web returns a client that uses HTTP/1.1 in plaintext, or HTTP/2 if it has a TLS configuration.
func (r *rig) web(config *tls.Config) *webClient {
	address := r.listenTCP()
	transport := &http.Transport{
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", address) },
		TLSClientConfig: config, ForceAttemptHTTP2: true,
	}
	fixture.CleanUp(r.t, transport.CloseIdleConnections)
	w := &webClient{r, &http.Client{Transport: transport}, "http://localhost"}
	if config != nil {
		w.base = "https://localhost"
	}
	return w
}

// open sends a request, given as "METHOD /path", and returns when the headers of the reply have arrived.
func (w *webClient) open(line string, body io.Reader, headers ...string) *http.Response {
	w.t.Helper()
	method, target, _ := strings.Cut(line, " ")
	req := must[*http.Request](w.t)(http.NewRequestWithContext(w.ctx(), method, w.base+target, body))
	for pair := range slices.Chunk(headers, 2) {
		if req.Header.Set(pair[0], pair[1]); pair[0] == "Host" {
			req.Host = pair[1]
		}
	}
	reply := must[*http.Response](w.t)(w.client.Do(req))
	fixture.CleanUp(w.t, func() { _ = reply.Body.Close() })
	return reply
}

type webReply struct {
	*http.Response
	t    *testing.T
	text string
}

func (w *webClient) read(reply *http.Response) webReply {
	w.t.Helper()
	return webReply{reply, w.t, string(must[[]byte](w.t)(io.ReadAll(reply.Body)))}
}

func (w *webClient) call(line, body string, headers ...string) webReply {
	w.t.Helper()
	return w.read(w.open(line, strings.NewReader(body), headers...))
}

// want checks the status, and that the body contains each part. protojson varies its spaces, so they are ignored.
func (r webReply) want(code int, parts ...string) webReply {
	r.t.Helper()
	missing := func(part string) bool {
		return !strings.Contains(strings.ReplaceAll(r.text, " ", ""), strings.ReplaceAll(part, " ", ""))
	}
	if r.StatusCode != code || slices.ContainsFunc(parts, missing) {
		r.t.Errorf("%s %.100s: got %d %.600s, want %d with %q", r.Request.Method, r.Request.URL, r.StatusCode, r.text, code, parts)
	}
	return r
}

func (r webReply) field(name string) string {
	r.t.Helper()
	var fields map[string]any
	if err := json.Unmarshal([]byte(r.text), &fields); err != nil {
		r.t.Fatalf("%v in %q", err, r.text)
	}
	text, _ := fields[name].(string)
	return text
}

// browser returns a client that keeps cookies and follows redirects, also to other loopback servers.
func (r *rig) browser() *webClient {
	transport := &http.Transport{}
	fixture.CleanUp(r.t, transport.CloseIdleConnections)
	jar := must[*cookiejar.Jar](r.t)(cookiejar.New(nil))
	return &webClient{r, &http.Client{Transport: transport, Jar: jar}, "http://" + r.listenTCP()}
}

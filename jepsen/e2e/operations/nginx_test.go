//go:build linux

package operations

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const (
	proxiedKey = "a-key-for-the-test-of-nginx-0123456789"
	// nginxMain runs one process in the foreground, with all its files in the working directory.
	nginxMain = `daemon off; master_process off; pid nginx.pid; events {}
http { access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp;
scgi_temp_path tmp;
%s}`
)

// proxied is nginx and its clients.
type proxied struct {
	binary, dir, url string
	web              *http.Client
	// graph is a plain gRPC client, which does not resume a broken stream.
	graph graphgrpc.MemoryGraphServiceClient
	// edits are pairs of a text of the shipped configuration and its replacement.
	edits []string
}

// newProxied prepares a proxy with a read timeout of 20 s.
func newProxied(t *testing.T) *proxied {
	if os.Getenv("MEMORY_GRAPH_TEST_PROXY") == "" {
		t.Skip("slow, and needs nginx: make test-proxy runs it")
	}
	p := &proxied{binary: binary(t), dir: t.TempDir(), edits: []string{"610s", "20s"}}
	p.createKeys(t)
	return p
}

func (p *proxied) createKeys(t *testing.T) {
	check(t, os.WriteFile(filepath.Join(p.dir, "key"), []byte(proxiedKey), 0o600))
	p.run(t, "", "tls", "--dir", ".")
	p.run(t, "", "tls", "server", "127.0.0.1", "--name", "proxy", "--dir", ".")
}

// startNode returns the address of a new node, which listens but may not be ready.
func (p *proxied) startNode(t *testing.T, args ...string) string {
	address := freeAddress(t)
	_, port, _ := net.SplitHostPort(address)
	start(t, p.dir, p.binary, append([]string{
		"server", "--data-dir", "data" + port, "--disk-reserve", "0", "--grpc-port", port, "--metrics-port", "0",
		"--tls-cert", "server.pem", "--tls-key", "server.key", "--api-keys-file", "key", "--base-path", "/graph/",
	}, args...)...)
	awaitListener(t, address)
	return address
}

func awaitListener(t *testing.T, address string) {
	eventually(t, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// launchNginx runs the shipped configuration with other ports and directories, and with p.edits. A request that
// needs a temporary file fails, because a file has the name of their directory.
func (p *proxied) launchNginx(t *testing.T, launch launcher, nodes ...string) (front string) {
	front = freeAddress(t)
	p.url = "https://" + front + "/graph"
	site := strings.NewReplacer("127.0.0.1:50051", strings.Join(nodes, " max_fails=0; server "), "listen 443", "listen "+front,
		"/etc/nginx/tls", p.dir, "/var/log/nginx", p.dir).Replace(readFile(t, "../../../deploy/nginx/memory-graph.conf"))
	site = strings.NewReplacer(p.edits...).Replace(site)
	check(t, os.WriteFile(filepath.Join(p.dir, "nginx.conf"), fmt.Appendf(nil, nginxMain, site), 0o600))
	check(t, os.WriteFile(filepath.Join(p.dir, "tmp"), nil, 0o600))
	startWith(t, launch, p.dir, "nginx", "-p", p.dir, "-c", "nginx.conf", "-e", "stderr")
	return front
}

// startNginx launches nginx on loopback, and connects p's clients to it.
func (p *proxied) startNginx(t *testing.T, nodes ...string) {
	front := p.launchNginx(t, (*exec.Cmd).Start, nodes...)
	awaitListener(t, front)

	config := must(client.TLSFiles{CA: filepath.Join(p.dir, "ca.pem")}.Load())(t)
	conn := must(grpc.NewClient(front, grpc.WithTransportCredentials(credentials.NewTLS(config))))(t)
	t.Cleanup(func() { check(t, conn.Close()) })
	p.graph = graphgrpc.NewMemoryGraphServiceClient(conn)
	p.web = &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}, Jar: must(cookiejar.New(nil))(t)}
}

// run runs a command that has the proxy's URL and no TLS setting: the CA is among the system's.
func (p *proxied) run(t *testing.T, input string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), p.binary, args...)
	cmd.Dir, cmd.Stdin = p.dir, strings.NewReader(input)
	cmd.Env = []string{"MEMORY_GRAPH_ADDRESS=" + p.url, "MEMORY_GRAPH_API_KEY=" + proxiedKey, "SSL_CERT_FILE=ca.pem"}
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(out), "without TLS") {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return string(out)
}

func (p *proxied) open(t *testing.T, line, body, accept string) *http.Response {
	method, path, _ := strings.Cut(line, " ")
	req := must(http.NewRequestWithContext(t.Context(), method, p.url+path, strings.NewReader(body)))(t)
	req.Header = http.Header{"Authorization": {"Bearer " + proxiedKey}, "Content-Type": {"application/json"}, "Accept": {accept}}
	return must(p.web.Do(req))(t)
}

func readReply(t *testing.T, reply *http.Response) string {
	defer reply.Body.Close()
	return reply.Status + " " + string(must(io.ReadAll(reply.Body))(t))
}

func wantPart(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("got %.400q, want %q in it", got, want)
	}
}

// TestNginx has one node that serves, and one that has no leader.
func TestNginx(t *testing.T) {
	p := newProxied(t)
	check(t, os.WriteFile(filepath.Join(p.dir, "secret"), []byte(p.run(t, "", "cluster", "secret")), 0o600))
	leaderless := p.startNode(t, "--peer-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0", "--bootstrap-expect", "3",
		"--cluster-secret-file", "secret")
	node := p.startNode(t)
	eventually(t, func() error { return exec.Command(p.binary, "health", "--probe", "--address", node).Run() })
	p.startNginx(t, leaderless, node)
	p.run(t, "", "health", "--probe", "--address", p.url)
	t.Run("each write succeeds once", p.testWrites)
	t.Run("HTTP", p.testHTTP)
	t.Run("commands", p.testCommands)
	t.Run("idle streams", p.testIdleStreams)
}

func (p *proxied) testWrites(t *testing.T) {
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+proxiedKey)
	for range 20 {
		wantPart(t, readReply(t, p.open(t, "POST /v1/sessions", "{}", "*/*")), "200 OK")
		must(p.graph.CreateSession(ctx, &pb.CreateSessionRequest{}))(t)
	}
	if got := must(p.graph.GetMetrics(ctx, &emptypb.Empty{}))(t).TotalSessions; got != 40 {
		t.Errorf("got %d sessions, want 40", got)
	}
}

// TestNginxKeepsNodesInService that shed load, that are all unready, or whose release has no probe. The nodes are fakes,
// which answer with a fixed status before they read the body.
func TestNginxKeepsNodesInService(t *testing.T) {
	p := newProxied(t)
	certificate := must(tls.LoadX509KeyPair(filepath.Join(p.dir, "server.pem"), filepath.Join(p.dir, "server.key")))(t)
	var probeStatus, status, received atomic.Int64
	var nodes []string
	for range 3 {
		node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/ready" {
				w.WriteHeader(int(probeStatus.Load()))
				return
			}
			received.Add(1)
			w.Header().Set("Retry-After", "2")
			w.Header().Set("Connection", "close")
			w.WriteHeader(int(status.Load()))
		}))
		node.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
		node.StartTLS()
		t.Cleanup(node.Close)
		nodes = append(nodes, node.Listener.Addr().String())
	}
	p.startNginx(t, nodes...)
	for _, c := range [][2]int64{{204, 429}, {204, 503}, {403, 503}, {403, 200}, {404, 200}, {204, 200}} {
		probeStatus.Store(c[0])
		status.Store(c[1])
		for range 10 {
			for line, size := range map[string]int{"GET /v1/sessions": 0, "POST /v1/calls": 100 << 10, "POST /v1/traces": 2 << 20} {
				reply := p.open(t, line, strings.Repeat(" ", size), "*/*")
				got := readReply(t, reply)
				if times := received.Swap(0); times != 1 || reply.StatusCode != int(c[1]) || reply.Header.Get("Retry-After") != "2" {
					t.Fatalf("statuses %v: %s reached the nodes %d times, and got %s", c, line, times, got)
				}
			}
		}
	}
}

// TestNginxLeavesOutASilentNode that accepts connections and never answers, also while no other node is ready, as during
// an election. The other nodes are fakes. A request that reaches the silent node hangs in the TLS handshake, and fails.
func TestNginxLeavesOutASilentNode(t *testing.T) {
	p := newProxied(t)
	certificate := must(tls.LoadX509KeyPair(filepath.Join(p.dir, "server.pem"), filepath.Join(p.dir, "server.key")))(t)
	for shipped, edited := range map[string]string{
		// On a busy machine the fakes can need more than a second.
		"proxy_connect_timeout      1s;": "proxy_connect_timeout 5s;",
		"proxy_read_timeout         1s;": "proxy_read_timeout 5s;",
		// nginx cannot repeat a request that it has sent on a connection that was open.
		"proxy_connect_timeout 3s;": "proxy_next_upstream off;",
		"grpc_connect_timeout  3s;": "grpc_next_upstream off;",
	} {
		wantPart(t, readFile(t, "../../../deploy/nginx/memory-graph.conf"), shipped)
		p.edits = append(p.edits, shipped, edited)
	}
	silent := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { check(t, silent.Close()) })
	nodes := []string{silent.Addr().String()}
	var probeStatus atomic.Int64
	for range 2 {
		node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			switch {
			case r.URL.Path == "/v1/ready":
				w.WriteHeader(int(probeStatus.Load()))
			case r.ProtoMajor == 2:
				w.Header().Set("Content-Type", "application/grpc")
				w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
				_, _ = w.Write(make([]byte, 5)) // an empty message
				_ = http.NewResponseController(w).Flush()
			}
		}))
		node.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, NextProtos: []string{"h2", "http/1.1"}}
		node.EnableHTTP2 = true
		node.StartTLS()
		t.Cleanup(node.Close)
		nodes = append(nodes, node.Listener.Addr().String())
	}
	p.startNginx(t, nodes...)
	// The second round follows the first failures, after which a pool with max_fails would skip the node.
	for _, status := range []int64{http.StatusNoContent, http.StatusNoContent, http.StatusForbidden} {
		probeStatus.Store(status)
		var senders sync.WaitGroup
		for range 12 {
			senders.Go(func() {
				if _, err := p.graph.CreateSession(t.Context(), &pb.CreateSessionRequest{}); err != nil {
					t.Errorf("probes get %d: gRPC: %v", status, err)
				}
			})
			senders.Go(func() {
				reply, err := p.web.Post(p.url+"/v1/traces", "application/json", strings.NewReader("{}"))
				if err != nil || reply.Body.Close() != nil || reply.StatusCode != http.StatusOK {
					t.Errorf("probes get %d: HTTP: %v, %v", status, reply, err)
				}
			})
		}
		senders.Wait()
	}
}

func TestNginxKeepsOnlyABrowserOnOneNode(t *testing.T) {
	p := newProxied(t)
	certificate := must(tls.LoadX509KeyPair(filepath.Join(p.dir, "server.pem"), filepath.Join(p.dir, "server.key")))(t)
	var nodes []string
	for _, name := range []string{"a", "b", "c"} {
		node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) }))
		node.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
		node.StartTLS()
		t.Cleanup(node.Close)
		nodes = append(nodes, node.Listener.Addr().String())
	}
	p.startNginx(t, nodes...)
	for path, want := range map[string]int{"/ui/try?call=": 1, "/v1/search?query=/ui/": 3} {
		reached := map[string]bool{}
		for i := range 60 {
			reached[readReply(t, p.open(t, "GET "+path+strings.Repeat("x", i), "", "*/*"))] = true
		}
		if len(reached) != want {
			t.Errorf("%s reached %v, want %d nodes", path, reached, want)
		}
	}
}

func (p *proxied) testHTTP(t *testing.T) {
	const toolsList = `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`
	media := `{"traceId":"t","contentType":"image/png","contentLength":1,"sha256Hash":"` + strings.Repeat("A", 43) + `="}`
	padded := "{" + strings.Repeat(" ", 5<<20) + "}"
	for _, c := range [][3]string{
		{"GET ", "", `action="/graph/ui/signin"`},
		{"GET /openapi.json", "", `"url": "/graph"`},
		{"GET /v1/prompts/a%2Fb", "", "a/b"},
		{"POST /v1/traces", "{}", "200 OK"},
		{"POST /mcp", toolsList, "recall"},
		{"POST /api/public/media", media, p.url + "/api/public/media"},
		{"POST /v1/sessions", padded, "200 OK"},
		{"POST /v1/sessions", strings.Repeat(padded, 13), "413 Request"},
		{"POST /v1/import", strings.Repeat(padded, 13), "200 OK"},
	} {
		wantPart(t, readReply(t, p.open(t, c[0], c[1], "application/json, text/event-stream")), c[2])
	}
	wantPart(t, readReply(t, must(p.web.Get(p.url+"/v1/sessions"))(t)), "401 Unauthorized")
	signedIn := must(p.web.PostForm(p.url+"/ui/signin", map[string][]string{"key": {proxiedKey}}))(t)
	wantPart(t, readReply(t, signedIn), "Signed in as")
}

func (p *proxied) testCommands(t *testing.T) {
	long := strings.Repeat("word ", 180_000) // two exceed nginx's default limit
	p.run(t, fmt.Sprintf(`{"messages":[{"role":"user","content":%q},{"role":"assistant","content":%[1]q}]}`, long), "import", "-")
	wantPart(t, p.run(t, "", "export"), "word word")
	wantPart(t, readReply(t, p.open(t, "POST /v1/memories", `{"text":"Ada likes green tea."}`, "*/*")), "200 OK")
	wantPart(t, p.run(t, `{"prompt":"Which tea does Ada like?"}`, "mcp", "hook"), "green tea")
	wantPart(t, p.run(t, `{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18"}}
{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"recall","arguments":{"query":"Ada tea"}}}
`, "mcp"), "green tea")
}

// testIdleStreams waits for two heartbeats, which takes longer than the read timeout, and then expects an event on each stream.
func (p *proxied) testIdleStreams(t *testing.T) {
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+proxiedKey)
	session := must(p.graph.CreateSession(ctx, &pb.CreateSessionRequest{}))(t).Id
	events := must(p.graph.SubscribeToSession(ctx, &pb.SubscribeRequest{SessionId: session}))(t)
	sse := bufio.NewReader(p.open(t, "GET /v1/sessions/"+session+"/events", "", "text/event-stream").Body)
	ndjson := bufio.NewReader(p.open(t, "GET /v1/sessions/"+session+"/events", "", "*/*").Body)
	wantPart(t, string(must(ndjson.Peek(2))(t)), "  ")

	prompt := must(p.graph.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: session, Content: "Still there?"}))(t).Id
	wantPart(t, must(events.Recv())(t).String(), prompt)
	wantPart(t, must(sse.ReadString('}'))(t), prompt)
	var line json.RawMessage
	check(t, json.Unmarshal(must(ndjson.ReadBytes('\n'))(t), &line))
	wantPart(t, string(line), prompt)
}

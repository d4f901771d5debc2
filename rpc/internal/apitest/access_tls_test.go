package apitest

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	harness "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/hostile"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// withTLS generates a certificate, and returns it with the setting that makes a server use it.
func withTLS(t *testing.T) (*harness.Security, func(*rpc.Config)) {
	t.Helper()
	s := must[*harness.Security](t)(harness.NewSecurity(t.TempDir()))
	return s, func(c *rpc.Config) { c.TLS = rpc.TLSConfig{CertFile: s.CertFile, KeyFile: s.KeyFile} }
}

// dialTLS completes a handshake with the rig's server.
func (r *rig) dialTLS(config *tls.Config) (*tls.Conn, error) {
	c := tls.Client(must[net.Conn](r.t)(r.lis.DialContext(r.ctx())), config)
	fixture.CleanUp(r.t, func() { _ = c.Close() })
	if err := c.SetDeadline(time.Now().Add(callTimeout)); err != nil {
		return nil, err
	}
	return c, c.Handshake()
}

// dialHTTP2 opens an HTTP/2 connection over TLS for raw frames.
func (r *rig) dialHTTP2(s *harness.Security) *http2.Framer {
	r.t.Helper()
	c := must[*tls.Conn](r.t)(r.dialTLS(s.ClientTLS()))
	must[int](r.t)(c.Write(append([]byte(hostile.Preface), hostile.Frame(hostile.Settings, 0, 0, nil)...)))
	framer := http2.NewFramer(c, c)
	framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	return framer
}

func TestOnlyTLS13IsServed(t *testing.T) {
	t.Parallel()
	security, secure := withTLS(t)
	r := start(t, secure)
	old := security.ClientTLS()
	old.MinVersion, old.MaxVersion = tls.VersionTLS10, tls.VersionTLS12
	if _, err := r.dialTLS(old); err == nil || !strings.Contains(err.Error(), "protocol version") {
		t.Errorf("TLS 1.2: got %v", err)
	}
	if _, err := r.Health(r.ctx(), &emptypb.Empty{}); err == nil {
		t.Error("a plaintext call succeeded")
	}
	if got := r.metric("memory_graph_tls_handshake_failures_total"); got < 1 {
		t.Errorf("%v failed handshakes are counted", got)
	}
	c := must[*tls.Conn](t)(r.dialTLS(security.ClientTLS()))
	must[int](t)(io.WriteString(c, "GET /v1/health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"))
	if reply, _ := io.ReadAll(c); !strings.Contains(string(reply), `"SERVING"`) {
		t.Errorf("HTTP/1 over TLS: got %q", reply)
	}
}

// Stages look a method up by its exact name, so no other spelling of :path may reach its handler.
func TestOtherSpellingsOfAPathReachNoHandler(t *testing.T) {
	t.Parallel()
	security, secure := withTLS(t)
	r := start(t, secure)
	const exact = graphgrpc.MemoryGraphService_CreateSession_FullMethodName
	call := func(path string) (grpcStatus string) {
		framer := r.dialHTTP2(security)
		if err := framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: hostile.Call(path), EndHeaders: true}); err != nil {
			t.Fatal(err)
		}
		if err := framer.WriteData(1, true, hostile.Message(0, nil)); err != nil {
			t.Fatal(err)
		}
		for {
			switch f := must[http2.Frame](t)(framer.ReadFrame()).(type) {
			case *http2.RSTStreamFrame:
				return "reset"
			case *http2.MetaHeadersFrame:
				for _, field := range f.Fields {
					if field.Name == "grpc-status" {
						return field.Value
					}
				}
			}
		}
	}
	applied := func() (index uint64) {
		r.log.Set(func() { index = r.log.Index })
		return index
	}
	before := applied()
	for _, path := range []string{
		exact[1:], "/" + exact, exact + "/", exact + "?a=b", exact + " ", "/." + exact, "/x/.." + exact, "https://x" + exact,
		strings.ToLower(exact), strings.ToUpper(exact), strings.Replace(exact, "/Create", "//Create", 1),
		strings.Replace(exact, "/Create", "/%43reate", 1), "/unknown.Service/CreateSession", "/CreateSession", "/", "//", "*", "",
	} {
		if got := call(path); got == "0" || applied() != before {
			t.Errorf(":path %q: got status %s, and %d writes", path, got, applied()-before)
		}
	}
	if got := call(exact); got != "0" || applied() != before+1 {
		t.Errorf("the exact path: got status %s, and %d writes", got, applied()-before)
	}
}

func TestPartialRequestsAreBoundedUnderTLS(t *testing.T) {
	t.Parallel()
	security, secure := withTLS(t)
	r := start(t, secure, func(c *rpc.Config) { c.PartialBudget = graph.MaxRequestBytes })
	framer := r.dialHTTP2(security)
	// Each stream sends what its initial window allows of a larger message. 100 of them exceed the budget.
	part := hostile.Message(1<<20, make([]byte, 16_000))
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		for err := error(nil); err == nil; {
			_, err = framer.ReadFrame()
		}
	}()
	for stream := uint32(1); stream < 2*maxConcurrentStreams; stream += 2 {
		block := hostile.Call(graphgrpc.MemoryGraphService_AddPrompt_FullMethodName)
		_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block, EndHeaders: true})
		for range 4 {
			_ = framer.WriteData(stream, false, part) // fails once the server has closed the connection
		}
	}
	<-closed
	if got := r.metric("memory_graph_grpc_connections_closed_total", "reason", telemetry.PartialRequests); got != 1 {
		t.Errorf("%v connections were closed for their partial requests, want 1", got)
	}
}

func TestHandlersSeeTheVerifiedClientCertificate(t *testing.T) {
	t.Parallel()
	security, secure := withTLS(t)
	r := start(t, secure, func(c *rpc.Config) { c.TLS.ClientCAFile = security.CertFile })
	seen := make(chan credentials.AuthInfo, 1)
	r.server.Intercept("spy", "metrics", func(ctx context.Context, _ *txn.Call, next func() error) error {
		p, _ := peer.FromContext(ctx)
		seen <- p.AuthInfo
		return next()
	})
	health := func(files *harness.Security) error {
		config := security.ClientTLS()
		if files != nil {
			config.Certificates = []tls.Certificate{must[tls.Certificate](t)(tls.LoadX509KeyPair(files.CertFile, files.KeyFile))}
		}
		conn := r.dial(grpc.WithTransportCredentials(credentials.NewTLS(config)))
		_, err := graphgrpc.NewMemoryGraphServiceClient(conn).Health(r.ctx(), &emptypb.Empty{})
		return err
	}
	for files, chains := range map[*harness.Security]int{nil: 0, security: 1} {
		if err := health(files); err != nil {
			t.Fatal(err)
		}
		info, ok := (<-seen).(credentials.TLSInfo)
		if !ok || info.State.Version != tls.VersionTLS13 || len(info.State.VerifiedChains) != chains {
			t.Errorf("got %+v, want TLS 1.3 and %d verified chains", info, chains)
		}
	}
	other, _ := withTLS(t) // the same subject, but another key
	if err := health(other); err == nil || len(seen) > 0 {
		t.Errorf("a certificate of another CA: got %v, and %d calls reached the chain", err, len(seen))
	}
}

package rpc

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/reflection"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/portmux"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
)

// http2ReceiveBuffer bounds the bytes that an HTTP/2 connection may send before a handler has read and counted them.
const http2ReceiveBuffer = 256 << 10

// HTTPConfig configures HTTP/JSON on the API port. The zero value refuses requests from web pages of other origins.
type HTTPConfig struct {
	// AllowedHosts are the names under which a server without credentials may be called, besides IP addresses and
	// localhost: `name`, `*.domain` or `*`.
	AllowedHosts []string
	// CORSOrigins are the web origins that may call the server: `scheme://host[:port]` or `*`.
	CORSOrigins []string
	// RedocURL is where /redoc loads its script from; empty for a public CDN.
	RedocURL string
	// BasePath is the prefix under which a proxy publishes the server, such as `/graph`. Links and redirects have it, and
	// requests are served with or without it.
	BasePath string
}

// basePath returns the prefix without a final slash.
func (c HTTPConfig) basePath() string { return strings.TrimSuffix(c.BasePath, "/") }

func (c Config) guard() gateway.Guard {
	return gateway.Guard{Open: !c.Credentials.Required, AllowedHosts: c.HTTP.AllowedHosts, CORSOrigins: c.HTTP.CORSOrigins}
}

func (c Config) validateHTTP() error {
	return errors.Join(c.guard().Validate(), gateway.CheckRedocURL(c.HTTP.RedocURL), gateway.CheckBasePath(c.HTTP.basePath()))
}

// messageLimit returns the size limit of a method's requests, which is the same as over gRPC.
func messageLimit(fullMethod string) int {
	d, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(fullMethod, "/"), "/", ".")))
	if method, ok := d.(protoreflect.MethodDescriptor); ok {
		if method.IsStreamingClient() { // a long text is imported over gRPC only
			return graph.MaxRequestBytes
		}
		return admission.MaxRequestBytes(method.Input())
	}
	return graph.MaxRequestBytes
}

// newGateway returns the HTTP transport, without services.
func (s *Server) newGateway() (*gateway.Gateway, error) {
	cfg := gateway.Config{
		Chain: gateway.Chain{
			Unary: s.serveUnary, Stream: s.serveStream, Refuse: s.refuseGRPC, Failed: s.countUnrouted,
			Status: func(err error) error { st, _ := toStatus(err); return st }, DetachExport: s.detachExport,
		},
		Admission: s.admission, MessageLimit: messageLimit, BasePath: s.cfg.HTTP.basePath(),
		StallTimeout: s.cfg.StallTimeout, Guard: s.cfg.guard(), RedocURL: s.cfg.HTTP.RedocURL,
	}
	if s.cfg.Tracing != nil {
		cfg.Tracing = s.cfg.Tracing.StatsHandler()
	}
	return gateway.New(cfg)
}

// serveGateway gives a request one read index if its route makes several calls, as those outside /v1 do.
func (s *Server) serveGateway(w http.ResponseWriter, r *http.Request) {
	if !strings.HasPrefix(strings.TrimPrefix(r.URL.Path, s.cfg.HTTP.basePath()), "/v1/") {
		r = r.WithContext(txn.ShareReadIndex(r.Context()))
	}
	s.gateway.ServeHTTP(w, r)
}

// newGatewayServer returns the HTTP server of the API port. The gateway replaces its timeouts for calls.
func (s *Server) newGatewayServer() *http.Server {
	web := s.newHTTPServer(http.HandlerFunc(s.serveGateway))
	web.ReadTimeout = s.cfg.RequestTimeout
	web.WriteTimeout = s.cfg.RequestTimeout + s.cfg.StallTimeout
	web.Protocols = new(http.Protocols)
	web.Protocols.SetHTTP1(true)
	web.Protocols.SetUnencryptedHTTP2(true) // portmux has terminated TLS
	web.HTTP2 = &http.HTTP2Config{
		MaxConcurrentStreams: maxConcurrentStreams, MaxReadFrameSize: maxHeaderListBytes,
		MaxReceiveBufferPerConnection: http2ReceiveBuffer, MaxReceiveBufferPerStream: http2ReceiveBuffer,
		SendPingTimeout: pingAfter, PingTimeout: pingTimeout, WriteByteTimeout: s.cfg.StallTimeout,
	}
	web.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		_, info, _ := portmux.Credentials{}.ServerHandshake(c) // nil on a plaintext port
		return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr(), LocalAddr: c.LocalAddr(), AuthInfo: info})
	}
	return web
}

// transports registers each service with gRPC and with the gateway.
type transports struct {
	reflection.GRPCServer
	gateway *gateway.Gateway
	peers   *peerHandler
}

func (t transports) RegisterService(desc *grpc.ServiceDesc, impl any) {
	t.GRPCServer.RegisterService(desc, impl)
	t.gateway.RegisterService(desc, impl)
	t.peers.RegisterService(desc, impl)
}

// closeGateway closes the HTTP connections, which cancels their calls, and waits for the handlers.
func (s *Server) closeGateway() {
	_ = s.web.Close() // closing its listener cannot fail
	s.gateway.Wait()
}

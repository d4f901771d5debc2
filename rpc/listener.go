package rpc

import (
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/portmux"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// Bounds of TLS handshakes on the API port.
const (
	tlsHandshakeTimeout = 5 * time.Second
	maxTLSHandshakes    = 1024
)

// Serve serves calls on lis until Shutdown or Close, and then returns nil. It closes lis.
//
// A connection passes the connection limits, TLS and the protocol sniff. A gRPC connection then passes the accounting
// of partial requests, which must see plaintext, and reaches gRPC. Any other reaches the gateway.
func (s *Server) Serve(lis net.Listener) error {
	limited := admission.LimitListener(lis, s.cfg.MaxConnections, s.cfg.MaxPerAddress,
		s.metrics.Connections, func() { s.metrics.Closed(telemetry.AddressShare) })
	cfg := portmux.Config{Timeout: handshakeTimeout, MaxPending: s.cfg.MaxConnections, OnRefuse: s.tls.refused, Logger: s.logger}
	if s.tls.enabled() {
		// h2 is first because reverse proxies offer both protocols when they forward gRPC.
		cfg.TLS = s.tls.certs.Config("h2", "http/1.1")
		cfg.Timeout = tlsHandshakeTimeout
		cfg.MaxPending = maxTLSHandshakes
	}
	mux := portmux.New(limited, cfg)

	var serving sync.WaitGroup
	serving.Go(func() { _ = s.web.Serve(mux.HTTP()) }) // it fails only when its listener is closed
	err := s.grpc.Serve(s.admission.TrackConnections(mux.GRPC()))
	serving.Wait() // gRPC has closed the listeners
	if errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// newHTTPServer returns an HTTP server with bounded requests.
func (s *Server) newHTTPServer(handler http.Handler) *http.Server {
	return &http.Server{
		Handler: handler, ReadHeaderTimeout: httpHeaderTimeout, ReadTimeout: httpReadTimeout,
		WriteTimeout: httpWriteTimeout, IdleTimeout: httpIdleTimeout, MaxHeaderBytes: maxHTTPHeader,
		ErrorLog: s.logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
}

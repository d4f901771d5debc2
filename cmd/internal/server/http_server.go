package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
)

// An HTTPService is a standalone HTTP service that is not a node: the model registry or the vault.
type HTTPService interface {
	http.Handler
	Serve(ctx context.Context, l net.Listener, h http.Handler) error
	Close() error
}

// An OpenHTTPFunc opens a service on its data directory.
type OpenHTTPFunc func(dataDir string, keys inbound.Keys, logger hclog.Logger) (HTTPService, error)

// RunHTTP serves a standalone HTTP service until ctx is done. s must be loaded. The ready line goes to stdout.
func RunHTTP(ctx context.Context, s *config.HTTPServer, open OpenHTTPFunc, stdout io.Writer, logger hclog.Logger) (err error) {
	process.RestrictUmask()
	l, err := net.Listen("tcp", s.Addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w; choose another port with --addr, 0 for a free one", err)
	}
	if err != nil {
		return err
	}
	server, err := open(s.DataDir, s.Keys, logger)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	if s.Faults != (inbound.Faults{}) {
		logger.Warn("fault injection is enabled by --faults", "faults", s.FaultSpec)
	}
	if s.Keys.IsZero() {
		logger.Warn("no API key is set: every user of this machine has access")
	}
	_, _ = fmt.Fprintf(stdout, "ready http=%s data=%s\n", l.Addr(), render.QuoteValue(s.DataDir))
	return server.Serve(ctx, l, s.Faults.Wrap(server))
}

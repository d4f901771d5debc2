package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// listeners are the listeners for clients and for metrics.
type listeners struct {
	config       *config.Config
	api, metrics net.Listener
	released     bool
}

// open opens both or none. Opening them again does nothing.
func (p *listeners) open() (err error) {
	if p.api != nil {
		return nil
	}
	c := p.config
	if p.api, err = listen("grpc", c.GRPCHost, c.GRPCPort); err != nil {
		return err
	}
	if p.metrics, err = listen("metrics", c.MetricsHost, c.MetricsPort); err != nil {
		err, p.api = errors.Join(err, p.api.Close()), nil
	}
	return err
}

// release hands them to who closes them.
func (p *listeners) release() (api, metrics net.Listener) {
	p.released = true
	return p.api, p.metrics
}

// close closes those that nobody has taken.
func (p *listeners) close() error {
	if p.api == nil || p.released {
		return nil
	}
	return errors.Join(p.api.Close(), p.metrics.Close())
}

// listen opens a port; its error says which flag would help.
func listen(what, host string, port int) (net.Listener, error) {
	network := "tcp"
	if net.ParseIP(host).To4() != nil {
		network = "tcp4" // or 0.0.0.0 would listen on IPv6, too
	}
	l, err := net.Listen(network, net.JoinHostPort(host, strconv.Itoa(port)))
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("%w; choose another port with --%s-port, 0 for a free one", err, what)
	case errors.Is(err, syscall.EACCES):
		return nil, fmt.Errorf("%w; choose a port above 1023 with --%s-port, 0 for a free one", err, what)
	case err != nil:
		return nil, fmt.Errorf("%w; choose another address with --%s-host", err, what)
	}
	return l, nil
}

// acceptLoops is the goroutines that answer the two ports.
type acceptLoops struct {
	server *rpc.Server
	http   *http.Server
	done   chan struct{}
	// failedDrainTimeout is that, but in tests.
	failedDrainTimeout time.Duration
}

// startAcceptLoops begins to answer. The listeners are the server's from then on.
func startAcceptLoops(server *rpc.Server, ports *listeners, failed *failure) *acceptLoops {
	api, metrics := ports.release()
	s := &acceptLoops{server: server, http: server.MetricsServer(), done: make(chan struct{}, 2), failedDrainTimeout: failedDrainTimeout}
	run := func(what string, serve func() error) {
		if err := serve(); err != nil {
			failed.report(fmt.Errorf("%s: %w", what, err))
		}
		s.done <- struct{}{}
	}
	go run("serve the API", func() error { return server.Serve(api) })
	go run("serve metrics", func() error { return rpc.ServeMetrics(s.http, metrics) })
	return s
}

func (s *acceptLoops) wait() {
	for range cap(s.done) {
		<-s.done
	}
}

// shutDown lets calls finish and ends streams, then closes the metrics port, which tells meanwhile that this node is not
// ready. A server that has failed has little to say any more.
func (s *acceptLoops) shutDown(logger hclog.Logger, failed *failure) {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	defer context.AfterFunc(failed.ctx, func() { time.AfterFunc(s.failedDrainTimeout, cancel) })()
	if err := s.server.Shutdown(ctx); err != nil {
		logger.Warn("calls were cut off", "error", err)
	}
	if err := s.http.Shutdown(ctx); err != nil {
		logger.Debug("scrapes were cut off", "error", err, "close", s.http.Close())
	}
}

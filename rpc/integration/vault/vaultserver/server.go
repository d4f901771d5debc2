// Package vaultserver is an HTTP vault that stores archives in a directory. The compose files and the tests use it in
// place of an external vault service.
//
// Acknowledged archives survive a crash or a power loss. Bodies of any size are streamed to disk. It accepts any JSON
// as data, and deletes expired archives according to their retention policy unless they are under a legal hold. It has
// no keys and never decrypts an archive. Tests can make it return false responses with [Lies], which are off by
// default.
package vaultserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/internal/shelf"
)

// Bounds.
const (
	// DefaultMaxBodyBytes is how large a request may be.
	DefaultMaxBodyBytes = 64 << 30
	// sweepEvery is how often the server scans for expired archives.
	sweepEvery = time.Hour
	// stallTimeout is how long a client may neither send nor receive.
	stallTimeout = time.Minute
)

// Config is what a server needs. Only Folder must be set.
type Config struct {
	Folder string
	// Keys are the accepted keys. Without any, every caller may read and delete.
	Keys inbound.Keys
	// MaxBodyBytes bounds a request.
	MaxBodyBytes int64
	Lies         Lies
	Logger       hclog.Logger
	Now          func() time.Time
}

// Server is a vault.
type Server struct {
	*inbound.Site
	config   Config
	archives *shelf.Shelf
	policies *vault.Policies
	// mu is held while a record is read and then replaced, or its archive removed.
	mu sync.Mutex
}

// New opens or creates the directory, which no other process may use. It removes the remains of interrupted uploads,
// because no client could delete them.
func New(c Config) (*Server, error) {
	c.MaxBodyBytes = cmp.Or(c.MaxBodyBytes, DefaultMaxBodyBytes)
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	s := &Server{Site: inbound.NewSite("vault", c.Keys, c.Logger), config: c}
	s.Timeout = stallTimeout
	err := os.MkdirAll(c.Folder, 0o700)
	if err == nil {
		s.archives, err = shelf.OpenAlone(filepath.Join(c.Folder, "archives"))
	}
	if err == nil {
		s.policies, err = vault.OpenPolicies(filepath.Join(c.Folder, "policies"), c.Now())
	}
	if err != nil {
		return nil, fmt.Errorf("vault server: %w", err)
	}
	for pattern, call := range map[string]inbound.Call{
		"POST /api/v1/archive":              s.store,
		"POST /api/v1/archive/batch":        s.storeBatch,
		"GET /api/v1/archive":               s.list,
		"DELETE /api/v1/archive/{id}":       s.remove,
		"PUT /api/v1/archive/{id}/policy":   s.applyPolicy,
		"PUT /api/v1/archive/{id}/manifest": s.setManifest,
		"POST /api/v1/policies":             s.createPolicy,
	} {
		s.Handle(pattern, s.patient(c.Lies.wrap(inbound.JSON(c.Logger, call))))
	}
	s.Handle("GET /api/v1/archive/{id}", s.patient(c.Lies.wrap(http.HandlerFunc(s.get))))
	return s, nil
}

// Close has nothing to flush: all data is already on disk.
func (s *Server) Close() error { return nil }

// Serve serves h, which is the server or a wrapper of it, on lis until ctx is done. It also deletes expired archives.
func (s *Server) Serve(ctx context.Context, lis net.Listener, h http.Handler) error {
	ctx, stop := context.WithCancel(ctx)
	var sweeping sync.WaitGroup
	sweeping.Go(func() { s.sweepAgainAndAgain(ctx) })
	err := s.Site.Serve(ctx, lis, h)
	stop()
	sweeping.Wait()
	return err
}

// patient limits a request by its size and its idle time, instead of its total duration.
func (s *Server) patient(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m := &moving{ResponseWriter: w, control: http.NewResponseController(w)}
		m.in = http.MaxBytesReader(w, r.Body, s.config.MaxBodyBytes)
		r.Body = m
		next.ServeHTTP(m, r)
	})
}

// moving wraps a request and its response, and extends their deadlines whenever data is transferred.
type moving struct {
	http.ResponseWriter
	in      io.ReadCloser
	control *http.ResponseController
}

func (m *moving) more() {
	end := time.Now().Add(stallTimeout)
	_ = errors.Join(m.control.SetReadDeadline(end), m.control.SetWriteDeadline(end)) // tests without a connection have no deadlines
}

func (m *moving) Read(p []byte) (int, error) {
	m.more()
	return m.in.Read(p)
}

func (m *moving) Write(p []byte) (int, error) {
	m.more()
	return m.ResponseWriter.Write(p)
}

func (m *moving) Close() error { return m.in.Close() }

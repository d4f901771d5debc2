package rpc

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// ServiceName is the name of this program in the replies of /health and /ready.
const ServiceName = "llm-memory-graph"

// Bounds of the metrics port.
const (
	httpHeaderTimeout = 5 * time.Second
	httpReadTimeout   = 10 * time.Second
	httpWriteTimeout  = 30 * time.Second
	httpIdleTimeout   = time.Minute
	maxHTTPHeader     = 16 << 10
	// Further connections wait until one closes, which the timeouts above guarantee.
	maxHTTPConnections = 256
	// maxHTTPPerAddress keeps one peer from taking all connections: an orchestrator whose probe gets no reply takes the
	// node out of service.
	maxHTTPPerAddress = 32
)

// MetricsServer returns the HTTP server of the metrics port: `/metrics`, `/health`, `/ready` and an index page. It
// exposes numbers and states, never content, arguments or the environment.
func (s *Server) MetricsServer() *http.Server {
	mux := http.NewServeMux()
	mux.Handle("/metrics", s.metrics.Handler())
	mux.HandleFunc("/health", s.serveHealth)
	mux.HandleFunc("/ready", s.serveReady)
	mux.HandleFunc("/{$}", servePage)
	server := s.newHTTPServer(readOnly(mux))
	if s.cfg.TLS.Metrics {
		server.TLSConfig = s.tls.certs.Config("http/1.1")
	}
	return server
}

// ServeMetrics serves on lis until server is shut down, and then returns nil. It uses TLS if server has a TLSConfig.
func ServeMetrics(server *http.Server, lis net.Listener) error {
	limited := admission.LimitListener(lis, maxHTTPConnections, maxHTTPPerAddress, func(int) {}, func() {})
	if server.TLSConfig != nil {
		limited = tls.NewListener(limited, server.TLSConfig)
	}
	if err := server.Serve(limited); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// readOnly lets only GET and HEAD through.
func readOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "only GET and HEAD", http.StatusMethodNotAllowed)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// healthBody keeps its fields in the order that existing dashboards expect.
type healthBody struct {
	Status  string `json:"status"`
	Service string `json:"service"`
	Version string `json:"version"`
	Reason  string `json:"reason,omitempty"`
}

func (s *Server) serveHealth(w http.ResponseWriter, _ *http.Request) {
	s.serveState(w, "healthy", "unhealthy", s.serving())
}

func (s *Server) serveReady(w http.ResponseWriter, _ *http.Request) {
	s.serveState(w, "ready", "not ready", s.ready())
}

func (s *Server) serveState(w http.ResponseWriter, good, bad string, why error) {
	body := healthBody{Status: good, Service: ServiceName, Version: s.cfg.Version}
	code := http.StatusOK
	if why != nil {
		body.Status = bad
		body.Reason = why.Error()
		code = http.StatusServiceUnavailable
	}
	if code == http.StatusOK && s.cfg.Limit != nil {
		if err := s.cfg.Limit(); err != nil {
			body.Reason = err.Error()
		}
	}
	text, err := json.Marshal(body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_, _ = w.Write(text) // fails only if the client has disconnected
}

const page = `<!doctype html>
<html lang="en">
<head><meta charset="utf-8"><title>LLM Memory Graph</title></head>
<body>
<h1>LLM Memory Graph</h1>
<ul>
<li><a href="/metrics">/metrics</a> for Prometheus</li>
<li><a href="/health">/health</a>: is this node serving?</li>
<li><a href="/ready">/ready</a>: is it serving, with its indexes built and, if it should be a voter, voting?</li>
</ul>
</body>
</html>
`

func servePage(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'")
	_, _ = w.Write([]byte(page)) // fails only if the client has disconnected
}

// pluginSeries returns the label values of the plugins that are installed or enabled.
func (s *Server) pluginSeries() (all []telemetry.Plugin) {
	if s.cfg.Plugins == nil {
		return nil
	}
	for _, status := range s.cfg.Plugins.Status() {
		p := telemetry.Plugin{Name: status.Metadata.Name, ErrorTypes: plugin.ErrorTypes()}
		for _, hook := range status.Metadata.Hooks {
			p.Hooks = append(p.Hooks, string(hook))
		}
		all = append(all, p)
	}
	return all
}

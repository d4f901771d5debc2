package inbound

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Bounds of a site.
const (
	// MaxBodyBytes bounds the JSON of a request.
	MaxBodyBytes   = 1 << 20
	maxHeaderBytes = 16 << 10
	headerTimeout  = 5 * time.Second
	// DefaultTimeout limits the time to read a request and, separately, to write its response.
	DefaultTimeout = 30 * time.Second
	idleTimeout    = 2 * time.Minute
	// drainTimeout is how long calls in flight may take at shutdown.
	drainTimeout = 10 * time.Second
)

// Refusal is an error that is returned to the client. Only the operator sees other errors.
type Refusal struct {
	Status int
	Text   string
}

func (r *Refusal) Error() string { return r.Text }

// Refusef returns a Refusal with a formatted message.
func Refusef(status int, format string, args ...any) error {
	return &Refusal{status, fmt.Sprintf(format, args...)}
}

// Call handles a request, and returns a status and a value to encode as JSON.
type Call func(r *http.Request) (status int, reply any, err error)

// Site is an HTTP server. Besides its routes it serves /health, which needs no key, and /metrics, which does.
type Site struct {
	// Timeout may be changed before Serve.
	Timeout time.Duration

	mux      *http.ServeMux
	keys     Keys
	logger   hclog.Logger
	requests *prometheus.CounterVec
	took     *prometheus.HistogramVec
}

// NewSite returns a site without routes. name is the prefix of its metrics.
func NewSite(name string, keys Keys, logger hclog.Logger) *Site {
	s := &Site{
		Timeout: DefaultTimeout, mux: http.NewServeMux(), keys: keys, logger: logger,
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: name + "_requests_total", Help: "Requests by route and status."}, []string{"route", "status"}),
		took:     prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name + "_request_duration_seconds", Help: "Duration of requests, by route."}, []string{"route"}),
	}
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(s.requests, s.took)
	s.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}))
	s.handle("GET /health", JSON(logger, func(*http.Request) (int, any, error) {
		return http.StatusOK, map[string]string{"status": "healthy"}, nil
	}))
	return s
}

// ServeHTTP answers one request.
func (s *Site) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

// Handle adds a route that requires a key.
func (s *Site) Handle(pattern string, h http.Handler) {
	s.handle(pattern, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.foreign(r) {
			reply(w, http.StatusForbidden, failure{"cross-site request refused"})
			return
		}
		if !s.keys.accept(r) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			reply(w, http.StatusUnauthorized, failure{"no valid key in the header Authorization: Bearer KEY"})
			return
		}
		h.ServeHTTP(w, r)
	}))
}

var sameOrigin = http.NewCrossOriginProtection()

// foreign reports whether another site's page made a browser send the request: cross-origin, or by DNS rebinding to
// this machine. A site without keys would otherwise execute it.
func (s *Site) foreign(r *http.Request) bool {
	at, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if sameOrigin.Check(r) != nil {
		return true
	}
	onLoopback := at != nil && at.IP.IsLoopback()
	return s.keys.IsZero() && onLoopback && !isHere(r.Host)
}

// isHere reports whether a host, with or without a port, is a name or address of this machine.
func isHere(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// HandleJSON adds a route that answers JSON.
func (s *Site) HandleJSON(pattern string, c Call) { s.Handle(pattern, JSON(s.logger, c)) }

func (s *Site) handle(pattern string, h http.Handler) {
	s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		began, seen := time.Now(), &watched{ResponseWriter: w, status: http.StatusOK}
		defer func() {
			s.took.WithLabelValues(pattern).Observe(time.Since(began).Seconds())
			s.requests.WithLabelValues(pattern, strconv.Itoa(seen.status)).Inc()
		}()
		h.ServeHTTP(seen, r)
	})
}

// watched records the status of a response.
type watched struct {
	http.ResponseWriter
	status int
}

func (w *watched) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (w *watched) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// failure is the JSON of an error.
type failure struct {
	Error string `json:"error"`
}

// JSON adapts a Call to an HTTP handler.
func JSON(logger hclog.Logger, c Call) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, value, err := c(r)
		var told *Refusal
		switch {
		case errors.As(err, &told):
			status, value = told.Status, failure{told.Text}
		case err != nil:
			logger.Error("a request failed", "route", r.Pattern, "error", err)
			status, value = http.StatusInternalServerError, failure{"internal error: see the log of the server"}
		}
		reply(w, status, value)
	})
}

func reply(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // a write fails if the client has disconnected
}

// Read decodes the JSON body of a request. It ignores unknown fields, which other clients send.
func Read(r *http.Request, into any) error {
	text, err := io.ReadAll(io.LimitReader(r.Body, MaxBodyBytes+1))
	if err != nil {
		return Refusef(http.StatusBadRequest, "the request body is incomplete")
	}
	if len(text) > MaxBodyBytes {
		return Refusef(http.StatusRequestEntityTooLarge, "the body has more than %d bytes", MaxBodyBytes)
	}
	var kind *json.UnmarshalTypeError
	switch err := json.Unmarshal(text, into); {
	case errors.As(err, &kind) && kind.Field != "":
		return Refusef(http.StatusBadRequest, "%s is a %s, want %s", kind.Field, kind.Value, kind.Type)
	case err != nil:
		return Refusef(http.StatusBadRequest, "invalid JSON body: %v", err)
	}
	return nil
}

// Serve serves the listener until the context is done, and then waits for the calls in flight.
func (s *Site) Serve(ctx context.Context, l net.Listener, h http.Handler) error {
	server := &http.Server{
		Handler: h, ReadHeaderTimeout: headerTimeout, ReadTimeout: s.Timeout, WriteTimeout: 2 * s.Timeout,
		IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog: s.logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return fmt.Errorf("serve: %w", err)
	case <-ctx.Done():
	}
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	err := server.Shutdown(end)
	if err != nil {
		err = errors.Join(fmt.Errorf("requests were aborted: %w", err), server.Close())
	}
	<-failed
	return err
}

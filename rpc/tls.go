package rpc

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tlsconfig"
)

const (
	tlsPollInterval = time.Second
	// tlsRefusalLogInterval limits the log lines that unauthenticated peers can cause.
	tlsRefusalLogInterval = 10 * time.Second
)

// TLSConfig configures TLS 1.3 on the API port. The zero value is plaintext. The files are PEM, and the server reloads
// them when they change.
type TLSConfig struct {
	// CertFile holds the server's certificate, followed by its intermediates, and KeyFile its private key.
	CertFile, KeyFile string
	// ClientCAFile holds the CAs of client certificates; it is optional. A client may then present a certificate, and the
	// handshake fails unless it verifies. Handlers find the verified chain in the peer's credentials.TLSInfo.
	ClientCAFile string
	// Metrics makes the metrics port use TLS too, with the same certificate.
	Metrics bool
}

// load reads the files. It returns nil for plaintext.
func (c TLSConfig) load() (*tlsconfig.Server, error) {
	switch {
	case c == TLSConfig{}:
		return nil, nil
	case c.CertFile == "" || c.KeyFile == "":
		return nil, errors.New("TLS needs both a certificate (--tls-cert, TLS_CERT_PATH) and its key (--tls-key, TLS_KEY_PATH)")
	}
	return tlsconfig.NewServer(tlsconfig.Files{Cert: c.CertFile, Key: c.KeyFile, CA: c.ClientCAFile})
}

// serverTLS keeps the server's certificate current, and reports reloads and failed handshakes.
type serverTLS struct {
	// certs is nil without TLS.
	certs    *tlsconfig.Server
	logger   hclog.Logger
	reloads  *prometheus.CounterVec
	failures prometheus.Counter
	// lastRefusalLog is in Unix nanoseconds.
	lastRefusalLog atomic.Int64
	watching       sync.WaitGroup

	mu sync.Mutex
	// lastError is the error of the previous reload, or "". A poll reports an error only once.
	lastError string
}

// newServerTLS registers the TLS metrics, unless certs is nil.
func newServerTLS(certs *tlsconfig.Server, logger hclog.Logger, registry prometheus.Registerer) *serverTLS {
	t := &serverTLS{certs: certs, logger: logger}
	if certs == nil {
		return t
	}
	t.failures = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "memory_graph_tls_handshake_failures_total",
		Help: "Connections to this node's API port that failed the TLS handshake or sent plaintext.",
	})
	t.reloads = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "memory_graph_tls_certificate_reloads_total", Help: "Reloads of the API port's TLS files on this node.",
	}, []string{"result"})
	t.reloads.WithLabelValues("ok")
	t.reloads.WithLabelValues("failed")
	registry.MustRegister(t.failures, t.reloads, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "memory_graph_tls_certificate_expiry_timestamp_seconds",
		Help: "Expiry time of the certificate of this node's API port, in Unix seconds.",
	}, func() float64 { return float64(certs.Expires().Unix()) }))
	return t
}

func (t *serverTLS) enabled() bool { return t.certs != nil }

// start begins polling, if there are files.
func (t *serverTLS) start(ctx context.Context) {
	if t.enabled() {
		t.logger.Info("the API port requires TLS 1.3", "certificate_expires", t.certs.Expires().UTC().Format(time.RFC3339))
		t.watching.Go(func() { jobs.Supervise(ctx, t.logger, nil, t.watch) })
	}
}

// watch polls the files until ctx is done. Polling the content also detects a Kubernetes Secret's symlink swap.
func (t *serverTLS) watch(ctx context.Context) {
	tick := time.NewTicker(tlsPollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			t.reload(false)
		}
	}
}

// ReloadTLS reads the TLS files now instead of at the next poll, and logs the result. Without TLS it does nothing.
func (s *Server) ReloadTLS() {
	if s.tls.enabled() {
		s.tls.reload(true)
	}
}

func (t *serverTLS) reload(requested bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed, err := t.certs.Reload()
	expires := t.certs.Expires().UTC().Format(time.RFC3339)
	if err != nil {
		if requested || err.Error() != t.lastError {
			t.reloads.WithLabelValues("failed").Inc()
			t.logger.Warn("cannot reload the TLS files; keeping the current certificate", "expires", expires, "error", err)
		}
		t.lastError = err.Error()
		return
	}
	t.lastError = ""
	if changed {
		t.reloads.WithLabelValues("ok").Inc()
		t.logger.Info("reloaded the TLS files", "expires", expires)
	} else if requested {
		t.logger.Info("TLS files unchanged", "expires", expires)
	}
}

// refused counts a failed handshake, and logs it unless another was logged recently.
func (t *serverTLS) refused(peer net.Addr, err error) {
	t.failures.Inc()
	now := time.Now().UnixNano()
	last := t.lastRefusalLog.Load()
	if (now < last || now-last >= int64(tlsRefusalLogInterval)) && t.lastRefusalLog.CompareAndSwap(last, now) {
		t.logger.Warn("TLS handshake failed", "peer", peer.String(), "error", err)
	}
}

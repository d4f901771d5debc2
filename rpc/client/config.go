package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	backoffs "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
)

// Defaults of [Config].
const (
	DefaultPort           = "50051"
	DefaultTimeout        = 30 * time.Second
	DefaultConnectTimeout = 5 * time.Second
	DefaultSilence        = 2 * time.Second
	DefaultProbeTimeout   = 3 * time.Second
	DefaultResolve        = 30 * time.Second
	DefaultPatience       = 5 * time.Minute
	// DefaultMaxReplyBytes is a reply of 4 MiB, the most that a server sends, and some framing.
	DefaultMaxReplyBytes = 8 << 20
	// MaxNodes bounds the nodes that a client keeps connections to; addresses and DNS may name more.
	MaxNodes = 64
)

// Config configures a client. The zero value uses plaintext, a timeout of 30 s and linearizable reads.
type Config struct {
	// TLS enables encryption; nil means plaintext. Unless it sets ServerName, each server is verified against the host name of
	// its address. It is copied. [TLSFiles.Load] builds one from PEM files.
	TLS *tls.Config
	// APIKey returns the key for `authorization: Bearer <key>`; nil sends none. It is called for every request, so the key can
	// be rotated while the client runs. It must not block. Dial rejects it without TLS.
	APIKey func() (string, error)
	// PlaintextAPIKey allows APIKey without TLS, for trusted networks.
	PlaintextAPIKey bool
	// Tenant is the tenant that all calls act for. Empty means the credential's tenant. Only an operator may name
	// another.
	Tenant string

	// Timeout bounds unary calls whose context has no deadline; 0 is 30 s, the server's own bound.
	Timeout time.Duration
	// AttemptTimeout limits a unary call on one node, after which it is retried on another if that is safe; 0 means no
	// separate limit. A call that always needs longer fails.
	AttemptTimeout time.Duration
	// ConnectTimeout bounds one attempt to connect, TLS included; 0 is 5 s.
	ConnectTimeout time.Duration
	// Silence is how long a node with calls in flight may send nothing before it is probed; 0 is 2 s. If it does not answer
	// within ProbeTimeout (0 is 3 s), its calls move to other nodes.
	Silence, ProbeTimeout time.Duration
	// Resolve is the interval between DNS lookups; 0 is 30 s. Losing a node also triggers one.
	Resolve time.Duration
	// Patience is how long a disconnected event stream tries to reconnect before it fails; 0 is 5 min. It keeps trying while a
	// node reports that there is no leader.
	Patience time.Duration
	// FailFast ends a call as soon as every address has refused it, instead of at its deadline, which suits interactive tools.
	// Event streams fail fast only until they have started.
	FailFast bool
	// Reads is the default consistency level. The zero value uses the server's default, Linearizable.
	Reads Level
	// MaxStaleness is the maximum age of a Bounded read; 0 uses the server's default, 5 s.
	MaxStaleness time.Duration
	// MaxReplyBytes bounds one message from a server; 0 is 8 MiB.
	MaxReplyBytes int
	// UserAgent is an optional prefix for gRPC's user agent.
	UserAgent string
	// Watch observes retries and reconnections. Its functions may be nil and must not block.
	Watch Watch

	// Dialer connects to an address; nil is TCP, or a socket for unix: addresses.
	Dialer func(ctx context.Context, address string) (net.Conn, error)
	// Lookup finds the addresses of a host name, without port; nil asks the system.
	Lookup func(ctx context.Context, host string) ([]string, error)
	// DialOptions are added to those of every connection: stats handlers and interceptors, which then see each attempt.
	DialOptions []grpc.DialOption
}

// Watch has callbacks for the failures that the client handles itself. They may be called concurrently.
type Watch struct {
	// Retry is called when an attempt has failed and the call will be retried.
	Retry func(method, address string, err error)
	// Lost is called when an event stream has lost its node and starts to reconnect.
	Lost func(method, address string, err error)
	// Resumed is called when the stream continues. after is the last event delivered, or "" before the first.
	Resumed func(method, address, after string)
}

func (w Watch) retry(method, address string, err error) {
	if w.Retry != nil {
		w.Retry(method, address, err)
	}
}

func (w Watch) lost(method, address string, err error) {
	if w.Lost != nil {
		w.Lost(method, address, err)
	}
}

func (w Watch) resumed(method, address, after string) {
	if w.Resumed != nil {
		w.Resumed(method, address, after)
	}
}

// withDefaults fills in what was left zero.
func (c Config) withDefaults() Config {
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, DefaultConnectTimeout)
	c.Silence = cmp.Or(c.Silence, DefaultSilence)
	c.ProbeTimeout = cmp.Or(c.ProbeTimeout, DefaultProbeTimeout)
	c.Resolve = cmp.Or(c.Resolve, DefaultResolve)
	c.Patience = cmp.Or(c.Patience, DefaultPatience)
	c.MaxReplyBytes = cmp.Or(c.MaxReplyBytes, DefaultMaxReplyBytes)
	if c.Lookup == nil {
		c.Lookup = net.DefaultResolver.LookupHost
	}
	return c
}

// validate reports every problem at once.
func (c Config) validate() error {
	var all []error
	for _, d := range []struct {
		name  string
		value time.Duration
	}{
		{"Timeout", c.Timeout}, {"AttemptTimeout", c.AttemptTimeout}, {"ConnectTimeout", c.ConnectTimeout}, {"Silence", c.Silence}, {"ProbeTimeout", c.ProbeTimeout},
		{"Resolve", c.Resolve}, {"Patience", c.Patience}, {"MaxStaleness", c.MaxStaleness},
	} {
		if d.value < 0 {
			all = append(all, errors.New("client: "+d.name+" is negative"))
		}
	}
	if c.APIKey != nil && c.TLS == nil && !c.PlaintextAPIKey {
		all = append(all, errors.New("client: an API key without TLS can be read by others: set TLS, or PlaintextAPIKey where the network is trusted"))
	}
	if c.MaxReplyBytes < 0 {
		all = append(all, errors.New("client: MaxReplyBytes is negative"))
	}
	return errors.Join(all...)
}

// dialOptions are those of every connection; transportOptions adds what depends on the host.
func (c Config) dialOptions() []grpc.DialOption {
	options := []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(c.MaxReplyBytes)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoffs.Config{BaseDelay: firstEjection, Multiplier: 1.6, Jitter: 0.25, MaxDelay: lastEjection},
			MinConnectTimeout: c.ConnectTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: c.ProbeTimeout}),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithIdleTimeout(0),
	}
	if c.Dialer != nil {
		options = append(options, grpc.WithContextDialer(c.Dialer))
	}
	if c.APIKey != nil {
		options = append(options, grpc.WithPerRPCCredentials(apiKey{c.APIKey, c.PlaintextAPIKey}))
	}
	if c.UserAgent != "" {
		options = append(options, grpc.WithUserAgent(c.UserAgent))
	}
	return append(options, c.DialOptions...)
}

// pingAfter is the gRPC keepalive interval. Without it, a connection to a vanished peer stays open until TCP gives up. The
// server allows a ping every 10 s.
const pingAfter = 20 * time.Second

// apiKey sends the key of a Config with each call.
type apiKey struct {
	key       func() (string, error)
	plaintext bool
}

var _ credentials.PerRPCCredentials = apiKey{}

func (k apiKey) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	key, err := k.key()
	if err != nil {
		return nil, err
	}
	return map[string]string{"authorization": "Bearer " + key}, nil
}

func (k apiKey) RequireTransportSecurity() bool { return !k.plaintext }

// A Level is the consistency level of a read.
type Level string

// The levels. The empty one is the server's default, Linearizable.
const (
	// Linearizable reads see every write that was acknowledged anywhere before they began.
	Linearizable Level = "linearizable"
	// Bounded reads see every write older than the bound: MaxStaleness, else 5 s.
	Bounded Level = "bounded"
	// Local reads return the node's own state, however old. They also work without a quorum.
	Local Level = "local"
)

// Metadata of requests and replies.
const (
	keyIdempotency  = "idempotency-key"
	keyLife         = "memory-graph-key-life"
	keyConsistency  = "memory-graph-consistency"
	keyMaxStaleness = "memory-graph-max-staleness"
	keyMinRevision  = "memory-graph-min-revision"
	keyCascade      = "memory-graph-cascade"
	keyFailover     = "memory-graph-failover"
	keyTenant       = "memory-graph-tenant"

	headerRevision  = "memory-graph-revision"
	headerLineage   = "memory-graph-lineage"
	headerLastEvent = "memory-graph-last-event"

	// lifeRetry marks a key that is needed only for the retries of one call.
	lifeRetry = "retry"
)

// firstValue returns the first value of a header.
func firstValue(md metadata.MD, key string) (value string, ok bool) {
	if values := md.Get(key); len(values) > 0 {
		return values[0], true
	}
	return "", false
}

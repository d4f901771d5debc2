package auth

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/time/rate"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// ErrIssuerUnavailable says that a token cannot be checked, because the issuer's keys cannot be fetched.
var ErrIssuerUnavailable = errors.New("cannot fetch the signing keys of the OIDC issuer; see this node's log")

const (
	issuerTimeout       = 5 * time.Second
	maxIssuerReplyBytes = 1 << 20
	// keySetLifetime bounds how long a signing key is trusted after a reachable issuer has withdrawn it.
	keySetLifetime = 5 * time.Minute
	// discoveryBackoff is the pause after a failed discovery.
	discoveryBackoff = time.Second
	// Any caller can make the node fetch the keys by sending a bad signature, so requests to the issuer are paced.
	issuerRequestsPerSecond = 1
	issuerRequestBurst      = 10
)

// issuerKeys is an [oidc.KeySet] that discovers the issuer on first use, so that a node starts while the issuer is
// down. [oidc.RemoteKeySet] fetches new keys when it meets one, but never forgets old ones; issuerKeys replaces it
// periodically.
type issuerKeys struct {
	config    Config
	transport *outbound.Transport
	limiter   *rate.Limiter
	logOutage *rate.Sometimes

	// discovering is held during a discovery, and guards nextDiscovery.
	discovering   sync.Mutex
	nextDiscovery time.Time

	keysMu sync.Mutex
	keys   *oidc.RemoteKeySet
}

func newIssuerKeys(c Config) (*issuerKeys, error) {
	transport, err := outbound.NewTransport(outbound.Config{Name: "OIDC issuer", URL: c.OIDC.Issuer, PrivateNetworks: true, Timeout: issuerTimeout})
	if err != nil {
		return nil, err
	}
	return &issuerKeys{
		config: c, transport: transport, limiter: rate.NewLimiter(issuerRequestsPerSecond, issuerRequestBurst),
		logOutage: &rate.Sometimes{Interval: 10 * time.Second},
	}, nil
}

// NewIssuerClient returns a client for other requests to the issuer, with the same bounds as those for its keys.
func NewIssuerClient(c OIDCConfig) (*http.Client, error) {
	keys, err := newIssuerKeys(Config{OIDC: c})
	if err != nil {
		return nil, err
	}
	return &http.Client{Transport: keys, Timeout: issuerTimeout}, nil
}

// RoundTrip paces the requests to the issuer, bounds its replies, and refuses a downgrade to plaintext.
func (k *issuerKeys) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" && strings.HasPrefix(k.config.OIDC.Issuer, "https:") {
		return nil, errors.New("the issuer uses https, but refers to a plaintext URL")
	}
	if err := k.limiter.Wait(r.Context()); err != nil {
		return nil, err
	}
	reply, err := k.transport.RoundTrip(r)
	if err == nil {
		reply.Body = http.MaxBytesReader(nil, reply.Body, maxIssuerReplyBytes)
	}
	return reply, err
}

// outageKey is the context key of an *error in which VerifySignature reports an outage. The verifier passes on only
// the text of its error.
type outageKey struct{}

// VerifySignature implements [oidc.KeySet].
func (k *issuerKeys) VerifySignature(ctx context.Context, jwt string) (payload []byte, err error) {
	if keys := k.current(); keys != nil {
		payload, err = keys.VerifySignature(ctx, jwt)
		if err == nil || !strings.HasPrefix(err.Error(), "fetching keys") {
			return payload, err
		}
		k.logOutage.Do(func() { k.config.Logger.Warn("cannot fetch the keys of the OIDC issuer", "error", err) })
	}
	if outage, ok := ctx.Value(outageKey{}).(*error); ok {
		*outage = ErrIssuerUnavailable
	}
	return nil, ErrIssuerUnavailable
}

// current returns the key set, or nil if the issuer was never reached. Callers wait for a discovery only while there is
// no key set; otherwise one of them renews it.
func (k *issuerKeys) current() *oidc.RemoteKeySet {
	if keys := k.load(); keys == nil {
		k.discovering.Lock()
	} else if !k.discovering.TryLock() {
		return keys
	}
	defer k.discovering.Unlock()
	if k.config.Now().Before(k.nextDiscovery) {
		return k.load()
	}
	keys, err := k.discover()
	if err != nil {
		k.logOutage.Do(func() { k.config.Logger.Warn("OIDC discovery failed", "issuer", k.config.OIDC.Issuer, "error", err) })
		k.nextDiscovery = k.config.Now().Add(discoveryBackoff)
		return k.load()
	}
	k.nextDiscovery = k.config.Now().Add(keySetLifetime)
	k.keysMu.Lock()
	defer k.keysMu.Unlock()
	k.keys = keys
	return keys
}

func (k *issuerKeys) load() *oidc.RemoteKeySet {
	k.keysMu.Lock()
	defer k.keysMu.Unlock()
	return k.keys
}

// discover returns an empty key set for the URL that the issuer announces. It does not use a caller's context, because
// other callers wait for it.
func (k *issuerKeys) discover() (*oidc.RemoteKeySet, error) {
	ctx := oidc.ClientContext(context.Background(), &http.Client{Transport: k, Timeout: issuerTimeout})
	provider, err := oidc.NewProvider(ctx, k.config.OIDC.Issuer)
	if err != nil {
		return nil, err
	}
	var document struct {
		JWKSURI string `json:"jwks_uri"`
	}
	if err := provider.Claims(&document); err != nil {
		return nil, fmt.Errorf("read the discovery document: %w", err)
	}
	if document.JWKSURI == "" {
		return nil, errors.New("the discovery document has no jwks_uri")
	}
	return oidc.NewRemoteKeySet(ctx, document.JWKSURI), nil
}

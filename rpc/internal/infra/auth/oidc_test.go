package auth

import (
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/oauth2-proxy/mockoidc"
	"golang.org/x/time/rate"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// provider serves the discovery document and the keys of a mockoidc provider on loopback.
type provider struct {
	mu       sync.Mutex
	mock     *mockoidc.MockOIDC
	down     bool
	requests int
}

func startProvider(t *testing.T, c OIDCConfig) (*provider, *fixture) {
	t.Helper()
	mock, err := mockoidc.NewServer(nil)
	if err != nil {
		t.Fatal(err)
	}
	p := &provider{mock: mock}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		defer p.mu.Unlock()
		switch p.requests++; {
		case p.down:
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == mockoidc.DiscoveryEndpoint:
			mock.Discovery(w, r)
		default:
			mock.JWKS(w, r)
		}
	}))
	t.Cleanup(server.Close)
	p.change(func() { mock.Server = &http.Server{Addr: server.Listener.Addr().String()} })
	c.Issuer, c.Audience = mock.Issuer(), "memory-graph"
	f := newFixture(t, Config{Required: true, OIDC: c})
	f.tokens.limiter.SetLimit(rate.Inf)
	return p, f
}

func (p *provider) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// claims returns those of a valid writer, with changes; nil removes a claim.
func (p *provider) claims(f *fixture, changes jwt.MapClaims) jwt.MapClaims {
	all := jwt.MapClaims{"iss": p.mock.Issuer(), "aud": "memory-graph", "sub": "alice", "exp": f.now.Add(time.Hour).Unix(), "role": "writer"}
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	return all
}

func (p *provider) token(t *testing.T, f *fixture, changes jwt.MapClaims) string {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	token, err := p.mock.Keypair.SignJWT(p.claims(f, changes))
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func randomKeypair(t *testing.T) *mockoidc.Keypair {
	t.Helper()
	pair, err := mockoidc.RandomKeypair(2048)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

func TestTokenClaims(t *testing.T) {
	const id = "oidc:alice"
	named := OIDCConfig{TenantClaim: "https://example.org/org", RoleClaim: "realm_access.roles"}
	roles := map[string]any{"roles": []any{"offline_access", "admin", 3, "reader"}}
	for _, c := range []struct {
		config OIDCConfig
		claims jwt.MapClaims
		want   Identity // zero for a refusal
	}{
		{OIDCConfig{}, nil, Identity{CredentialID: id, Role: Writer, TenantID: graph.DefaultTenant}},
		{OIDCConfig{}, jwt.MapClaims{"tenant": "acme", "aud": []string{"other", "memory-graph"}}, Identity{CredentialID: id, Role: Writer, TenantName: "acme"}},
		{OIDCConfig{}, jwt.MapClaims{"role": "root"}, Identity{CredentialID: id, Role: None, TenantID: graph.DefaultTenant}},
		{OIDCConfig{}, jwt.MapClaims{"tenant": ""}, Identity{}},
		{OIDCConfig{}, jwt.MapClaims{"tenant": []string{"a", "b"}}, Identity{}},
		{named, jwt.MapClaims{"https://example.org/org": "acme", "realm_access": roles}, Identity{CredentialID: id, Role: Admin, TenantName: "acme"}},
		{named, jwt.MapClaims{"tenant": "acme", "realm_access": roles}, Identity{}},
	} {
		p, f := startProvider(t, c.config)
		if got, err := f.bearer(t, p.token(t, f, c.claims)); got.Identity != c.want || (err != nil) != (c.want == Identity{}) {
			t.Errorf("%v: got %+v, %v, want %+v", c.claims, got.Identity, err, c.want)
		}
	}
}

func TestInvalidTokensAreRefused(t *testing.T) {
	p, f := startProvider(t, OIDCConfig{})
	must := func(token string, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	public, err := x509.MarshalPKIXPublicKey(p.mock.Keypair.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	for name, token := range map[string]string{
		"wrong audience":       p.token(t, f, jwt.MapClaims{"aud": "other"}),
		"no audience":          p.token(t, f, jwt.MapClaims{"aud": nil}),
		"wrong issuer":         p.token(t, f, jwt.MapClaims{"iss": "https://other.invalid"}),
		"expired":              p.token(t, f, jwt.MapClaims{"exp": f.now.Unix() - 1}),
		"no expiry":            p.token(t, f, jwt.MapClaims{"exp": nil}),
		"not yet valid":        p.token(t, f, jwt.MapClaims{"nbf": f.now.Add(10 * time.Minute).Unix()}),
		"no subject":           p.token(t, f, jwt.MapClaims{"sub": nil}),
		"other key":            must(randomKeypair(t).SignJWT(p.claims(f, nil))),
		"algorithm none":       must(jwt.NewWithClaims(jwt.SigningMethodNone, p.claims(f, nil)).SignedString(jwt.UnsafeAllowNoneSignatureType)),
		"HMAC with public key": must(jwt.NewWithClaims(jwt.SigningMethodHS256, p.claims(f, nil)).SignedString(public)),
		"malformed":            "a.b.c",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := f.bearer(t, token)
			wantRefusal(t, err, "the token")
			if len(token) > 5 && strings.Contains(f.log.String(), token) {
				t.Error("the token is in the log")
			}
		})
	}
}

func TestTokenExpiresWhileCachedOrStreaming(t *testing.T) {
	p, f := startProvider(t, OIDCConfig{})
	token := p.token(t, f, jwt.MapClaims{"exp": f.now.Unix() + 10})
	c, err := f.bearer(t, token)
	if err != nil {
		t.Fatal(err)
	}
	f.now = f.now.Add(11 * time.Second)
	wantRefusal(t, c.Check(), "expired")
	_, err = f.bearer(t, token)
	wantRefusal(t, err, "expired")
}

func TestSigningKeyRotation(t *testing.T) {
	for _, newKeyIsUsed := range []bool{true, false} {
		p, f := startProvider(t, OIDCConfig{})
		old := p.token(t, f, nil)
		if _, err := f.bearer(t, old); err != nil {
			t.Fatal(err)
		}
		pair := randomKeypair(t)
		p.change(func() { p.mock.Keypair = pair })
		if newKeyIsUsed {
			// The library frees its finished fetch in the background; until then it repeats that result.
			var err error
			for range 10_000 {
				if _, err = f.bearer(t, p.token(t, f, nil)); err == nil {
					break
				}
			}
			if err != nil {
				t.Errorf("token of the new key: %v", err)
			}
		}
		f.now = f.now.Add(keySetLifetime)
		_, err := f.bearer(t, old)
		wantRefusal(t, err, "signature")
	}
}

func TestIssuerOutage(t *testing.T) {
	p, f := startProvider(t, OIDCConfig{})
	p.change(func() { p.down = true })
	for range 3 {
		if _, err := f.bearer(t, p.token(t, f, nil)); !errors.Is(err, ErrIssuerUnavailable) {
			t.Errorf("before the first discovery: got %v, want %v", err, ErrIssuerUnavailable)
		}
	}
	p.change(func() {
		if p.down = false; p.requests != 1 {
			t.Errorf("%d requests within the backoff, want 1", p.requests)
		}
	})
	f.now = f.now.Add(discoveryBackoff)
	if _, err := f.bearer(t, p.token(t, f, nil)); err != nil {
		t.Fatalf("after the issuer has started: %v", err)
	}
	p.change(func() { p.down = true })
	f.now = f.now.Add(2 * keySetLifetime)
	if _, err := f.bearer(t, p.token(t, f, nil)); err != nil {
		t.Errorf("known key during an outage: %v", err)
	}
}

func TestBadSignaturesCannotFloodTheIssuer(t *testing.T) {
	p, f := startProvider(t, OIDCConfig{})
	f.tokens.limiter = rate.NewLimiter(rate.Every(time.Hour), issuerRequestBurst)
	valid := p.token(t, f, nil)
	for i := range 5 * issuerRequestBurst {
		if _, err := f.bearer(t, fmt.Sprintf("%s.%04d", valid[:strings.LastIndexByte(valid, '.')], i)); err == nil {
			t.Fatal("a bad signature was accepted")
		}
	}
	p.change(func() {
		if p.requests > issuerRequestBurst {
			t.Errorf("%d requests to the issuer, want at most %d", p.requests, issuerRequestBurst)
		}
	})
	if _, err := f.bearer(t, valid); err != nil {
		t.Errorf("valid token: %v", err)
	}
}

func TestOIDCSettingsAreValidated(t *testing.T) {
	for config, want := range map[OIDCConfig]string{
		{Issuer: "https://id.example.org"}:                     "needs an OIDC audience",
		{Audience: "a"}:                                        "without an OIDC issuer",
		{Issuer: "id.example.org", Audience: "a"}:              "must be a URL",
		{Issuer: "https://u:pw@id.example.org", Audience: "a"}: "must be a URL",
	} {
		if err := config.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", config, err, want)
		}
	}
}

package auth

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// OIDCConfig describes the OpenID Connect provider whose tokens are accepted.
type OIDCConfig struct {
	Issuer, Audience string
	// TenantClaim names the claim with the tenant's name, which every token must then have. If it is empty, the claim
	// `tenant` is used, and a token without it belongs to the default tenant.
	TenantClaim string
	// RoleClaim names the claim with the role, or a list that includes it. If it is empty, the claim `role` is used.
	RoleClaim string
}

// Validate checks the settings without contacting the issuer.
func (c OIDCConfig) Validate() error {
	if c.Issuer == "" {
		if c != (OIDCConfig{}) {
			return errors.New("an OIDC audience or claim is set without an OIDC issuer")
		}
		return nil
	}
	u, err := url.Parse(c.Issuer)
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return errors.New("the OIDC issuer must be a URL of the form https://host/path, as in the claim `iss` of its tokens")
	}
	if c.Audience == "" {
		return errors.New("an OIDC issuer needs an OIDC audience; without it, tokens for other services would be accepted")
	}
	return nil
}

const (
	// A verified token is cached, because checking a signature costs about as much as a call.
	verdictLifetime = time.Minute
	maxVerdicts     = 10_000
)

// A tokenVerifier authenticates OIDC tokens.
type tokenVerifier struct {
	*issuerKeys
	verifier *oidc.IDTokenVerifier

	mu       sync.Mutex
	verdicts map[[sha256.Size]byte]verdict
}

type verdict struct {
	credential Credential
	until      time.Time
}

func newTokenVerifier(c Config) (*tokenVerifier, error) {
	if err := c.OIDC.Validate(); err != nil {
		return nil, err
	}
	keys, err := newIssuerKeys(c)
	if err != nil {
		return nil, err
	}
	// Only asymmetric algorithms: with HMAC, the issuer's public key would be a signing key.
	algorithms := []string{
		oidc.RS256, oidc.RS384, oidc.RS512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.EdDSA,
	}
	verifier := oidc.NewVerifier(c.OIDC.Issuer, keys, &oidc.Config{ClientID: c.OIDC.Audience, SupportedSigningAlgs: algorithms, Now: c.Now})
	return &tokenVerifier{issuerKeys: keys, verifier: verifier, verdicts: map[[sha256.Size]byte]verdict{}}, nil
}

func (v *tokenVerifier) authenticate(ctx context.Context, token string) (Credential, error) {
	hash, now := sha256.Sum256([]byte(token)), v.config.Now()
	v.mu.Lock()
	cached, ok := v.verdicts[hash]
	v.mu.Unlock()
	if ok && now.Before(cached.until) && cached.credential.Check() == nil {
		return cached.credential, nil
	}
	c, err := v.verify(ctx, token)
	if err != nil {
		return Credential{}, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.verdicts) >= maxVerdicts {
		clear(v.verdicts)
	}
	v.verdicts[hash] = verdict{c, now.Add(verdictLifetime)}
	return c, nil
}

func (v *tokenVerifier) verify(ctx context.Context, raw string) (Credential, error) {
	var outage error
	token, err := v.verifier.Verify(context.WithValue(ctx, outageKey{}, &outage), raw)
	var expired *oidc.TokenExpiredError
	switch {
	case outage != nil:
		return Credential{}, outage
	case errors.As(err, &expired):
		return Credential{}, &Error{Cause: tokenExpired}
	case err != nil:
		v.config.Logger.Debug("OIDC token refused", "error", err)
		return Credential{}, &Error{Cause: "the token is malformed, not yet valid, or has the wrong signature, issuer or audience"}
	}
	var claims map[string]any
	if err := token.Claims(&claims); err != nil || token.Subject == "" {
		return Credential{}, &Error{Cause: "the token has no claim sub"}
	}
	id, err := v.config.OIDC.identity(token.Subject, claims)
	return Credential{id, expiryCheck(v.config.Now, token.Expiry, tokenExpired)}, err
}

const tokenExpired = "the token has expired"

// identity maps the claims of a verified token to an identity. A token without a known role has the role None.
func (c OIDCConfig) identity(subject string, claims map[string]any) (Identity, error) {
	id := Identity{CredentialID: credentialID("oidc:", subject)}
	roleClaim := claim(claims, cmp.Or(c.RoleClaim, "role"))
	roles, isList := roleClaim.([]any)
	if !isList {
		roles = []any{roleClaim}
	}
	for _, role := range roles {
		name, _ := role.(string)
		id.Role = max(id.Role, ParseRole(name))
	}
	tenantClaim := cmp.Or(c.TenantClaim, "tenant")
	tenant := claim(claims, tenantClaim)
	if tenant == nil && c.TenantClaim == "" {
		id.TenantID = graph.DefaultTenant
	} else if id.TenantName, _ = tenant.(string); id.TenantName == "" {
		return Identity{}, &Error{Cause: fmt.Sprintf("the token must name one tenant in its claim %s", tenantClaim)}
	}
	return id, nil
}

// claim returns the claim with this name or, if there is none, the one at this dotted path (`realm_access.roles`).
func claim(claims map[string]any, name string) any {
	if value, ok := claims[name]; ok {
		return value
	}
	first, rest, nested := strings.Cut(name, ".")
	if inner, ok := claims[first].(map[string]any); ok && nested {
		return claim(inner, rest)
	}
	return nil
}

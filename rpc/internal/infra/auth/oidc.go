package auth

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
)

// OIDCConfig describes the OpenID Connect provider whose tokens are accepted.
type OIDCConfig struct {
	Issuer, Audience string
	// TenantClaim names the claim with the tenant's name, which every token must then have. If it is empty, the claim
	// `tenant` is used, and a token without it belongs to the default tenant.
	TenantClaim string
	// RoleClaim names the claims, separated by commas, with the user's roles or groups. If it is empty, the claim `role`
	// is used, and with a RoleMap also `groups` and `roles`.
	RoleClaim string
	// RoleMap has rules NAME=ROLE[:TENANT], separated by commas or line breaks. If it is empty,
	// the name of a role grants that role.
	RoleMap string
	// DefaultRole is the ROLE[:TENANT] of a token that matches no rule, or empty.
	DefaultRole string
}

// Validate checks the settings without contacting the issuer.
func (c OIDCConfig) Validate() error {
	if c.Issuer == "" {
		if c != (OIDCConfig{}) {
			return errors.New("an OIDC audience, claim, role map or default role is set without an OIDC issuer")
		}
		return nil
	}
	u, err := url.Parse(c.Issuer)
	if err != nil || !isIssuerURL(u) {
		return errors.New("the OIDC issuer must be a URL of the form https://host/path, as in the claim `iss` of its tokens")
	}
	if c.Audience == "" {
		return errors.New("an OIDC issuer needs an OIDC audience; without it, tokens for other services would be accepted")
	}
	_, err = newRoleMap(c)
	return err
}

func isIssuerURL(u *url.URL) bool {
	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	hasOtherParts := u.User != nil || u.RawQuery != "" || u.Fragment != ""
	return isHTTP && u.Host != "" && !hasOtherParts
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
	roles    *roleMap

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
	roles, err := newRoleMap(c.OIDC)
	if err != nil {
		return nil, err
	}
	// Only asymmetric algorithms: with HMAC, the issuer's public key would be a signing key.
	algorithms := []string{
		oidc.RS256, oidc.RS384, oidc.RS512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.EdDSA,
	}
	verifier := oidc.NewVerifier(c.OIDC.Issuer, keys, &oidc.Config{ClientID: c.OIDC.Audience, SupportedSigningAlgs: algorithms, Now: c.Now})
	return &tokenVerifier{issuerKeys: keys, verifier: verifier, roles: roles, verdicts: map[[sha256.Size]byte]verdict{}}, nil
}

func (v *tokenVerifier) authenticate(ctx context.Context, token string) (Credential, error) {
	hash := sha256.Sum256([]byte(token))
	now := v.config.Now()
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
		return Credential{}, &Error{Cause: refusalCause(err)}
	}
	var claims map[string]any
	if err := token.Claims(&claims); err != nil || token.Subject == "" {
		return Credential{}, &Error{Cause: "the token has no claim sub"}
	}
	id, err := v.roles.identity(token.Subject, claims)
	c := Credential{Identity: id, Check: expiryCheck(v.config.Now, token.Expiry, tokenExpired), tokenExpiry: token.Expiry}
	if id.Role == None {
		c.NoRoleCause = v.roles.explainNoRole(claims)
	}
	return c, err
}

const tokenExpired = "the token has expired"

// refusalCause explains an error of the verifier, which has no types for these. The verifier checks the signature
// first, so only a token that the issuer has signed reveals the expected issuer or audience.
func refusalCause(err error) string {
	text := strings.TrimPrefix(err.Error(), "oidc: ")
	if detail, ok := strings.CutPrefix(text, "expected audience "); ok {
		return fmt.Sprintf("the token has the wrong audience: expected %.300s", detail)
	}
	if detail, ok := strings.CutPrefix(text, "id token issued by a different provider, "); ok {
		return fmt.Sprintf("the token has the wrong issuer: %.300s", detail)
	}
	switch {
	case strings.Contains(text, "before the nbf"):
		return "the token is not valid yet; check the clocks of this node and the issuer"
	case strings.Contains(text, "signature algorithm"):
		return "the token has an unsupported signature algorithm; the issuer must use RSA, ECDSA or Ed25519"
	case strings.Contains(text, "verify signature"):
		return "the token has a signature that matches no key of the issuer"
	}
	return "the token is malformed"
}

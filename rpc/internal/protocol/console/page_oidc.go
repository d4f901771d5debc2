package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

const (
	callbackPath = Path + "oidc/callback"
	flowLifetime = 10 * time.Minute
)

// OIDCConfig configures sign-in by the authorization-code flow with PKCE.
type OIDCConfig struct {
	// Audience is the one that the API requires. If it is the ClientID, the user's credential is the ID token, and
	// otherwise the access token.
	Issuer, Audience, ClientID string
	// ClientSecret is nil for a public client.
	ClientSecret func() (string, error)
	// Scopes are requested in addition to openid.
	Scopes []string
	// Client makes the requests to the issuer.
	Client *http.Client
	// Ticket exchanges a token for a short credential of the same user, which every node accepts. It may be nil.
	Ticket func(ctx context.Context, token string) (string, error)
}

// An issuer is discovered on first use, so that a node starts while it is down.
type issuer struct {
	OIDCConfig
	provider atomic.Pointer[oidc.Provider]
}

// oauthClient returns the OAuth client for the host that the browser uses, and the context for its requests.
func (s *signIn) oauthClient(v *visit) (context.Context, *oauth2.Config, error) {
	i := &s.issuer
	if i.ClientID == "" {
		return nil, nil, &pageError{http.StatusNotFound, "it is not configured on this server"}
	}
	ctx := oidc.ClientContext(v.ctx, i.Client)
	if i.provider.Load() == nil {
		provider, err := oidc.NewProvider(ctx, i.Issuer)
		if err != nil {
			return nil, nil, s.issuerFailed("discover the issuer", err)
		}
		i.provider.Store(provider)
	}
	return ctx, &oauth2.Config{
		ClientID: i.ClientID, Endpoint: i.provider.Load().Endpoint(), RedirectURL: s.cfg.origin(v.r) + callbackPath,
		Scopes: append([]string{oidc.ScopeOpenID}, i.Scopes...),
	}, nil
}

// issuerFailed logs an error, which may name internal hosts, and returns one that any visitor may see.
func (s *signIn) issuerFailed(step string, err error) error {
	cause := "the log of this node has the details"
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its description can quote the client secret
		err = fmt.Errorf("the issuer answered %d %.40q", refused.Response.StatusCode, refused.ErrorCode)
		cause = err.Error() + "; check the client id, the client secret and the redirect URI"
	} else if _, ok := errors.AsType[*oidc.IssuerMismatchError](err); ok {
		cause = "OIDC_ISSUER differs from the issuer URL that the provider announces; " + cause
	} else if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		cause = "this node does not trust its TLS certificate; " + cause
	} else if _, ok := errors.AsType[*url.Error](err); ok {
		cause = "this node cannot reach the provider; " + cause
	}
	s.cfg.Logger.Warn("console sign-in failed", "step", step, "error", err)
	return &pageError{http.StatusBadGateway, "cannot " + step + ": " + cause}
}

// refuseOIDC shows the sign-in page with the cause of a failed single sign-on.
func (s *signIn) refuseOIDC(v *visit, next string, err error) error {
	v.code, _ = explain(err)
	cause := cmp.Or(credentialCause(err), problem(err))
	// These follow a reply of the issuer, so a visitor without an account cannot fill the log with them.
	if v.code == http.StatusUnauthorized || v.code == http.StatusForbidden {
		s.cfg.Logger.Warn("console sign-in failed", "step", "check the token", "error", cause)
	}
	return s.showPage(v, next, "Single sign-on failed: "+strings.TrimRight(cause, ". ")+".")
}

// nonceOf derives the nonce of a flow from its secret PKCE verifier.
func nonceOf(verifier string) string {
	sum := sha256.Sum256([]byte("nonce " + verifier))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// startOIDC sends the browser to the issuer. The state of the flow is in a cookie, so any node can finish it.
func (s *signIn) startOIDC(v *visit) error {
	next, state, verifier := localTarget(v.Param("next")), rand.Text(), oauth2.GenerateVerifier()
	_, client, err := s.oauthClient(v)
	if err == nil {
		err = s.seal(v, flowCookie, state+" "+verifier+" "+next, flowLifetime)
	}
	if err != nil {
		return s.refuseOIDC(v, next, err)
	}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(verifier), oidc.Nonce(nonceOf(verifier))}
	if s.issuer.Audience != s.issuer.ClientID {
		options = append(options, oauth2.SetAuthURLParam("audience", s.issuer.Audience))
	}
	return v.redirect(client.AuthCodeURL(state, options...))
}

func (s *signIn) finishOIDC(v *visit) error {
	flow := strings.SplitN(s.unseal(v.r, flowCookie), " ", 3)
	if len(flow) != 3 || subtle.ConstantTimeCompare([]byte(flow[0]), []byte(v.Param("state"))) != 1 {
		return s.refuseOIDC(v, "", badRequest("this sign-in has expired, or was started in another browser or under "+
			"another host name. Try again"))
	}
	s.setCookie(v, flowCookie, "", 0)
	credential, err := s.redeem(v, flow[1])
	if err == nil {
		err = s.storeCredential(v, credential)
	}
	if err != nil {
		return s.refuseOIDC(v, flow[2], err)
	}
	return v.redirect(localTarget(flow[2]))
}

// redeem exchanges the authorization code for a token. The API verifies that token, like any other.
func (s *signIn) redeem(v *visit, verifier string) (string, error) {
	if v.Param("error") != "" {
		return "", badRequest("the identity provider refused the sign-in: %.80s. %.300s", v.Param("error"), v.Param("error_description"))
	}
	ctx, client, err := s.oauthClient(v)
	if err != nil {
		return "", err
	}
	if s.issuer.ClientSecret == nil {
		client.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	} else if client.ClientSecret, err = s.issuer.ClientSecret(); err != nil {
		return "", s.issuerFailed("read the client secret", err)
	}
	token, err := client.Exchange(ctx, v.Param("code"), oauth2.VerifierOption(verifier))
	if err != nil {
		return "", s.issuerFailed("redeem the authorization code", err)
	}
	if id, _ := token.Extra("id_token").(string); id != "" {
		if err := s.issuer.checkNonce(id, nonceOf(verifier)); err != nil {
			return "", err
		}
		if s.issuer.Audience == s.issuer.ClientID {
			return id, nil
		}
	}
	if strings.Count(token.AccessToken, ".") == 2 {
		return token.AccessToken, nil
	}
	if s.issuer.Audience == s.issuer.ClientID {
		return "", &pageError{http.StatusUnauthorized, "the provider returned no ID token; allow the scope openid"}
	}
	return "", &pageError{http.StatusUnauthorized,
		"the provider's access token is not a signed JWT; set OIDC_AUDIENCE to the client id to use the ID token"}
}

// checkNonce checks that an ID token belongs to this sign-in. The token comes straight from the issuer, so this needs
// no check of its signature (OpenID Connect Core 3.1.3.7).
func (i *issuer) checkNonce(idToken, want string) error {
	_, rest, _ := strings.Cut(idToken, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	var claims struct{ Nonce string }
	payload, err := base64.RawURLEncoding.DecodeString(encoded)
	switch {
	case err != nil || json.Unmarshal(payload, &claims) != nil:
		return &pageError{http.StatusUnauthorized, "the ID token is malformed or encrypted"}
	case claims.Nonce == want, claims.Nonce == "" && !i.mustReturnNonce():
		return nil
	}
	return &pageError{http.StatusUnauthorized, "the ID token does not have the nonce of this sign-in"}
}

// mustReturnNonce reports whether the issuer announces ID tokens, as every conforming OpenID provider does. Other
// OAuth servers may ignore the nonce; state and PKCE alone then bind their reply to the browser.
func (i *issuer) mustReturnNonce() bool {
	var document struct {
		Algorithms []string `json:"id_token_signing_alg_values_supported"`
	}
	return i.provider.Load().Claims(&document) != nil || len(document.Algorithms) > 0
}

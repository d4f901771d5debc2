package console

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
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
}

// An issuer is discovered on first use, so that a node starts while it is down.
type issuer struct {
	OIDCConfig
	endpoint atomic.Pointer[oauth2.Endpoint]
}

// oauthClient returns the OAuth client for the host that the browser uses, and the context for its requests.
func (c *console) oauthClient(v *visit) (context.Context, *oauth2.Config, error) {
	i := &c.issuer
	if i.ClientID == "" {
		return nil, nil, &pageError{http.StatusNotFound, "Single sign-on is not configured on this server."}
	}
	ctx := oidc.ClientContext(v.ctx, i.Client)
	if i.endpoint.Load() == nil {
		provider, err := oidc.NewProvider(ctx, i.Issuer)
		if err != nil {
			return nil, nil, c.issuerFailed("discover the issuer", err)
		}
		i.endpoint.Store(new(provider.Endpoint()))
	}
	return ctx, &oauth2.Config{
		ClientID: i.ClientID, Endpoint: *i.endpoint.Load(), RedirectURL: c.origin(v.r) + callbackPath,
		Scopes: append([]string{oidc.ScopeOpenID}, i.Scopes...),
	}, nil
}

// issuerFailed logs an error, which may name internal hosts, and returns one that any visitor may see.
func (c *console) issuerFailed(step string, err error) error {
	if refused := (*oauth2.RetrieveError)(nil); errors.As(err, &refused) { // its description can quote the client secret
		err = fmt.Errorf("the issuer answered %s %.40q", refused.Response.Status, refused.ErrorCode)
	}
	c.cfg.Logger.Warn("console sign-in failed", "step", step, "error", err)
	return &pageError{http.StatusBadGateway, "Single sign-on failed: cannot " + step + ". The log of this node has the cause."}
}

// startOIDC sends the browser to the issuer. The state of the flow is in a cookie, so any node can finish it.
func (c *console) startOIDC(v *visit) error {
	next, state, verifier := localTarget(v.Param("next")), rand.Text(), oauth2.GenerateVerifier()
	_, client, err := c.oauthClient(v)
	if err == nil {
		err = c.seal(v, flowCookie, state+" "+verifier+" "+next, flowLifetime)
	}
	if err != nil {
		return c.refuseSignIn(v, next, err)
	}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(verifier)}
	if c.issuer.Audience != c.issuer.ClientID {
		options = append(options, oauth2.SetAuthURLParam("audience", c.issuer.Audience))
	}
	return v.redirect(client.AuthCodeURL(state, options...))
}

func (c *console) finishOIDC(v *visit) error {
	flow := strings.SplitN(c.unseal(v.r, flowCookie), " ", 3)
	if len(flow) != 3 || subtle.ConstantTimeCompare([]byte(flow[0]), []byte(v.Param("state"))) != 1 {
		return c.refuseSignIn(v, "", badRequest("This sign-in has expired, or was started in another browser. Try again."))
	}
	c.setCookie(v, flowCookie, "", 0)
	credential, err := c.redeem(v, flow[1])
	if err != nil {
		return c.refuseSignIn(v, flow[2], err)
	}
	return c.signIn(v, credential, flow[2])
}

// redeem exchanges the authorization code for a token. The API verifies that token, like any other.
func (c *console) redeem(v *visit, verifier string) (string, error) {
	if v.Param("error") != "" {
		return "", badRequest("The identity provider refused the sign-in: %.80s. %.300s", v.Param("error"), v.Param("error_description"))
	}
	ctx, client, err := c.oauthClient(v)
	if err != nil {
		return "", err
	}
	if c.issuer.ClientSecret == nil {
		client.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	} else if client.ClientSecret, err = c.issuer.ClientSecret(); err != nil {
		return "", c.issuerFailed("read the client secret", err)
	}
	token, err := client.Exchange(ctx, v.Param("code"), oauth2.VerifierOption(verifier))
	if err != nil {
		return "", c.issuerFailed("redeem the authorization code", err)
	}
	if id, ok := token.Extra("id_token").(string); ok && c.issuer.Audience == c.issuer.ClientID {
		return id, nil
	}
	return token.AccessToken, nil
}

package apitest

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// ssoIssuer starts an issuer that authenticates no user and checks no PKCE. It returns the settings of a server that
// trusts it. claims override those of a valid ID token, and reply the fields of the token endpoint's reply.
func ssoIssuer(t *testing.T, claims, reply obj) func(*rpc.Config) {
	mock, mux := must[*mockoidc.MockOIDC](t)(mockoidc.NewServer(nil)), http.NewServeMux()
	server := httptest.NewUnstartedServer(mux)
	mock.Server = &http.Server{Addr: server.Listener.Addr().String()}
	mux.HandleFunc(mockoidc.DiscoveryEndpoint, mock.Discovery)
	mux.HandleFunc(mockoidc.JWKSEndpoint, mock.JWKS)
	mux.HandleFunc(mockoidc.AuthorizationEndpoint, func(w http.ResponseWriter, r *http.Request) {
		query := url.Values{"code": {r.FormValue("nonce")}, "state": {r.FormValue("state")}}
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+query.Encode(), http.StatusFound)
	})
	mux.HandleFunc(mockoidc.TokenEndpoint, func(w http.ResponseWriter, r *http.Request) {
		all := obj{
			"iss": mock.Issuer(), "aud": "console", "sub": "ada", "exp": time.Now().Add(time.Hour).Unix(),
			"nonce": r.FormValue("code"), "groups": "staff",
		}
		maps.Copy(all, claims)
		body := obj{"access_token": "opaque", "id_token": must[string](t)(mock.Keypair.SignJWT(ssoClaims{all: all}))}
		maps.Copy(body, reply)
		w.Header().Set("Content-Type", "application/json")
		must[int](t)(0, json.NewEncoder(w).Encode(body))
	})
	server.Start()
	fixture.CleanUp(t, server.Close)
	return func(c *rpc.Config) {
		c.Clock, c.Console = time.Now, rpc.ConsoleConfig{OIDCClientID: "console"}
		c.Console.SignInSecrets = func() [][]byte { return [][]byte{[]byte("shared by the nodes")} }
		c.Credentials = rpc.Credentials{
			Required: true, OIDCIssuer: mock.Issuer(), OIDCAudience: "console", OIDCRoleMap: []string{"staff=writer"},
		}
	}
}

type ssoClaims struct {
	mockoidc.IDTokenClaims
	all obj
}

func (c ssoClaims) MarshalJSON() ([]byte, error) { return json.Marshal(c.all) }

func TestSSOFailuresNameTheirCause(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		claims, reply obj
		code          int
		want          string
	}{
		{obj{"aud": "account"}, nil, 401, "wrong audience"},
		{obj{"iss": "https://other.invalid"}, nil, 401, "wrong issuer"},
		{obj{"exp": 1}, nil, 401, "has expired"},
		{obj{"nbf": time.Now().Add(time.Hour).Unix()}, nil, 401, "clocks"},
		{obj{"nonce": "other"}, nil, 401, "nonce"},
		{obj{"nonce": nil}, nil, 401, "nonce"},
		{obj{"groups": "operator"}, nil, 403, "no role is mapped to [&#34;operator&#34;]"},
		{obj{"tenant": "absent"}, nil, 403, "tenant of this credential does not exist"},
		{nil, obj{"id_token": nil}, 401, "no ID token"},
		{nil, obj{"error": "invalid_client", "error_description": "confidential"}, 502, "invalid_client"},
	} {
		start(t, ssoIssuer(t, c.claims, c.reply)).browser().call("GET /ui/oidc/start", "").
			want(c.code, "Single sign-on failed", c.want).without("Invalid API key", "confidential")
	}
}

func TestSSOHeadersFitNginxAndEveryNodeAcceptsTheCookie(t *testing.T) {
	t.Parallel()
	// The first case is near the largest token and target that are kept as they are.
	for _, size := range []struct{ token, target int }{{500, 975}, {3000, 0}, {200_000, 6000}} {
		settings := ssoIssuer(t, obj{"groups": []string{strings.Repeat("g", size.token), "staff"}}, nil)
		r := start(t, settings)
		done := r.browser().page("oidc/start?next=/ui/usage%3Fx="+strings.Repeat("a", size.target), "<h1>Usage")
		for reply := done.Request.Response; reply != nil; reply = reply.Request.Response {
			if n := len(must[[]byte](t)(httputil.DumpResponse(reply, false))); n > 4096 {
				t.Errorf("%+v: the header of %s has %d bytes", size, reply.Request.URL.Path, n)
			}
		}
		startOn(t, r.log, settings).browser().call("GET /ui/", "", "Cookie", done.Request.Header.Get("Cookie")).
			want(200, "Signed in as writer", "oidc:ada")
	}
}

func TestWithoutSignInSecretsCookiesHoldTheWholeToken(t *testing.T) {
	t.Parallel()
	settings := ssoIssuer(t, obj{"groups": []string{strings.Repeat("g", 3000), "staff"}}, nil)
	r := start(t, settings, func(c *rpc.Config) { c.Console.SignInSecrets = nil })
	r.browser().page("oidc/start", "Signed in as writer")
	if r.server.TicketKeys() != nil {
		t.Error("the server accepts tickets that the holder of a backup could sign")
	}
}

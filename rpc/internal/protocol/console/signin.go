package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	signInPath     = Path + "signin"
	signInLifetime = 12 * time.Hour
)

func withCredential(ctx context.Context, credential string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+credential)
}

// signedIn runs a page with the user's credential and the tenant of the URL. If the API wants a credential, or refuses
// the stored one, it sends the user to the sign-in page.
func (c *console) signedIn(page func(*visit) error) func(*visit) error {
	return func(v *visit) (err error) {
		if credential := c.unseal(v.r, credentialCookie); credential != "" {
			v.ctx, v.HasCookie = withCredential(v.ctx, credential), true
		}
		if tenant := v.r.PathValue("tenant"); tenant != "" {
			v.ctx = metadata.AppendToOutgoingContext(v.ctx, "memory-graph-tenant", tenant)
		}
		if v.Who, err = c.keys.WhoAmI(v.ctx, &pb.WhoAmIRequest{}); err == nil {
			if v.r.PathValue("tenant") != "" {
				v.Base = Path + "t/" + url.PathEscape(v.Who.GetTenant()) + "/"
			}
			err = page(v)
		}
		if !hasStatus(err, http.StatusUnauthorized) {
			return err
		}
		query := url.Values{}
		if v.r.Method == http.MethodGet && v.r.URL.RequestURI() != Path {
			query.Set("next", localTarget(v.r.URL.RequestURI()))
		}
		if v.HasCookie {
			query.Set("expired", "1")
			c.setCookie(v, credentialCookie, "", 0)
		}
		return v.redirect((&url.URL{Path: signInPath, RawQuery: query.Encode()}).String())
	}
}

// localTarget returns next if it is a page of the console, and the first page otherwise. A long one loses its query.
func localTarget(next string) string {
	if len(url.QueryEscape(next)) > maxTargetBytes {
		if page, _, hasQuery := strings.Cut(next, "?"); hasQuery {
			return localTarget(page)
		}
		return Path
	}
	u, err := url.Parse(next)
	if err != nil || !strings.HasPrefix(next, Path) || strings.Contains(next, `\`) || !strings.HasPrefix(path.Clean(u.Path)+"/", Path) {
		return Path
	}
	return next
}

func (c *console) signInPage(v *visit) error {
	if v.Param("expired") != "" {
		return c.showSignIn(v, v.Param("next"), "Your credential has expired or was revoked. Sign in again.")
	}
	return c.showSignIn(v, v.Param("next"), "")
}

func (c *console) showSignIn(v *visit, next, problem string) error {
	return v.show("signin", "Sign in", struct {
		Next, Problem string
		OIDC          bool
	}{localTarget(next), problem, c.cfg.OIDC.ClientID != ""})
}

func (c *console) signInWithKey(v *visit) error {
	next := v.r.PostFormValue("next")
	err := c.signIn(v, strings.TrimSpace(v.r.PostFormValue("key")))
	if err == nil {
		return v.redirect(localTarget(next))
	}
	v.code, _ = explain(err)
	if cause := credentialCause(err); cause != "" {
		return c.showSignIn(v, next, fmt.Sprintf("%s: %s.", problem(err), cause))
	}
	return c.showSignIn(v, next, problem(err))
}

// signIn stores a credential if the API accepts it. A token that is too large for the cookie is replaced by a ticket.
func (c *console) signIn(v *visit, credential string) error {
	_, err := c.keys.WhoAmI(withCredential(v.ctx, credential), &pb.WhoAmIRequest{})
	if err != nil {
		return err
	}
	if len(credential) > maxCookieValueBytes && c.issuer.Ticket != nil {
		credential, err = c.issuer.Ticket(v.ctx, credential)
		if err != nil {
			return badRequest("Cannot store a credential of more than %d bytes: %v.", maxCookieValueBytes, err)
		}
	}
	return c.seal(v, credentialCookie, credential, signInLifetime)
}

// credentialCause returns the detail of the API's "Invalid API key", or "".
func credentialCause(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(interface{ GetMetadata() map[string]string }); ok {
			return info.GetMetadata()["cause"]
		}
	}
	return ""
}

func (c *console) signOut(v *visit) error {
	c.setCookie(v, credentialCookie, "", 0)
	return v.redirect(Path) // not the sign-in page: a server without credentials needs none
}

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
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	signInPath     = Path + "signin"
	signInLifetime = 12 * time.Hour
	// retryKeyField has the key with which a form is sent again.
	retryKeyField = "sign_in_key"
)

// signIn authenticates the console's users: by key (this file) or by single sign-on (page_oidc.go). It keeps the
// credential in an encrypted cookie (cookie.go), and leaves its verification to the API.
type signIn struct {
	cfg    Config
	keys   graphgrpc.KeyServiceClient
	issuer issuer
}

func newSignIn(cfg Config) *signIn {
	return &signIn{cfg: cfg, keys: graphgrpc.NewKeyServiceClient(cfg.Conn), issuer: issuer{OIDCConfig: cfg.OIDC}}
}

func withCredential(ctx context.Context, credential string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+credential)
}

// require runs a page with the user's credential and the tenant of the URL. If the API wants a credential, or refuses
// the stored one, it sends the user to the sign-in page.
func (s *signIn) require(page func(*visit) error) func(*visit) error {
	return func(v *visit) (err error) {
		credential := s.unseal(v.r, credentialCookie)
		if key := v.trimmed(retryKeyField); key != "" {
			if err := s.storeCredential(v, key); err != nil {
				return s.showUnsentForm(v, problem(err))
			}
			credential = key
		}
		v.r.PostForm.Del(retryKeyField)
		if credential != "" {
			v.ctx, v.HasCookie = withCredential(v.ctx, credential), true
		}
		if tenant := v.r.PathValue("tenant"); tenant != "" {
			v.ctx = metadata.AppendToOutgoingContext(v.ctx, "memory-graph-tenant", tenant)
		}
		if v.Who, err = s.keys.WhoAmI(v.ctx, &pb.WhoAmIRequest{}); err == nil {
			if v.r.PathValue("tenant") != "" {
				v.Base = Path + "t/" + url.PathEscape(v.Who.GetTenant()) + "/"
			}
			err = page(v)
		}
		if !hasStatus(err, http.StatusUnauthorized) {
			return err
		}
		if v.Submitted(tokenField) {
			return s.showUnsentForm(v, "Your credential has expired or was revoked")
		}
		query := url.Values{}
		if v.r.Method == http.MethodGet && v.r.URL.RequestURI() != Path {
			query.Set("next", localTarget(v.r.URL.RequestURI()))
		}
		if v.HasCookie {
			query.Set("expired", "1")
			s.setCookie(v, credentialCookie, "", 0)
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
	if err != nil || strings.Contains(next, `\`) {
		return Path
	}
	staysInConsole := strings.HasPrefix(next, Path) && strings.HasPrefix(path.Clean(u.Path)+"/", Path)
	if !staysInConsole {
		return Path
	}
	return next
}

func (s *signIn) page(v *visit) error {
	if v.Param("expired") != "" {
		return s.showPage(v, v.Param("next"), "Your credential has expired or was revoked. Sign in again.")
	}
	return s.showPage(v, v.Param("next"), "")
}

func (s *signIn) showPage(v *visit, next, problem string) error {
	return v.show("signin", "Sign in", &signInView{Next: localTarget(next), Problem: problem, OIDC: s.cfg.OIDC.ClientID != ""})
}

type signInView struct {
	Next, Problem string
	OIDC          bool
	// Unsent has the fields of a form that was refused for lack of a credential.
	Unsent url.Values
}

// showUnsentForm shows a sign-in page that sends the form of the request again, so that nothing typed is lost.
func (s *signIn) showUnsentForm(v *visit, problem string) error {
	v.r.PostForm.Del(retryKeyField)
	v.Who = nil
	v.code = http.StatusUnauthorized
	problem += ". Sign in to send what you typed."
	return v.show("signin", "Sign in", &signInView{Next: Path, Problem: problem, OIDC: s.cfg.OIDC.ClientID != "", Unsent: v.r.PostForm})
}

func (s *signIn) submitKey(v *visit) error {
	next := v.r.PostFormValue("next")
	err := s.storeCredential(v, strings.TrimSpace(v.r.PostFormValue("key")))
	if err == nil {
		return v.redirect(localTarget(next))
	}
	v.code, _ = explain(err)
	if cause := credentialCause(err); cause != "" {
		return s.showPage(v, next, fmt.Sprintf("%s: %s.", problem(err), cause))
	}
	return s.showPage(v, next, problem(err))
}

// storeCredential stores a credential if the API accepts it. A token that is too large for the cookie is replaced by a ticket.
func (s *signIn) storeCredential(v *visit, credential string) error {
	_, err := s.keys.WhoAmI(withCredential(v.ctx, credential), &pb.WhoAmIRequest{})
	if err != nil {
		return err
	}
	if len(credential) > maxCookieValueBytes && s.issuer.Ticket != nil {
		credential, err = s.issuer.Ticket(v.ctx, credential)
		if err != nil {
			return badRequest("Cannot store a credential of more than %d bytes: %v.", maxCookieValueBytes, err)
		}
	}
	return s.seal(v, credentialCookie, credential, signInLifetime)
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

func (s *signIn) signOut(v *visit) error {
	s.setCookie(v, credentialCookie, "", 0)
	return v.redirect(Path) // not the sign-in page: a server without credentials needs none
}

package auth

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Config lists the sources of credentials. Keys of the cluster are always accepted.
type Config struct {
	// Required refuses callers without a credential. Otherwise they are [Anonymous].
	Required bool
	// StaticKeys returns the static keys, and is nil if there are none. It is called again every second while in use.
	StaticKeys func() ([]string, error)
	// OIDC is in use if it has an issuer.
	OIDC OIDCConfig
	// TicketKeys returns the keys whose tickets are accepted. The first one signs.
	TicketKeys func() [][]byte
	// Keys holds the keys of the cluster.
	Keys   KeyStore
	Now    func() time.Time
	Logger hclog.Logger
}

// An Error says that a caller is not authenticated. It never contains the credential.
type Error struct {
	// Missing is true if the caller presented no credential.
	Missing bool
	// Cause is a detail that is safe to show to the caller, or empty.
	Cause string
}

func (e *Error) Error() string {
	if e.Missing {
		return "Missing authorization header"
	}
	return "Invalid API key"
}

// A Credential is an identity that can lapse.
type Credential struct {
	Identity
	// Check returns an [*Error] once the credential has expired or been revoked. It does not use the network. It is nil
	// for an anonymous caller.
	Check func() error
	// NoRoleCause says why a valid token has the role None. It is safe to show to the caller.
	NoRoleCause string

	tokenExpiry time.Time
}

// An Authenticator turns what a caller presents into a [Credential]. It is safe for concurrent use.
type Authenticator struct {
	config Config
	// static and tokens are nil unless configured.
	static *staticKeys
	tokens *tokenVerifier
	uses   keyUses
}

// New returns an authenticator. It reads the static keys, and does not contact the OIDC issuer yet.
func New(c Config) (a *Authenticator, err error) {
	a = &Authenticator{config: c, uses: keyUses{last: map[string]time.Time{}}}
	if c.StaticKeys != nil {
		a.static, err = newStaticKeys(c)
		if err != nil {
			return nil, err
		}
	}
	if c.OIDC.Issuer != "" {
		a.tokens, err = newTokenVerifier(c)
		if err != nil {
			return nil, err
		}
	}
	if !c.Required && (a.static != nil || a.tokens != nil) {
		c.Logger.Warn("credentials are configured but not required: a caller without one is an operator; unset API_KEY_REQUIRED to refuse it")
	}
	return a, nil
}

// Close closes the idle connections to the OIDC issuer.
func (a *Authenticator) Close() {
	if a.tokens != nil {
		a.tokens.transport.CloseIdleConnections()
	}
}

// Authenticate identifies a caller by the values of its authorization header or, without one, by its client
// certificate, which is nil unless TLS has verified it. The error is an [*Error], or says why no decision is possible.
func (a *Authenticator) Authenticate(ctx context.Context, header []string, cert *x509.Certificate) (Credential, error) {
	secret := ""
	if len(header) > 0 {
		secret = bearerValue(header[0])
	}
	hasOtherSource := a.static != nil || a.tokens != nil
	// An open server ignores the header, which may be meant for a proxy. It honours its own keys, because their holder
	// expects to write to the key's tenant.
	if !a.config.Required && !hasOtherSource && !strings.HasPrefix(secret, keyPrefix) {
		header = nil
	}
	onlyCertificates := a.config.Required && !hasOtherSource
	switch {
	case len(header) > 1:
		return Credential{}, &Error{Cause: "the authorization header was given more than once"}
	case len(header) == 1:
		return a.bySecret(ctx, secret)
	case cert != nil && (certificateRole(cert) != None || onlyCertificates):
		return a.byCertificate(cert)
	case !a.config.Required:
		return Credential{Identity: Anonymous()}, nil
	case cert != nil:
		return Credential{}, &Error{Missing: true, Cause: "the client certificate names no role in its OU"}
	}
	return Credential{}, &Error{Missing: true}
}

func (a *Authenticator) bySecret(ctx context.Context, secret string) (Credential, error) {
	if a.static != nil {
		if c, ok := a.static.authenticate(secret); ok {
			return c, nil
		}
	}
	if id, ok := KeyID(secret); ok {
		return a.byClusterKey(ctx, id, secret)
	}
	if a.tokens != nil && a.config.TicketKeys != nil && strings.HasPrefix(secret, ticketPrefix) {
		return a.byTicket(secret)
	}
	if a.tokens != nil && strings.Count(secret, ".") == 2 {
		return a.tokens.authenticate(ctx, secret)
	}
	return Credential{}, &Error{}
}

// bearerValue returns the credential in an authorization header: a bearer token, whose scheme is optional, or the password
// of the Basic scheme, whose user name is ignored. Schemes match in any case.
func bearerValue(header string) string {
	header = strings.TrimSpace(header)
	// OTEL_EXPORTER_OTLP_HEADERS is percent-encoded, but Claude Code sends it without decoding it.
	if key, ok := strings.CutPrefix(header, "Bearer%20"); ok {
		return key
	}
	scheme, rest, ok := strings.Cut(header, " ")
	rest = strings.TrimSpace(rest)
	if ok && strings.EqualFold(scheme, "Bearer") {
		return rest
	}
	if ok && strings.EqualFold(scheme, "Basic") {
		if pair, err := base64.StdEncoding.DecodeString(rest); err == nil {
			_, password, _ := strings.Cut(string(pair), ":")
			return password
		}
	}
	return header
}

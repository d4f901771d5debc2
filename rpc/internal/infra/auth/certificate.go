package auth

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// maxNameBytes bounds the part of a credential's id that a certificate or a token chooses.
const maxNameBytes = 96

// certificateRole returns the highest role among the certificate's organizational units.
func certificateRole(cert *x509.Certificate) (role Role) {
	for _, unit := range cert.Subject.OrganizationalUnit {
		role = max(role, ParseRole(unit))
	}
	return role
}

// byCertificate takes the role from OU and the tenant from O. The common name only labels the credential. A certificate
// without a role was not issued with these rules in mind, so its O is ignored: it is a writer of the default tenant.
func (a *Authenticator) byCertificate(cert *x509.Certificate) (Credential, error) {
	name := cmp.Or(cert.Subject.CommonName, cert.SerialNumber.Text(16))
	id := Identity{CredentialID: credentialID("cert:", name), Role: certificateRole(cert)}
	switch tenants := cert.Subject.Organization; {
	case id.Role == None:
		id.Role = Writer
		id.TenantID = graph.DefaultTenant
	case len(tenants) == 0:
		id.TenantID = graph.DefaultTenant
	case len(tenants) == 1 && tenants[0] != "":
		id.TenantName = tenants[0]
	default:
		return Credential{}, &Error{Cause: "the client certificate must name one tenant in its O"}
	}
	// TLS checks the expiry only during the handshake, and a connection can outlive it.
	c := Credential{Identity: id, Check: expiryCheck(a.config.Now, cert.NotAfter, "the client certificate has expired")}
	if err := c.Check(); err != nil {
		return Credential{}, err
	}
	return c, nil
}

// expiryCheck returns a [Credential.Check] that fails after the expiry.
func expiryCheck(now func() time.Time, expiry time.Time, cause string) func() error {
	return func() error {
		if now().After(expiry) {
			return &Error{Cause: cause}
		}
		return nil
	}
}

// credentialID returns the id for a name that an outside authority chose. A name that is long or not printable ASCII is
// replaced by a digest, so that ids are safe in logs and tables and still distinct.
func credentialID(prefix, name string) string {
	if len(name) <= maxNameBytes && !strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r > '~' }) {
		return prefix + name
	}
	sum := sha256.Sum256([]byte(name))
	return prefix + "sha256-" + hex.EncodeToString(sum[:16])
}

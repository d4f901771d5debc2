package certgen

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	maxHosts     = 256
	maxHostBytes = 253
	// maxAttributeLength is the upper bound of CN, O and OU in RFC 5280, in characters.
	maxAttributeLength = 64
)

var (
	fileName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$`)
	hostName = regexp.MustCompile(`^(\*\.)?([a-z0-9_-]{1,63}\.)*[a-z0-9_-]{1,63}$`)
	// numeric matches a mistyped IPv4 address.
	numeric = regexp.MustCompile(`^[0-9.]+$`)
)

// Roles returns the roles that a client certificate may name, the least privileged first.
func Roles() []string { return []string{"reader", "writer", "admin", "operator"} }

// A Request is a validated description of a certificate.
type Request struct {
	name     string
	template x509.Certificate
}

// CheckAbsent fails with fs.ErrExist if dir has a file of the requested certificate.
func (r Request) CheckAbsent(dir string) error {
	if err := checkAbsent(dir, r.name); err != nil {
		return fmt.Errorf("%w; --force replaces the certificate", err)
	}
	return nil
}

// Server describes a server certificate for host names and IP addresses. name is the base name of its files.
func Server(name string, hosts []string) (Request, error) {
	r := Request{name: name, template: x509.Certificate{
		Subject: pkix.Name{CommonName: name}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}}
	problems := []error{checkName(name)}
	if len(hosts) == 0 || len(hosts) > maxHosts {
		return Request{}, fmt.Errorf("a server certificate needs 1 to %d hosts, got %d", maxHosts, len(hosts))
	}
	for _, host := range hosts {
		dns := strings.TrimSuffix(strings.ToLower(strings.TrimSpace(host)), ".")
		ip, err := netip.ParseAddr(strings.Trim(dns, "[]"))
		switch {
		case err == nil && ip.IsUnspecified():
			problems = append(problems, fmt.Errorf("host %q is a listen address: give the addresses that clients connect to", host))
		case err == nil:
			r.template.IPAddresses = append(r.template.IPAddresses, ip.AsSlice())
		case len(dns) <= maxHostBytes && hostName.MatchString(dns) && !numeric.MatchString(dns):
			r.template.DNSNames = append(r.template.DNSNames, dns)
		default:
			problems = append(problems,
				fmt.Errorf("host %q is neither an IP address nor an ASCII host name; omit the scheme and port", host))
		}
	}
	return r, errors.Join(problems...)
}

// Client describes a client certificate with the subject CN=name, O=tenant, OU=role.
func Client(name, tenant, role string) (Request, error) {
	problems := []error{checkName(name)}
	length := utf8.RuneCountInString(tenant)
	isPrintable := utf8.ValidString(tenant) && !strings.ContainsFunc(tenant, unicode.IsControl)
	if length == 0 || length > maxAttributeLength || !isPrintable {
		problems = append(problems, fmt.Errorf("tenant %q must have 1 to %d printable characters", tenant, maxAttributeLength))
	}
	if !slices.Contains(Roles(), role) {
		problems = append(problems, fmt.Errorf("role %q is unknown; use one of %s", role, strings.Join(Roles(), ", ")))
	}
	return Request{name: name, template: x509.Certificate{
		Subject:     pkix.Name{CommonName: name, Organization: []string{tenant}, OrganizationalUnit: []string{role}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}}, errors.Join(problems...)
}

func checkName(name string) error {
	if strings.EqualFold(name, caName) {
		return fmt.Errorf("name %q is reserved for the CA's files", name)
	}
	if !fileName.MatchString(name) {
		return fmt.Errorf("name %q must have 1 to 64 letters, digits or . _ @ -, and start with a letter or digit", name)
	}
	return nil
}

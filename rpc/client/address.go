package client

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// An endpoint is one address to connect to.
type endpoint struct {
	// dial is the gRPC target: `10.0.0.1:50051`, `unix:/run/graph.sock`.
	dial string
	// host is what the server's certificate must name.
	host string
}

// A place is one address as the caller gave it: an endpoint, or a host name that is looked up.
type place struct {
	endpoint
	// name and port are those of a host name; name is "" for others.
	name, port string
	// https is true if the address was an https URL.
	https bool
}

// ParseAddresses reads addresses as people write them: host, host:port, [::1]:port, unix:/path, several separated by commas; the
// schemes dns:, ipv4:, ipv6: and passthrough: of gRPC are taken too. A missing port is 50051. The result is what Dial takes; an
// error names every invalid address.
//
// An http or https URL stands for its host and port, by default 80 or 443. Its path is dropped, because gRPC has fixed paths.
// An https URL keeps its scheme in the result.
func ParseAddresses(text string) ([]string, error) {
	for _, scheme := range []string{"ipv4:", "ipv6:", "dns:", "passthrough:"} {
		if rest, ok := strings.CutPrefix(text, scheme); ok {
			text = rest
			if strings.HasPrefix(text, "//") { // skip the authority, as in `dns:///host`
				_, text, _ = strings.Cut(text[2:], "/")
			}
			break
		}
	}
	var all []string
	var problems []error
	for _, a := range strings.Split(text, ",") {
		a = strings.TrimSpace(a)
		if a == "" {
			continue
		}
		p, err := parsePlace(a)
		if err != nil {
			problems = append(problems, err)
			continue
		}
		all = append(all, p.String())
	}
	if len(all) == 0 && len(problems) == 0 {
		problems = append(problems, fmt.Errorf("address %q names no server", text))
	}
	return all, errors.Join(problems...)
}

func (p place) String() string {
	address := p.dial
	if p.name != "" {
		address = net.JoinHostPort(p.name, p.port)
	}
	if p.https {
		return (&url.URL{Scheme: "https", Host: address}).String()
	}
	return address
}

// parseURL reads the URL that HTTP clients use for the same server.
func parseURL(a string) (place, error) {
	if strings.ContainsAny(a, "@?#") { // the error omits the URL, which may hold a secret
		return place{}, errors.New("an address must not have credentials, a query or a fragment")
	}
	u, err := url.Parse(a)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Hostname() == "" {
		return place{}, fmt.Errorf("address %q must be host:port, or an http or https URL", a)
	}
	https, port := u.Scheme == "https", "80"
	if https {
		port = "443"
	}
	p, err := parsePlace(net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	p.https = https
	return p, err
}

// parsePlaces reads the arguments of Dial. It returns at least one place, or an error.
func parsePlaces(addresses []string) (places []place, problems error) {
	for _, text := range addresses {
		list, err := ParseAddresses(text)
		problems = errors.Join(problems, err)
		for _, a := range list {
			p, err := parsePlace(a)
			problems = errors.Join(problems, err)
			places = append(places, p)
		}
	}
	if problems == nil && len(places) == 0 {
		problems = errors.New("client: no address was given")
	}
	return places, problems
}

// parsePlace reads one address.
func parsePlace(a string) (place, error) {
	if strings.HasPrefix(a, "unix:") {
		return place{endpoint: endpoint{dial: a, host: "localhost"}}, nil
	}
	if strings.Contains(a, "://") {
		return parseURL(a)
	}
	host, port, err := net.SplitHostPort(a)
	if err != nil {
		host = strings.Trim(a, "[]")
		port = DefaultPort
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return place{}, fmt.Errorf("address %q: the port must be 1 to 65535", a)
	}
	host = cmp.Or(host, "127.0.0.1")
	if _, err := netip.ParseAddr(host); err == nil {
		return place{endpoint: endpoint{dial: net.JoinHostPort(host, port), host: host}}, nil
	}
	if strings.ContainsAny(host, "/: \t") {
		return place{}, fmt.Errorf("address %q: %q is not a host name", a, host)
	}
	return place{name: host, port: port}, nil
}

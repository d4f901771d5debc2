package outbound

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"syscall"
	"time"
)

// Connection limits.
const (
	dialTimeout          = 10 * time.Second
	proxiedLookupTimeout = 250 * time.Millisecond
	idleTimeout          = 90 * time.Second
	maxReplyHeader       = 64 << 10
	maxDrainBytes        = 64 << 10 // to reuse a connection; for a longer body, closing it is cheaper
)

// blocked lists the addresses that are never dialed. The first line has the cloud metadata endpoints, which serve
// credentials.
var blocked = prefixes(
	"169.254.0.0/16", "fd00:ec2::254/128", "100.100.100.200/32", "192.0.0.192/32",
	"fe80::/10", "0.0.0.0/8", "::/128", "224.0.0.0/4", "ff00::/8", "240.0.0.0/4",
)

// private lists the loopback, private and reserved ranges, in which there is no public host.
var private = prefixes(
	"127.0.0.0/8", "::1/128", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7",
	"192.0.0.0/24", "192.0.2.0/24", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "2001:db8::/32",
)

// ipv4Embedding lists the IPv6 ranges that are translated to an arbitrary IPv4 address.
var ipv4Embedding = prefixes("64:ff9b::/96", "64:ff9b:1::/48", "2002::/16", "2001::/32", "::/96")

func prefixes(all ...string) []netip.Prefix {
	var list []netip.Prefix
	for _, p := range all {
		list = append(list, netip.MustParsePrefix(p))
	}
	return list
}

func containsIP(list []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// allowed checks whether an address may be dialed. It runs at connection time on the resolved address, which defeats
// DNS rebinding.
func (c *Config) allowed(ip netip.Addr, plain bool) error {
	ip = ip.Unmap().WithZone("")
	isPrivate := containsIP(private, ip)
	switch {
	case containsIP(blocked, ip), containsIP(ipv4Embedding, ip) && !isPrivate:
		return fmt.Errorf("%s: %w", ip, ErrForbidden)
	case isPrivate && !c.PrivateNetworks:
		return fmt.Errorf("%s is in a private network: %w", ip, ErrForbidden)
	case plain && !isPrivate:
		return fmt.Errorf("%s is a public address, and plain http would expose the key: use https: %w", ip, ErrForbidden)
	}
	return nil
}

type (
	proxyFunc  = func(*http.Request) (*url.URL, error)
	lookupFunc = func(ctx context.Context, network, host string) ([]netip.Addr, error)
)

// guardProxy returns the function that selects a request's proxy. The dialer then sees only the proxy's address, so the
// destination is checked here. The proxy resolves the name again, and may be the only one that can, so only hosts that the
// operator has configured may use a proxy. Plain HTTP stays direct, or the proxy would see the key.
func (c *Config) guardProxy(choose proxyFunc, lookup lookupFunc) proxyFunc {
	return func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme != "https" || !c.PrivateNetworks {
			return nil, nil
		}
		proxy, err := choose(r)
		if proxy == nil || err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(r.Context(), proxiedLookupTimeout)
		defer cancel()
		addresses, _ := lookup(ctx, "ip", r.URL.Hostname()) // a network with a proxy often resolves no public name
		for _, ip := range addresses {
			if err := c.allowed(ip, false); err != nil {
				return nil, err
			}
		}
		return proxy, nil
	}
}

// transport creates the connection pool.
func (c *Config) transport(plain bool) *http.Transport {
	dialer := &net.Dialer{Timeout: dialTimeout, Control: func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrForbidden, err)
		}
		return c.allowed(to.Addr(), plain)
	}}
	return &http.Transport{
		Proxy:                  c.guardProxy(http.ProxyFromEnvironment, net.DefaultResolver.LookupNetIP),
		DialContext:            dialer.DialContext,
		ForceAttemptHTTP2:      true,
		TLSClientConfig:        &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: c.RootCAs},
		TLSHandshakeTimeout:    dialTimeout,
		MaxIdleConnsPerHost:    c.MaxCalls,
		IdleConnTimeout:        idleTimeout,
		MaxResponseHeaderBytes: maxReplyHeader,
	}
}

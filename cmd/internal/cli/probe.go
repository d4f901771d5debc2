package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// A LocalServer finds the server beside which a command runs in the container image.
type LocalServer struct {
	Flags   func(self string, getenv func(string) string) (flags []string, inContainer bool)
	Address func(flags []string, getenv func(string) string) (string, error)
	// Key returns the key that the server has generated if address is the server's, else "".
	Key func(self, address string, getenv func(string) string) string
}

// keyFor returns the credential for the servers at the addresses: the given one, or else that of the local server.
func (p *Program) keyFor(addresses []string) *ClientKey {
	if p.APIKey.Key != "" || p.TLS.Probe || p.LocalServer.Key == nil || len(addresses) != 1 {
		return &p.APIKey
	}
	return &ClientKey{Key: p.LocalServer.Key(p.Self, strings.TrimPrefix(addresses[0], "https://"), p.Getenv)}
}

// prepareProbe returns the address that `health --probe` checks, given its --address, and selects TLS unless the
// server there answers in plaintext.
func (p *Program) prepareProbe(ctx context.Context, address string) (string, error) {
	flags, inContainer := p.LocalServer.Flags(p.Self, p.Getenv)
	if address == "" && !inContainer { // beside a server, the variable may name other members for client commands
		address = p.Getenv(AddressVariable)
	}
	if address == "" {
		local, err := p.LocalServer.Address(flags, p.Getenv)
		if err != nil {
			return "", err
		}
		p.TLS.Config = detectTLS(ctx, local)
		return local, nil
	}
	list, err := client.ParseAddresses(address)
	if err != nil {
		return "", UsageError{err}
	}
	target := strings.TrimPrefix(list[0], "https://")
	host, _, err := net.SplitHostPort(target)
	isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	if len(list) > 1 || err != nil || !isLoopback {
		return "", Usagef("--probe does not verify the server's certificate, so --address must be one loopback address")
	}
	p.TLS.Config = detectTLS(ctx, target)
	return address, nil
}

// detectTLS returns nil if the server answers in plaintext. It leaves any other failure to the health call.
func detectTLS(ctx context.Context, address string) *tls.Config {
	ctx, cancel := context.WithTimeout(ctx, client.DefaultConnectTimeout)
	defer cancel()
	unverified := UnverifiedTLS()
	conn, err := (&tls.Dialer{Config: unverified}).DialContext(ctx, "tcp", address)
	if err == nil {
		_ = conn.Close() // only the handshake was needed
	} else if errors.As(err, new(tls.RecordHeaderError)) {
		return nil
	}
	return unverified
}

//go:build !wasip1

package gossip

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
)

// TestAMachineKnowsItsOwnName checks that a node treats 127.0.1.1 as itself. A hosts file may map its name there, and
// bootstrap would otherwise wait for an address without a listener.
func TestAMachineKnowsItsOwnName(t *testing.T) {
	for _, c := range []struct {
		self, at string
		want     bool
	}{
		{"10.0.0.1:50053", "10.0.0.1:50053", true},
		{"10.0.0.1:50053", "127.0.1.1:50053", true},
		{"10.0.0.1:50053", "127.0.0.1:50054", false},
		{"10.0.0.1:50053", "10.0.0.2:50053", false},
		{"127.0.0.1:50053", "127.0.0.2:50053", false}, // two nodes on one machine
	} {
		g := &Gossip{self: netip.MustParseAddrPort(c.self)}
		if got := g.isThere(netip.MustParseAddrPort(c.at)); got != c.want {
			t.Errorf("%s takes %s for itself: %t", c.self, c.at, got)
		}
	}
}

func TestAWrongPortGivesOneErrorWithItsRemedy(t *testing.T) {
	const attempt = "failed to join [::1]:50052: "
	want := unwrapped(errors.New(attempt + "EOF")).Error()
	if !strings.HasPrefix(want, attempt) || !strings.Contains(want, "--gossip-addr") {
		t.Errorf("got %q, want the address and the remedy", want)
	}
	for cause, accepted := range map[string]bool{
		"read tcp [::1]:40001->[::1]:50052: read: connection reset by peer": true,
		"read tcp [::1]:40002->[::1]:50052: i/o timeout":                    true,
		"encryption is configured but remote state is not encrypted":        true,
		"dial tcp [::1]:50052: i/o timeout":                                 false,
		"dial tcp [::1]:50052: connect: connection refused":                 false,
	} {
		if got := unwrapped(errors.New(attempt + cause)).Error(); (got == want) != accepted {
			t.Errorf("%s: got %q", cause, got)
		}
	}
}

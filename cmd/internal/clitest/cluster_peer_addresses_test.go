package clitest

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
)

func TestClusterFormsOverIPv6AndHostNames(t *testing.T) {
	for _, host := range []string{"::1", "localhost"} {
		t.Run(host, func(t *testing.T) {
			t.Parallel()
			address := net.JoinHostPort(host, "0")
			l, err := net.Listen("tcp", address)
			if err != nil {
				t.Skipf("cannot listen on %s: %v", host, err)
			}
			l.Close()
			secret := filepath.Join(t.TempDir(), "secret")
			writeFile(t, secret, goodSecret+"\n")
			flags := func(name string, more ...string) []string {
				return nodeFlags(t, name, secret, append(more, "--peer-addr", address, "--gossip-addr", address, "--grpc-host", host)...)
			}
			n1 := startHere(t, nil, "server", flags("n1", "--bootstrap-expect", "1")...)
			_, port, _ := net.SplitHostPort(n1.gossip)
			n2 := startHere(t, nil, "server", flags("n2", "--join", net.JoinHostPort(host, port))...)

			n2.must(t, "session", "create", "--metadata", "user=ada")
			if out := n1.must(t, "session", "list"); !strings.Contains(out, "user=ada") {
				t.Errorf("the leader lacks a write that the follower forwarded: %s", out)
			}
			m, _ := findMember(statusOf(t, n1), "n2")
			if got, _, _ := net.SplitHostPort(m.Address); got != host {
				t.Errorf("n2 is a member at %q, want the host %s", m.Address, host)
			}
		})
	}
}

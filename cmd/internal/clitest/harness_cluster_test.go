package clitest

import (
	"encoding/json"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/operate"
)

var goodSecret = strings.Repeat("s", secret.MinBytes)

// nodeFlags are those of a node with peers on ports that are free.
func nodeFlags(t *testing.T, name, secret string, more ...string) []string {
	t.Helper()
	return on(filepath.Join(t.TempDir(), "data"), append([]string{
		"--node-id", name, "--peer-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0", "--cluster-secret-file", secret,
		"--raft-timing", "wan", // on a busy machine leaders are silent for a while
	}, more...)...)
}

// statusOf is what a node tells of its cluster.
func statusOf(t *testing.T, s *devServer) operate.ClusterStatus {
	t.Helper()
	var told operate.ClusterStatus
	if err := json.Unmarshal([]byte(s.must(t, "cluster", "status", "-o", "json")), &told); err != nil {
		t.Fatal(err)
	}
	return told
}

// findMember is a member by the name that it was started with.
func findMember(c operate.ClusterStatus, name string) (operate.ClusterMember, bool) {
	i := slices.IndexFunc(c.Members, func(m operate.ClusterMember) bool { return strings.HasPrefix(m.ID, name+"-") })
	if i < 0 {
		return operate.ClusterMember{}, false
	}
	return c.Members[i], true
}

// freePorts returns n distinct loopback ports that were free a moment ago.
func freePorts(t *testing.T, n int) (ports []string) {
	t.Helper()
	for range n {
		l, err := net.Listen("tcp4", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		ports = append(ports, strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	}
	return ports
}

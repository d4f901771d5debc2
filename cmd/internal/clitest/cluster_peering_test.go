package clitest

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
)

// TestAServerGrowsIntoACluster: what dev has stored becomes the first node of a cluster; another joins; each of them takes every
// call; the secret is replaced while they run.
func TestAServerGrowsIntoACluster(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	old, next := goodSecret+"-old", goodSecret+"-new"
	writeFile(t, secret, old+"\n")

	flags := nodeFlags(t, "n1", secret)
	before := startDev(t, flags[:6]...)
	before.must(t, "session", "create", "--metadata", "user=ada")
	before.stop(t)
	n1 := startHere(t, nil, "server", flags...)
	if n1.peer == "" || n1.gossip == "" {
		t.Fatalf("the ready line names no ports for peers: %s", n1.out)
	}
	n2 := startHere(t, nil, "server", nodeFlags(t, "n2", secret, "--join", n1.gossip)...)
	both := []*devServer{n1, n2}
	if out := n2.must(t, "session", "list"); !strings.Contains(out, "user=ada") {
		t.Errorf("what was stored before is not on the new node: %s", out)
	}
	told := statusOf(t, n2)
	if m, ok := findMember(told, "n2"); !ok || m.Role != "non-voter" || m.State != "follower" || m.Address != n2.peer || len(told.Members) != 2 {
		t.Errorf("the new node says %+v", told)
	}
	if code, body := get(t, n2.metrics, "/ready"); code != 503 || !strings.Contains(body, "not a voter yet") {
		t.Errorf("before the new node votes /ready is %d %s", code, body)
	}

	m2, _ := findMember(told, "n2")
	n2.must(t, "cluster", "promote", m2.ID)
	if m, _ := findMember(statusOf(t, n1), "n2"); m.Role != "voter" {
		t.Errorf("promoted: %+v", m)
	}
	eventually(t, "the new node is ready", func() bool {
		code, _ := get(t, n2.metrics, "/ready")
		return code == 200
	}, n1, n2)
	n2.must(t, "session", "create", "--metadata", "user=bob")
	if out := n1.must(t, "session", "list"); !strings.Contains(out, "user=bob") {
		t.Errorf("what was written through the follower is not on the leader: %s", out)
	}
	n2.must(t, "cluster", "digest", "--timeout", "1m")
	if out := n2.must(t, "cluster", "members"); !strings.Contains(out, n1.api) || !strings.Contains(out, n2.api) {
		t.Errorf("members do not tell where clients reach them: %s", out)
	}

	rotate(t, secret, old, next, both)
	n3 := startHere(t, nil, "server", nodeFlags(t, "n3", secret, "--join", n2.gossip, "--read-replica")...)
	m3, ok := findMember(statusOf(t, n3), "n3")
	if !ok {
		t.Fatalf("a node with the new secret is no member: %+v", statusOf(t, n3))
	}

	// Orders go to whoever can carry them out, and say why nobody can.
	eventually(t, "the others hear of the new leader", func() bool {
		if statusOf(t, n3).Leader == m2.ID {
			return true
		}
		execute(t, "", "cluster", "transfer-leader", m2.ID, "--address", n3.api) // also when an election undid it
		return false
	}, n1, n2, n3)
	n1.must(t, "cluster", "snapshot", m3.ID)
	n3.must(t, "cluster", "remove", m2.ID)
	eventually(t, "the leader that was removed is none", func() bool {
		now := statusOf(t, n3)
		_, there := findMember(now, "n2")
		return !there && now.Leader == told.Leader
	}, n1, n2, n3)
	eventually(t, "it says so", func() bool {
		return strings.Contains(execute(t, "", "cluster", "health", "--address", n2.api).out, "was removed from its cluster")
	}, n1, n2, n3)
	if r := execute(t, "", "cluster", "promote", m3.ID, "--address", n1.api); r.code != exitFailed || !strings.Contains(r.err, "MEMBER_STATE") {
		t.Errorf("a read replica is promoted: %+v", r)
	}
	r := execute(t, "", "cluster", "remove", told.Leader, "--address", n3.api)
	if r.code != exitFailed || !strings.Contains(r.err, "QUORUM_AT_RISK") || !strings.Contains(r.err, "cluster health") {
		t.Errorf("the only voter is removed: %+v", r)
	}

	n1.stop(t)
	if r := dev(t, nil, flags[:6]...); r.code != exitFailed || !strings.Contains(r.err, "one of 2 members of a cluster") || !strings.Contains(r.err, "--peer-addr") {
		t.Errorf("a member starts without a way to the others: %+v", r)
	}
}

// rotate replaces the secret in the three steps of the documentation, and waits until the nodes have taken each.
func rotate(t *testing.T, path, old, next string, nodes []*devServer) {
	t.Helper()
	for step, text := range []string{old + "\n" + next, next + "\n" + old, next} {
		writeFile(t, path, text+"\n")
		for _, n := range nodes {
			eventually(t, "the secrets were read again", func() bool {
				return strings.Count(n.err.String(), "secrets of the cluster were read again") == step+1
			}, n)
		}
	}
	writeFile(t, path, "short\n")
	eventually(t, "a secret that cannot be used is told", func() bool {
		return strings.Contains(nodes[0].err.String(), "cannot reload the cluster secrets")
	}, nodes[0])
	if strings.Contains(nodes[0].err.String(), goodSecret) {
		t.Error("a secret is in the log")
	}
	writeFile(t, path, next+"\n")
}

func TestPortsOfPeersThatAreTaken(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, goodSecret+"\n")
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for _, what := range []string{"peer", "gossip"} {
		r := serverRun(t, nil, nodeFlags(t, "n1", secret, "--bootstrap-expect", "1", "--"+what+"-addr", taken.Addr().String())...)
		if r.code != exitFailed || !strings.Contains(r.err, "choose another port with --"+what+"-addr") {
			t.Errorf("%s: %+v", what, r)
		}
	}
	r := serverRun(t, nil, nodeFlags(t, "n1", secret, "--bootstrap-expect", "1", "--peer-addr", "192.0.2.1:0")...)
	if r.code != exitFailed || !strings.Contains(r.err, "--peer-listen") {
		t.Errorf("%+v", r)
	}
}

// TestANodeThatWaitsForOthersSaysSo: to whoever asks how it is, and to callers.
func TestANodeThatWaitsForOthersSaysSo(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, goodSecret+"\n")
	// The node prints no ready line, so its ports are chosen here. The last is that of a node that never starts.
	ports := freePorts(t, 3)
	api, gossip, absent := "127.0.0.1:"+ports[0], "127.0.0.1:"+ports[1], "127.0.0.1:"+ports[2]
	args := append([]string{"server"}, nodeFlags(t, "n1", secret, "--grpc-port", ports[0], "--gossip-addr", gossip,
		"--join", gossip+","+absent, "--bootstrap-expect", "2")...)
	ctx, stop := context.WithCancel(t.Context())
	code := make(chan int)
	go func() {
		code <- root.Run(ctx, surroundings(nil, newWatchedBuffer(), newWatchedBuffer()), args)
	}()
	eventually(t, "the node says for whom it waits", func() bool {
		r := execute(t, "", "cluster", "health", "--address", api)
		return r.code == exitFailed && strings.Contains(r.out, "waiting for 2 nodes to bootstrap a cluster, 1 found")
	})
	for _, line := range []string{"session list", "session create", "cluster transfer-leader"} {
		eventually(t, line+" reports that there is no leader", func() bool {
			r := execute(t, "", append(strings.Fields(line), "--timeout", "3s", "--address", api)...)
			return r.code == exitFailed && strings.Contains(r.err, "no leader")
		})
	}
	stop()
	if code := <-code; code != exitOK {
		t.Errorf("exit code %d", code)
	}
}

package clitest

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestOneBackupRestoredOnThreeNodes(t *testing.T) {
	t.Parallel()
	secret, backup := filepath.Join(t.TempDir(), "secret"), filepath.Join(t.TempDir(), "full.mgb")
	writeFile(t, secret, goodSecret+"\n")
	source := startDev(t, on(t.TempDir())...)
	source.must(t, "session", "create", "--metadata", "user=ada")
	source.must(t, "backup", "create", "-o", backup)
	source.stop(t)

	var gossip []string
	for _, port := range freePorts(t, 3) {
		gossip = append(gossip, "127.0.0.1:"+port)
	}
	start := func(i int, restored bool) *devServer {
		dir := filepath.Join(t.TempDir(), "data")
		if restored {
			if r := execute(t, "", "backup", "restore", backup, "--data-dir", dir); r.code != exitOK {
				t.Fatalf("%+v", r)
			}
		}
		return startHere(t, nil, "server", nodeFlags(t, "n", secret,
			"--data-dir", dir, "--gossip-addr", gossip[i], "--join", strings.Join(gossip, ","), "--bootstrap-expect", "3",
			"--raft-timing", "lan")...) // a sole voter cannot lose an election
	}
	wantRefusal := func(n *devServer) {
		t.Helper()
		r := execute(t, "", "session", "create", "--address", n.api)
		if r.code != exitFailed || !strings.Contains(r.err, "CLUSTER_MISMATCH") || !strings.Contains(r.err, "Restore on one node only") {
			t.Errorf("a write: %+v", r)
		}
		if r := execute(t, "", "cluster", "health", "--address", n.api); r.code != exitFailed || !strings.Contains(r.out, "was restored") {
			t.Errorf("cluster health: %+v", r)
		}
		if out := n.must(t, "session", "list"); !strings.Contains(out, "user=ada") {
			t.Errorf("a read: %s", out)
		}
	}

	n1 := start(0, true)
	n1.must(t, "session", "create") // the others are down, as in a correct restore
	n2 := start(1, true)
	wantRefusal(n2) // from its first write on
	n3 := start(2, true)
	wantRefusal(n3)
	eventually(t, "the first node is not ready", func() bool {
		code, _ := get(t, n1.metrics, "/ready")
		return code == 503
	}, n1)
	wantRefusal(n1)
	all := n1.api + "," + n2.api + "," + n3.api
	for _, line := range []string{"cluster health", "cluster digest", "cluster status", "session list", "bench write"} {
		r := execute(t, "", append(strings.Fields(line), "--address", all)...)
		if r.code != exitFailed || !strings.Contains(r.err, "different clusters") || !strings.Contains(r.err, n3.api) {
			t.Errorf("%s: %+v", line, r)
		}
	}

	// Follow the advice. One of the addresses stays down.
	n2.stop(t)
	n3.stop(t)
	wantRefusal(n1)
	n2 = start(1, false)
	eventually(t, "the cluster accepts writes", func() bool {
		return execute(t, "", "session", "create", "--address", n1.api+","+n2.api+","+gossip[2]).code == exitOK
	}, n1, n2)
	if out := n2.must(t, "session", "list"); !strings.Contains(out, "user=ada") {
		t.Errorf("the new member lacks the restored data: %s", out)
	}
}

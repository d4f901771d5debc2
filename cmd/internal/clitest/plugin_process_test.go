//go:build unix

package clitest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/administer"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// pluginsOfACluster writes a plugin, installs and enables it on one node, and wants it to run on all: before and after a restart, and on a node
// whose disk has lost its bytes.
func pluginsOfACluster(t *testing.T, binary string) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	c, err := server.NewCluster(server.Config{Binary: binary, Dir: t.TempDir(), Size: 3})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Kill(); err != nil {
			t.Error(err)
		}
	})
	if err := c.Start(t.Context()); err != nil {
		t.Fatalf("%v\n%s", err, c.LastLogs(50))
	}
	folder := filepath.Join(t.TempDir(), "guard")
	if err := administer.WriteStarter(folder, "guard"); err != nil {
		t.Fatal(err)
	}
	first, last := c.Nodes[0], c.Nodes[2]
	mustAt(t, first.Address(), "plugin", "install", folder)
	eventually(t, "guard is enabled", func() bool { // a busy machine may take longer to compile it than a start may take
		return execute(t, "", "plugin", "enable", "guard", "--timeout", "5m", "--address", last.Address()).code == exitOK
	})
	mustAt(t, last.Address(), "plugin", "enable", "metadata_enricher", "--timeout", "5m")
	runsEverywhere(t, c, "guard", "metadata_enricher")
	var session struct{ ID string }
	if err := json.Unmarshal([]byte(mustAt(t, first.Address(), "session", "create", "-o", "json")), &session); err != nil {
		t.Fatal(err)
	}
	guarded := func(when string) {
		t.Helper()
		for _, n := range c.Nodes {
			r := execute(t, "", "node", "add-prompt", "--session", session.ID, "--content", "confidential", "--address", n.Address())
			if r.code != exitFailed || !strings.Contains(r.err, "PLUGIN_REFUSED") {
				t.Errorf("%s %s lets pass what its plugin refuses: %+v", when, n.Name(), r)
			}
			if out := mustAt(t, n.Address(), "node", "add-prompt", "--session", session.ID, "--content", "hello", "-o", "json"); !strings.Contains(out, `"length": "5"`) {
				t.Errorf("%s %s: the plugin has noted nothing: %s", when, n.Name(), out)
			}
		}
	}
	guarded("at first")

	if err := last.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	modules, err := filepath.Glob(filepath.Join(last.DataDir(), "plugins", "*.wasm"))
	if err != nil || len(modules) != 1 {
		t.Fatalf("modules %v, %v", modules, err)
	}
	if err := os.WriteFile(modules[0], []byte("something else"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := last.Start(t.Context()); err != nil {
		t.Fatalf("%v\n%s", err, last.Logs())
	}
	runsEverywhere(t, c, "guard", "metadata_enricher")
	guarded("after a restart")
	for _, n := range c.Nodes {
		mustAt(t, n.Address(), "cluster", "digest", "--timeout", "1m")
	}
}

// runsEverywhere waits until all members say that they run plugins.
func runsEverywhere(t *testing.T, c *server.Cluster, names ...string) {
	t.Helper()
	eventually(t, "all members run "+strings.Join(names, " and "), func() bool {
		r := execute(t, "", "plugin", "list", "--address", strings.Join(c.Addresses(), ","))
		for _, name := range names {
			found := false
			for _, line := range strings.Split(r.out, "\n") {
				found = found || strings.HasPrefix(line, name+" ") && strings.Contains(line, " enabled ") && strings.Contains(line, "3 of 3")
			}
			if !found {
				return false
			}
		}
		return true
	})
}

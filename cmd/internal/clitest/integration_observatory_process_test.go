//go:build unix

package clitest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
)

// observatoryMissesNothing kills the leader of a cluster while it is written to, again and again, and has a webhook that fails, forgets to answer and does things
// twice: all events arrive, as they happened, none before an earlier one.
func observatoryMissesNothing(t *testing.T, binary string) {
	const kills, each = 3, 30
	w := newWatcher(t, inbound.Faults{Fail: 0.1, Lost: 0.2, Twice: 0.1, Seed: 7})
	c, err := cluster.NewCluster(cluster.Config{
		Binary: binary, Dir: t.TempDir(), Size: 3, Args: []string{"--observatory-url", w.URL, "--observatory-format", "webhook"},
	})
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
	everywhere := strings.Join(c.Addresses(), ",")
	leaders := map[string]bool{}
	for kill := range kills {
		leader := leaderOf(t, c)
		leaders[leader.Name()] = true
		for i := range each {
			mustAt(t, everywhere, "session", "create", "--metadata", fmt.Sprintf("number=%d-%d", kill, i))
			if i == each/2 {
				if err := leader.Kill(); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := leader.Start(t.Context()); err != nil {
			t.Fatalf("%v\n%s", err, leader.Logs())
		}
	}
	w.hears(t, everywhere)
	events, all := w.first()
	t.Logf("%d events, %d repetitions, leaders that were killed: %v", len(events), all-len(events), leaders)
	if len(events) < kills*each {
		t.Errorf("%d events of %d sessions", len(events), kills*each)
	}
}

// leaderOf waits until a running node leads. Followers still name a killed leader for a while.
func leaderOf(t *testing.T, c *cluster.Cluster) (leader *cluster.Node) {
	t.Helper()
	eventually(t, "somebody leads", func() bool {
		r := execute(t, "", "cluster", "status", "-o", "json", "--address", strings.Join(c.Addresses(), ","))
		for _, n := range c.Nodes {
			if n.Running() && strings.Contains(r.out, fmt.Sprintf(`"leader": "%s-`, n.Name())) {
				leader = n
			}
		}
		return leader != nil
	})
	return leader
}

// observatoryPage runs the commands of docs/operate/integrations.md about webhooks as they stand there, each terminal in turn, but for ports.
func observatoryPage(t *testing.T, binary string) {
	for _, program := range []string{"bash", "python3", "openssl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	page := integrationsSection(t, "Export events")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1)
	if len(blocks) != 4 {
		t.Fatalf("%d blocks of commands: the first is for a collector, the others for three terminals", len(blocks))
	}
	programs, folder := t.TempDir(), t.TempDir()
	if err := os.Symlink(binary, filepath.Join(programs, "memory-graph")); err != nil {
		t.Fatal(err)
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := strconv.Itoa(free.Addr().(*net.TCPAddr).Port)
	if err := free.Close(); err != nil {
		t.Fatal(err)
	}
	terminal := func(block int, env ...string) (out, errs *watchedBuffer) {
		script := strings.ReplaceAll(string(blocks[block][1]), "4319", port)
		// The last command takes the place of the shell, so that it is the one that is ended.
		script = regexp.MustCompile(`(?m)^(OBSERVATORY_API_KEY=\S+ \S+ )?(python3|memory-graph)`).ReplaceAllString(script, "${1}exec $2")
		cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
		out, errs = newWatchedBuffer(), newWatchedBuffer()
		cmd.Dir, cmd.Stdout, cmd.Stderr = folder, out, errs
		cmd.Env = append(append(os.Environ(), "PATH="+programs+":"+os.Getenv("PATH")), env...)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		return out, errs
	}
	receiver, _ := terminal(1)
	eventually(t, "the receiver listens", func() bool {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && conn.Close() == nil
	})
	server, log := terminal(2, "GRPC_PORT=0", "METRICS_PORT=0")
	select {
	case <-server.ready:
	case <-time.After(time.Minute):
		t.Fatalf("not ready: %s%s", server, log)
	}
	_, problem := terminal(3, cli.AddressVariable+"="+readyFields(readyLine(server.String()))["grpc"])
	eventually(t, "the receiver prints the event", func() bool { return strings.HasSuffix(receiver.String(), "}\n") || problem.String() != "" })
	promised := regexp.MustCompile("(?s)```json\n(.*?)```").FindSubmatch(page)
	if promised == nil {
		t.Fatal("the page does not show what arrives")
	}
	// Ids, times and numbers are others each time.
	varies := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]+|20\d\d-[0-9T:.-]+Z|"revision": "\d+"|"chain": "\S+="`)
	got, want := varies.ReplaceAllString(receiver.String(), "…"), varies.ReplaceAllString(string(promised[1]), "…")
	if got != want {
		t.Errorf("the page promises\n%s\nand there comes\n%s\nserver: %s\nclient: %s", want, got, log, problem)
	}
}

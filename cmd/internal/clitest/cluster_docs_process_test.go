//go:build unix

package clitest

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// readmeCluster runs the README's failover. Our own client makes the write; package jepsen tests the line with grpcurl.
func readmeCluster(t *testing.T, binary string) {
	const setup = `export MEMORY_GRAPH_ADDRESS=127.0.0.1:50051
grpcurl() { bin/memory-graph session create --metadata user_id=ada > /dev/null; }
`
	c := startLocal(t, binary)
	out := c.runScript(t, binary, setup+pageCommands(t, "../../../README.md", "Run a cluster"))
	if strings.Count(out, "user_id=ada") < 2 {
		t.Errorf("the follower does not show the session before and after the kill:\n%s", out)
	}
	c.await(t, " is back")
}

// growingClusterPage starts three nodes, adds one and removes it with the commands of the guide, on free ports.
func growingClusterPage(t *testing.T, binary string) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip(err)
	}
	// The page's loops sleep between polls. This ends them if a server has exited.
	script := `sleep() { for pid in $(cat *.pid); do kill -0 $pid; done; command sleep "$1"; }
trap 'tail -n 5 *.log; kill -9 $(jobs -p) || true; wait' EXIT
`
	for _, heading := range []string{"Start three nodes", "Add a node", "Remove a node"} {
		script += pageCommands(t, "../../../docs/operate/cluster.md", heading)
	}
	replacements := []string{"memory-graph ", "'" + binary + "' "}
	for i, port := range freePorts(t, 12) {
		replacements = append(replacements, fmt.Sprintf("70%d%d", i/3+1, i%3+1), port)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, bash, "-euo", "pipefail", "-c", strings.NewReplacer(replacements...).Replace(script))
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), "RAFT_TIMING=wan") // avoids elections on a busy machine
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{"3 of 3 healthy", "4 of 4 healthy", "now        removed"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the commands do not print %q but\n%s", want, out)
		}
	}
}

package jepsen_test

import (
	"bufio"
	"context"
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// A laptop is a network namespace in which `cluster local` runs on its default ports.
type laptop struct {
	t           *testing.T
	network     *cluster.Namespaces
	binary, dir string
}

func TestALocalClusterRunsOnOneLoopbackAddress(t *testing.T) {
	t.Parallel()
	network, err := cluster.NewNamespaces(1)
	if errors.Is(err, cluster.ErrNoNamespaces) {
		t.Skipf("needs a network namespace whose only loopback address is 127.0.0.1: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := network.Close(); err != nil {
			t.Error(err)
		}
	})
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	l := laptop{t: t, network: network, binary: binary, dir: t.TempDir()}

	const oneHost = "127.0.0.1:50051,127.0.0.1:50061,127.0.0.1:50071"
	for earlier, start := range []struct{ loopback, want string }{
		{"127.0.0.1/32", oneHost}, // as on macOS
		{"127.0.0.1/8", "127.0.0.1:50051,127.0.0.2:50051,127.0.0.3:50051"},
		{"127.0.0.1/32", oneHost}, // macOS forgets added addresses when it restarts
	} {
		l.run("ip", "address", "flush", "dev", "lo")
		l.run("ip", "address", "add", start.loopback, "dev", "lo")
		l.withCluster(func(addresses string) {
			if addresses != start.want {
				t.Fatalf("with %s: the nodes are at %s, want %s", start.loopback, addresses, start.want)
			}
			l.run(binary, "session", "create", "--metadata", "user_id=ada", "--address", addresses, "--timeout", "2m")
			for address := range strings.SplitSeq(addresses, ",") {
				list := l.run(binary, "session", "list", "--address", address, "--timeout", "2m")
				if strings.Count(list, "user_id=ada") != earlier+1 {
					t.Errorf("%s lacks a session of start %d or before:\n%s", address, earlier+1, list)
				}
			}
		})
	}
}

func (l laptop) run(name string, args ...string) string {
	l.t.Helper()
	out, err := l.network.Run(0, name, args...)
	if err != nil {
		l.t.Fatal(err)
	}
	return string(out)
}

// withCluster starts the cluster, calls use with the addresses of its ready line, and stops it.
func (l laptop) withCluster(use func(addresses string)) {
	l.t.Helper()
	ctx, stop := context.WithCancel(l.t.Context())
	defer stop()
	cmd := exec.CommandContext(ctx, l.binary, "cluster", "local", "--dir", l.dir)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Stderr = l.t.Output()
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		l.t.Fatal(err)
	}
	if err := l.network.Start(cmd, 0); err != nil {
		l.t.Fatal(err)
	}
	defer func() {
		stop()
		if err := cmd.Wait(); !errors.Is(err, context.Canceled) {
			l.t.Errorf("cluster local: %v", err)
		}
	}()
	line, err := bufio.NewReader(stdout).ReadString('\n') // the command gives up by itself if no cluster forms
	rest, ready := strings.CutPrefix(line, "ready grpc=")
	if !ready {
		l.t.Fatalf("got %q, %v, want the ready line", line, err)
	}
	addresses, _, _ := strings.Cut(rest, " ")
	use(addresses)
}

//go:build unix

package clitest

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// idleConnectionsLeaveFilesForTheStore opens more connections than the server may have descriptors, and then makes the
// store flush.
func idleConnectionsLeaveFilesForTheStore(t *testing.T, binary string) {
	const limit = 256
	limited := filepath.Join(t.TempDir(), "limited")
	script := fmt.Sprintf("#!/bin/sh\nulimit -n %d && exec %q \"$@\"\n", limit, binary)
	syscall.ForkLock.RLock() // a child that inherited the open script would make its execution fail with ETXTBSY
	err := os.WriteFile(limited, []byte(script), 0o700)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	c := startCommand(t, limited, on(t.TempDir())...)
	conn := connect(t, c.api)
	write := func() {
		t.Helper()
		if _, err := graphgrpc.NewMemoryGraphServiceClient(conn).CreateSession(t.Context(), &pb.CreateSessionRequest{}); err != nil {
			t.Fatalf("%v\n%s", err, c.out)
		}
	}
	write()

	var idle []net.Conn
	for range limit + 50 {
		next, err := net.Dial("tcp", c.api)
		if err != nil {
			t.Fatal(err)
		}
		defer next.Close()
		idle = append(idle, next)
	}
	write()
	if _, err := graphgrpc.NewClusterServiceClient(conn).Snapshot(t.Context(), &pb.ClusterSnapshotRequest{}); err != nil {
		t.Fatalf("%v\n%s", err, c.out)
	}
	write()
	if !strings.Contains(c.out.String(), "lowered --max-connections") {
		t.Errorf("the log does not mention the lower limit:\n%s", c.out)
	}

	for _, conn := range idle {
		conn.Close()
	}
	eventually(t, "the server accepts clients again", func() bool {
		return execute(t, "", "session", "create", "--address", c.api).code == exitOK
	})
}

//go:build unix

package clitest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/emptypb"

	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// startProcess starts a node, which is killed when the test ends.
func startProcess(t *testing.T, o server.Options) *server.Node {
	t.Helper()
	n := server.New(o)
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Kill(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// stopProcess stops a node cleanly: by SIGTERM, with exit code 0.
func stopProcess(t *testing.T, n *server.Node) {
	t.Helper()
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// everything is what a graph holds, in the order in which it is told.
type everything struct {
	Nodes  []*pb.Node
	Edges  []*pb.Edge
	Counts []int64
	Events string
}

func readEverything(t *testing.T, address string) everything {
	t.Helper()
	conn := connect(t, address)
	m, err := graphgrpc.NewMemoryGraphServiceClient(conn).GetMetrics(t.Context(), &emptypb.Empty{})
	if err != nil {
		t.Fatal(err)
	}
	e := everything{Counts: []int64{m.TotalNodes, m.TotalEdges, m.TotalSessions, m.ActiveSessions}}
	stream, err := graphgrpc.NewGraphTransferServiceClient(conn).Export(t.Context(), &pb.ExportRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		e.Nodes, e.Edges = append(e.Nodes, chunk.Nodes...), append(e.Edges, chunk.Edges...)
	}
	e.Events = mustAt(t, address, "events", "-o", "json")
	return e
}

func (e everything) wantSame(t *testing.T, when string, got everything) {
	t.Helper()
	if cmp.Equal(e, got, cmp.Comparer(proto.Equal)) { // the diff takes seconds
		return
	}
	if diff := cmp.Diff(e, got, protocmp.Transform()); diff != "" {
		t.Errorf("%s (-before +after):\n%s", when, diff)
	}
}

// runProcess runs a command line to its end.
func runProcess(t *testing.T, binary string, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return result{cmd.ProcessState.ExitCode(), out.String(), errs.String()}
}

// command is a server process that the test sends signals to.
type command struct {
	*exec.Cmd
	out          *watchedBuffer
	api, metrics string
}

func startCommand(t *testing.T, binary string, args ...string) *command {
	t.Helper()
	c := &command{Cmd: exec.Command(binary, append([]string{"dev"}, args...)...), out: newWatchedBuffer()}
	c.Stdout, c.Stderr = c.out, c.out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if c.ProcessState == nil {
			_ = c.Process.Kill() // it may have gone meanwhile
			_ = c.Wait()
		}
	})
	select {
	case <-c.out.ready:
	case <-time.After(5 * time.Minute):
		t.Fatalf("not ready:\n%s", c.out)
	}
	fields := readyFields(readyLine(c.out.String()))
	c.api, c.metrics = fields["grpc"], fields["metrics"]
	return c
}

func (c *command) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if err := c.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

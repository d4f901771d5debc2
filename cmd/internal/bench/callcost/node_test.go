//go:build !race

package callcost_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/http"
	"runtime"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/traffic"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
)

// A node is a server with its Raft log and store on disk, and a connection to it in memory.
type node struct {
	t     *testing.T
	store *store.Store
	conn  *grpc.ClientConn
	web   *http.Client
	stop  func()
}

func startNode(t *testing.T, dir string) *node {
	member, err := cluster.Open(cluster.Config{Folder: dir, Random: rand.Reader, DiskReserve: reserve.None})
	must(t, err)
	must(t, member.WaitReady(t.Context()))
	server, err := rpc.New(rpc.DefaultConfig(), nodeapi.NewLog(member), member.Machine())
	must(t, err)
	listener := bufconn.Listen(1 << 20)
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	conn, err := grpc.NewClient("passthrough:///memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	must(t, err)
	conn.Connect()
	web := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) },
	}}
	stop := func() { must(t, errors.Join(conn.Close(), server.Close(), <-served, member.Close())) }
	return &node{t: t, store: member.Machine().Store(), conn: conn, web: web, stop: stop}
}

type counters struct {
	store store.Operations
	heap  runtime.MemStats
}

func (n *node) counters() counters {
	operations, err := n.store.Operations()
	must(n.t, err)
	c := counters{store: operations}
	runtime.ReadMemStats(&c.heap)
	return c
}

// wantRecorded checks that the node has stored and indexed a number of turns, so that no cost falls because work is left out.
func (n *node) wantRecorded(turns int) {
	before := n.counters().store.Rows
	usage, err := graphgrpc.NewUsageServiceClient(n.conn).Usage(n.t.Context(), &pb.UsageRequest{})
	must(n.t, err)
	if got, want := usage.Total.GetCalls(), int64(turns*traffic.CallsPerTurn); got != want {
		n.t.Fatalf("usage counts %d calls, want %d", got, want)
	}
	if late := n.counters().store.Rows - before; late > 0 {
		n.t.Fatalf("%d rows were written after the measurement", late)
	}
}

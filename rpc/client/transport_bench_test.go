package client_test

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

type discardingServer struct {
	graphgrpc.UnimplementedCallServiceServer
}

func (discardingServer) RecordCalls(context.Context, *pb.RecordCallsRequest) (*pb.RecordCallsResponse, error) {
	return &pb.RecordCallsResponse{}, nil
}

// BenchmarkTransport reports the median time that recording adds to a call. Its ns/op includes the background work.
func BenchmarkTransport(b *testing.B) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	server := grpc.NewServer()
	graphgrpc.RegisterCallServiceServer(server, discardingServer{})
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	c, err := client.Dial(listener.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	b.Run("10kB", func(b *testing.B) { measureTransport(b, c, 10_000, chatReply) })
	b.Run("200kB", func(b *testing.B) { measureTransport(b, c, 200_000, chatReply) })
	b.Run("stream", func(b *testing.B) { measureTransport(b, c, 10_000, strings.Repeat(chatChunk, 105)+sse("[DONE]")) })
}

func measureTransport(b *testing.B, c *client.Client, promptBytes int, response string) {
	request := strings.Replace(chatRequest, "Hi", strings.Repeat("a", promptBytes), 1)
	timed := func(through http.RoundTripper) time.Duration {
		start := time.Now()
		roundTrip(b, through, modelRequest(b.Context(), chatPath, request))
		return time.Since(start)
	}
	var added []time.Duration
	for b.Loop() {
		plain := timed(replying(response))
		added = append(added, timed(c.Transport(replying(response)))-plain)
		if err := c.Flush(b.Context()); err != nil || c.Dropped() > 0 {
			b.Fatalf("dropped %d calls: %v", c.Dropped(), err)
		}
	}
	slices.Sort(added)
	b.ReportMetric(added[len(added)/2].Seconds()*1000, "added-ms")
}

package apitest

import (
	"bytes"
	"context"
	"encoding/hex"
	"net"
	"slices"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// tracesOf collects spans as a collector does.
type tracesOf struct {
	collector.UnimplementedTraceServiceServer
	mu    sync.Mutex
	spans []*trace.Span
	bytes []byte
}

func (c *tracesOf) Export(_ context.Context, req *collector.ExportTraceServiceRequest) (*collector.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all, err := proto.Marshal(req)
	c.bytes = append(c.bytes, all...)
	for _, r := range req.ResourceSpans {
		for _, s := range r.ScopeSpans {
			c.spans = append(c.spans, s.Spans...)
		}
	}
	return &collector.ExportTraceServiceResponse{}, err
}

// collect starts a collector, and what sends it a share of the calls that do not ask for it.
func collect(t *testing.T, share float64) (*tracesOf, *tracing.Exporter) {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	got, server := &tracesOf{}, grpc.NewServer()
	collector.RegisterTraceServiceServer(server, got)
	go func() { _ = server.Serve(lis) }()
	fixture.CleanUp(t, server.Stop)
	exporter, err := tracing.Open(t.Context(), tracing.Config{Endpoint: "http://" + lis.Addr().String(), Share: share, Version: "1.2.3", Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	return got, exporter
}

func TestACallIsAPartOfItsCallersTrace(t *testing.T) {
	t.Parallel()
	got, exporter := collect(t, 0)
	watch := on("watch", func(context.Context, *sdk.Call) error { return nil })
	watch.meta.Hooks = []sdk.Hook{sdk.BeforeCreateNode}
	r := start(t, with(plugged(t, watch)), func(c *rpc.Config) { c.Tracing = exporter })
	const (
		traceID = "0af7651916cd43dd8448eb211c80319c"
		unknown = "6f1a6c6e-0000-4000-8000-00000000dead"
	)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", "00-"+traceID+"-b7ad6b7169203331-01")
	session, err := r.CreateSession(ctx, &pb.CreateSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: session.Id, Content: "planted-secret"}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.GetSession(ctx, &pb.GetSessionRequest{SessionId: unknown}); err == nil {
		t.Error("a session that is not there was found")
	}
	// Nobody asked for this one, and a share of 0 is traced.
	if _, err := r.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: session.Id}); err != nil {
		t.Fatal(err)
	}
	r.server.Close()
	if err := exporter.Close(t.Context()); err != nil {
		t.Error(err)
	}

	got.mu.Lock()
	defer got.mu.Unlock()
	var names []string
	for _, s := range got.spans {
		names = append(names, s.Name)
		if id := hex.EncodeToString(s.TraceId); id != traceID {
			t.Errorf("%s belongs to trace %s", s.Name, id)
		}
	}
	slices.Sort(names)
	const service = "llm.memory.graph.v1.MemoryGraphService/"
	want := []string{"before_create_node", service + "AddPrompt", service + "CreateSession", service + "GetSession", "propose", "propose", "read index"}
	if !slices.Equal(names, want) {
		t.Errorf("spans %q\nwant  %q", names, want)
	}
	for _, said := range []string{"planted-secret", unknown} {
		if bytes.Contains(got.bytes, []byte(said)) {
			t.Errorf("%s of a request is in a trace", said)
		}
	}
}

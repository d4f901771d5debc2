package apitest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	piiredactor "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/pii_redactor"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// lines is a log output that is safe for concurrent use.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// The test writes both values into every text field. The redactor masks the first; the second proves that the search
// works.
const (
	planted = "ann.lee@example.com"
	kept    = "kept-ann.lee-example"
	both    = planted + " " + kept
	// parted is half of an address that a template assembles. It is not masked on its own.
	parted = "zoe.quint"
)

// Masked text is in neither the replicated log, the store, events, backups, traces nor the server's log.
func TestWhatAPluginMaskedIsNowhere(t *testing.T) {
	t.Parallel()
	crash := on("crash", func(_ context.Context, c *sdk.Call) error {
		if c.Value("content") == "[mail]" {
			panic(planted) // as if it knew
		}
		return nil
	})
	host := plugged(t, crash)
	if err := host.Install(plugin.BuiltIn(piiredactor.New)); err != nil {
		t.Fatal(err)
	}
	host.Follow([]plugin.Setting{{Name: "pii_redactor", Enabled: true}, {Name: "crash", Enabled: true, Priority: 1}})
	told := &lines{}
	logger := hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: told})
	folder := filepath.Join(t.TempDir(), "data")
	node, err := cluster.Open(cluster.Config{
		Folder: folder, Random: rand.Reader, DiskReserve: -1, Logger: logger, Store: store.Options{CacheBytes: 8 << 20, MemTableBytes: 1 << 20},
	})
	if err != nil {
		t.Fatal(err)
	}
	cfg := rpc.DefaultConfig()
	traces, exporter := collect(t, 1)
	cfg.Logger, cfg.Plugins, cfg.Tracing = logger, host, exporter
	server, err := rpc.New(cfg, nodeapi.NewLog(node), node.Machine())
	if err != nil {
		t.Fatal(err)
	}
	lis, served := bufconn.Listen(1<<20), make(chan error, 1)
	go func() { served <- server.Serve(lis) }()
	conn, err := grpc.NewClient("passthrough:///memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	events, saved := writeEverywhere(t, conn), savedBy(t, conn)
	if err := errors.Join(conn.Close(), server.Close(), <-served, node.Close(), exporter.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	masked := func(b []byte) bool { return bytes.Contains(b, []byte(planted)) || bytes.Contains(b, []byte(parted)) }
	traces.mu.Lock()
	defer traces.mu.Unlock()
	found := map[string]bool{"the program's log": masked(told.text.Bytes()), "events": masked(events), "a backup": masked(saved), "traces": masked(traces.bytes)}
	control := false
	if !bytes.Contains(saved, []byte(kept)) || !bytes.Contains(traces.bytes, []byte("GraphTransferService/Import")) {
		t.Error("the backup or the traces are not whole")
	}
	err = filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		found[path] = masked(content)
		control = control || bytes.Contains(content, []byte(kept))
		return err
	})
	if err != nil || !control {
		t.Errorf("what was not masked is not found either (%v): this test looks in the wrong place", err)
	}
	for where, there := range found {
		if there {
			t.Errorf("what was masked is in %s", where)
		}
	}
}

// writeEverywhere writes into every field that takes text, and returns the events of it.
func writeEverywhere(t *testing.T, conn grpc.ClientConnInterface) (events []byte) {
	t.Helper()
	c := graphgrpc.NewMemoryGraphServiceClient(conn)
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	texts := map[string]string{"a": both, planted: "b"}
	s := must[*pb.Session](t)(c.CreateSession(metadata.AppendToOutgoingContext(ctx, keyIdempotency, "k"), &pb.CreateSessionRequest{Metadata: texts}))
	p := must[*pb.PromptNode](t)(c.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: s.Id, Content: both, Metadata: &pb.PromptMetadata{
		Model: both, ToolsAvailable: []string{both}, Custom: texts,
	}}))
	if _, err := c.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: s.Id, Content: planted}); err == nil {
		t.Error("the plugin did not fail")
	}
	answer := must[*pb.ResponseNode](t)(c.AddResponse(ctx, &pb.AddResponseRequest{
		PromptId: p.Id, Content: both, TokenUsage: &pb.TokenUsage{}, Metadata: &pb.ResponseMetadata{Model: both, FinishReason: both, Custom: texts},
	}))
	tool := must[*pb.ToolInvocationNode](t)(c.AddToolInvocation(ctx, &pb.AddToolInvocationRequest{ToolInvocation: &pb.ToolInvocationNode{
		ResponseId: answer.Id, ToolName: both, Parameters: both, Result: proto.String(both), Error: proto.String(both), Metadata: texts,
	}}))
	tpl := must[*pb.TemplateNode](t)(c.CreateTemplate(ctx, &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Name: both, TemplateText: both + " {{v}}", Metadata: texts, Variables: []*pb.VariableSpec{{Name: "v", Description: both, DefaultValue: proto.String(both)}, {Name: "unused"}},
	}}))
	must[*pb.PromptNode](t)(c.InstantiateTemplate(ctx, &pb.InstantiateTemplateRequest{
		TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"v": both, "unused": both},
	}))
	address := must[*pb.TemplateNode](t)(c.CreateTemplate(ctx, &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Name: "address", TemplateText: "to {{user}}@{{domain}}", Variables: []*pb.VariableSpec{{Name: "user"}, {Name: "domain"}},
	}}))
	must[*pb.PromptNode](t)(c.InstantiateTemplate(ctx, &pb.InstantiateTemplateRequest{
		TemplateId: address.Id, SessionId: s.Id, VariableValues: map[string]string{"user": parted, "domain": "example.com"},
	}))
	agent := &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: both, Role: both, Capabilities: []string{both}, Metadata: texts}}}
	made := must[*pb.BatchCreateNodesResponse](t)(c.BatchCreateNodes(ctx, &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{agent}})).Nodes[0]
	agent.Id = made.Id
	must[*pb.Node](t)(c.UpdateNode(ctx, &pb.UpdateNodeRequest{Node: agent}))
	must[*pb.Edge](t)(c.CreateEdge(ctx, &pb.CreateEdgeRequest{Edge: &pb.Edge{
		FromNodeId: answer.Id, ToNodeId: made.Id, Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, Properties: map[string]string{"context_summary": both},
	}}))
	brought := must[grpc.ClientStreamingClient[pb.ImportRequest, pb.ImportResponse]](t)(graphgrpc.NewGraphTransferServiceClient(conn).Import(ctx))
	if err := brought.Send(&pb.ImportRequest{
		Nodes: []*pb.Node{{Id: "brought", NodeData: agent.NodeData}},
		Edges: []*pb.Edge{{Id: "brought too", FromNodeId: answer.Id, ToNodeId: "brought", Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, Properties: texts}},
	}); err != nil {
		t.Fatal(err)
	}
	must[*pb.ImportResponse](t)(brought.CloseAndRecv())
	last := must[*pb.Edge](t)(c.CreateEdge(ctx, &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: tool.Id, ToNodeId: p.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}}))
	stream := must[grpc.ServerStreamingClient[pb.Event]](t)(c.StreamEvents(ctx, &pb.StreamEventsRequest{FromBeginning: true}))
	for {
		e := must[*pb.Event](t)(stream.Recv())
		b := must[[]byte](t)(proto.Marshal(e))
		if events = append(events, b...); strings.Contains(e.String(), last.Id) {
			return events
		}
	}
}

// savedBy returns the decompressed contents of a full backup.
func savedBy(t *testing.T, conn grpc.ClientConnInterface) (saved []byte) {
	t.Helper()
	_, packed := fullBackup(t, graphgrpc.NewBackupServiceClient(conn))
	m := loaded(t, packed)
	defer m.Close()
	snap := m.Store().Snapshot()
	defer snap.Close()
	if err := snap.Records(func(r *logpb.StateRecord) (err error) {
		saved, err = proto.MarshalOptions{}.MarshalAppend(saved, r)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return saved
}

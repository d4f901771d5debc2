package apitest

import (
	"context"
	"math"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func graphClient(conn *grpc.ClientConn) graphgrpc.MemoryGraphServiceClient {
	return graphgrpc.NewMemoryGraphServiceClient(conn)
}

// sum is what a histogram has observed.
func (r *rig) sum(name string) float64 {
	r.t.Helper()
	families, err := r.server.Metrics().Registry().Gather()
	if err != nil {
		r.t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.Metric[0].Histogram.GetSampleSum()
		}
	}
	return math.NaN()
}

// changes runs a load and checks by how much metrics change.
func (r *rig) changes(load func(), want map[string]float64) {
	r.t.Helper()
	before := map[string]float64{}
	for name := range want {
		before[name] = r.metric(name)
	}
	load()
	for name, by := range want {
		if got := r.metric(name) - before[name]; got != by {
			r.t.Errorf("%s changed by %v, want %v", name, got, by)
		}
	}
}

func TestCountersChangeExactly(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	r.changes(func() { r.session() }, map[string]float64{
		"memory_graph_nodes_created_total": 1, "memory_graph_edges_created_total": 0, "memory_graph_active_sessions": 1,
		"memory_graph_total_nodes": 1, "memory_graph_write_latency_seconds": 1, "memory_graph_prompts_submitted_total": 0,
	})
	var p *pb.PromptNode
	r.changes(func() { p = r.prompt(s.Id, "x") }, map[string]float64{
		"memory_graph_nodes_created_total": 1, "memory_graph_edges_created_total": 1, "memory_graph_prompts_submitted_total": 1,
		"memory_graph_total_edges": 1,
	})
	r.changes(func() { r.prompt(s.Id, "y") }, map[string]float64{"memory_graph_edges_created_total": 2, "memory_graph_total_edges": 2})
	var a *pb.ResponseNode
	r.changes(func() { a = r.response(p.Id, "z") }, map[string]float64{
		"memory_graph_nodes_created_total": 1, "memory_graph_edges_created_total": 2, "memory_graph_responses_generated_total": 1,
	})
	agent := r.agent("coder")
	r.changes(func() {
		must[*pb.Edge](t)(r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{
			FromNodeId: a.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO,
		}}))
		must[*pb.Edge](t)(r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{
			FromNodeId: a.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY,
		}}))
	}, map[string]float64{"memory_graph_agent_handoffs_total": 1, "memory_graph_edges_created_total": 2, "memory_graph_nodes_created_total": 0})
	tpl := r.template()
	r.changes(func() {
		must[*pb.PromptNode](t)(r.InstantiateTemplate(r.ctx(), &pb.InstantiateTemplateRequest{
			TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"name": "A"},
		}))
	}, map[string]float64{
		"memory_graph_template_instantiations_total": 1, "memory_graph_prompts_submitted_total": 1,
		"memory_graph_nodes_created_total": 1, "memory_graph_edges_created_total": 3,
	})
}

func TestToolMetrics(t *testing.T) {
	t.Parallel()
	r := start(t)
	a := r.response(r.prompt(r.session().Id, "x").Id, "y")
	var tool *pb.ToolInvocationNode
	add := func(status string, ms int64) {
		tool = must[*pb.ToolInvocationNode](t)(r.AddToolInvocation(r.ctx(), &pb.AddToolInvocationRequest{
			ToolInvocation: &pb.ToolInvocationNode{ResponseId: a.Id, ToolName: "t", Status: status, DurationMs: ms},
		}))
	}
	r.changes(func() { add("pending", 0) }, map[string]float64{
		"memory_graph_tools_invoked_total": 1, "memory_graph_tool_duration_seconds": 0, "memory_graph_edges_created_total": 2,
	})
	r.changes(func() {
		tool.Status, tool.DurationMs = "success", 450
		must[*pb.Node](t)(r.UpdateNode(r.ctx(), &pb.UpdateNodeRequest{Node: &pb.Node{
			Id: tool.Id, NodeData: &pb.Node_ToolInvocation{ToolInvocation: tool},
		}}))
	}, map[string]float64{"memory_graph_tools_invoked_total": 0, "memory_graph_tool_duration_seconds": 1, "memory_graph_nodes_created_total": 0})
	add("failed", 1550)
	if got := r.sum("memory_graph_tool_duration_seconds"); got != 2 {
		t.Errorf("tools took %v s", got)
	}
}

func TestReadMetrics(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	r.prompt(s.Id, "x")
	r.changes(func() {
		must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{}))
		r.streamQuery(&pb.QueryRequest{})
		_, err := r.Query(r.ctx(), &pb.QueryRequest{PageToken: "x"})
		if err == nil {
			t.Error("a bad token is good")
		}
	}, map[string]float64{
		"memory_graph_queries_executed_total": 2, "memory_graph_query_duration_seconds": 2, "memory_graph_read_latency_seconds": 2,
		"memory_graph_stream_nodes_total": 0,
	})
	if got := r.metric("memory_graph_stream_nodes_total", "method", "StreamQuery"); got != 2 {
		t.Errorf("%v nodes were streamed", got)
	}
	r.export()
	if got := r.metric("memory_graph_stream_nodes_total", "method", "Export"); got != 2 {
		t.Errorf("%v nodes were exported", got)
	}
	r.changes(func() {
		must[*pb.BatchGetNodesResponse](t)(r.BatchGetNodes(r.ctx(), &pb.BatchGetNodesRequest{NodeIds: []string{s.Id, "x", "y"}}))
		must[*pb.GetEdgesResponse](t)(r.GetEdges(r.ctx(), &pb.GetEdgesRequest{NodeId: s.Id}))
		must[*pb.Node](t)(r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: s.Id}))
		must[*pb.Session](t)(r.GetSession(r.ctx(), &pb.GetSessionRequest{SessionId: s.Id}))
		must[*pb.ListSessionsResponse](t)(r.ListSessions(r.ctx(), &pb.ListSessionsRequest{}))
	}, map[string]float64{"memory_graph_read_latency_seconds": 5, "memory_graph_batch_size": 1})
	if got := r.sum("memory_graph_batch_size"); got != 3 {
		t.Errorf("batches have %v entries", got)
	}
}

// Neither a replayed retry nor a refused write is counted.
func TestWhatIsRepeatedCountsOnce(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	req := &pb.AddPromptRequest{SessionId: s.Id, Content: "x"}
	r.changes(func() {
		for range 3 {
			must[*pb.PromptNode](t)(r.AddPrompt(r.ctx(keyIdempotency, "k"), proto.CloneOf(req)))
		}
		_, _ = r.AddResponse(r.ctx(), &pb.AddResponseRequest{PromptId: "nobody", TokenUsage: &pb.TokenUsage{}})
	}, map[string]float64{
		"memory_graph_nodes_created_total": 1, "memory_graph_prompts_submitted_total": 1, "memory_graph_edges_created_total": 1,
		"memory_graph_write_latency_seconds": 1, "memory_graph_responses_generated_total": 0,
	})
	r.changes(func() {
		must[*pb.ImportResponse](t)(r.importChunks(agentChunk("a", "b")))
		must[*pb.ImportResponse](t)(r.importChunks(agentChunk("a", "b", "c")))
	}, map[string]float64{"memory_graph_nodes_created_total": 3})
}

func TestBufferAndCache(t *testing.T) {
	t.Parallel()
	r := start(t)
	entered, leave := make(chan struct{}), make(chan struct{})
	r.log.Set(func() {
		r.log.Fault = func() error {
			r.log.Unlocked(func() { // a scrape reads the log's clock
				close(entered)
				<-leave
			})
			return nil
		}
	})
	done := make(chan error, 1)
	ctx := r.ctx()
	go func() { done <- calling(r.CreateSession, &pb.CreateSessionRequest{})(ctx) }()
	<-entered
	if got := r.metric("memory_graph_buffer_size"); got != 1 {
		t.Errorf("%v changes wait, want 1", got)
	}
	close(leave)
	if err := <-done; err != nil {
		t.Error(err)
	}
	if got := r.metric("memory_graph_buffer_size"); got != 0 {
		t.Errorf("%v changes wait, want none", got)
	}
	for _, name := range []string{"cache_hits_total", "cache_requests_total", "cache_size_bytes"} {
		if got := r.metric("memory_graph_" + name); got != 0 {
			t.Errorf("%s of a store in memory is %v", name, got)
		}
	}
}

func TestTokensOfACallCountOnce(t *testing.T) {
	t.Parallel()
	r := start(t)
	want := func(prompt, completion float64) {
		t.Helper()
		p, c := r.metric("memory_graph_tokens_total", "kind", "prompt"), r.metric("memory_graph_tokens_total", "kind", "completion")
		if p != prompt || c != completion {
			t.Errorf("got %v prompt and %v completion tokens, want %v and %v", p, c, prompt, completion)
		}
	}
	want(0, 0)
	call := obj{"session_key": "k", "call_id": "c1", "input": say("hi"), "output": say("a:hello"), "usage": obj{"prompt_tokens": 10}}
	r.record(call)
	want(10, 0)
	call["usage"] = obj{"prompt_tokens": 10, "completion_tokens": 3} // a later part of the same call
	r.record(call)
	r.record(call)
	want(10, 3)
}

func TestKnownSeriesExistBeforeTheirFirstUse(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("a", func(context.Context, *sdk.Call) error { return nil }))))
	w := httptest.NewRecorder()
	r.server.Metrics().Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, series := range []string{
		`plugin_errors_total{error_type="timeout",plugin="a"}`, `plugin_executions_total{hook="before_create_node",plugin="a"}`,
		`registry_calls_total{operation="report_usage",status="error"}`, `observatory_requests_total{status="200"}`,
		`job_failures_total{name="archival"}`, `grpc_server_failures_total{status="Unavailable"}`, `tokens_total{kind="cached"}`,
	} {
		if !strings.Contains(w.Body.String(), "\nmemory_graph_"+series+" 0\n") {
			t.Errorf("the first scrape lacks %s", series)
		}
	}
}

func TestCallMetrics(t *testing.T) {
	t.Parallel()
	r := start(t)
	for _, method := range r.server.Methods {
		if got := r.metric("memory_graph_grpc_requests_total", "method", method, "status", "OK"); got != 0 {
			t.Errorf("%s starts with %v", method, got)
		}
	}
	for name := range start(t, requireKeys).servedMethods() {
		if strings.HasPrefix(name, ownServices) && !slices.Contains(r.server.Methods, r.server.ShortName(name)) {
			t.Errorf("%s has no metrics before its first call", name)
		}
	}
	_, _ = r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: "x"})
	must[*pb.HealthResponse](t)(r.Health(r.ctx(), &emptypb.Empty{}))
	if got := r.metric("memory_graph_grpc_requests_total", "method", "GetNode", "status", "NotFound"); got != 1 {
		t.Errorf("not found: %v", got)
	}
	if got := r.metric("memory_graph_grpc_requests_total", "method", "Health", "status", "OK"); got != 1 {
		t.Errorf("health: %v", got)
	}
	if got := r.metric("memory_graph_grpc_request_duration_seconds", "method", "GetNode"); got != 1 {
		t.Errorf("durations: %v", got)
	}
	if got := r.metric("memory_graph_errors_total"); got != 1 {
		t.Errorf("errors: %v", got)
	}
	if got := r.metric("memory_graph_grpc_active_connections"); got != 1 {
		t.Errorf("connections: %v", got)
	}
	r.events(&pb.StreamEventsRequest{})
	if got := r.metric("memory_graph_grpc_active_streams"); got != 1 {
		t.Errorf("streams: %v", got)
	}
}

package apitest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

// obj is a JSON object.
type obj = map[string]any

// Short names for the builders of calltest.
var (
	say          = calltest.Say
	callsTools   = calltest.CallsTools
	toolResult   = calltest.ToolResult
	callRequest  = calltest.Request
	spanTime     = calltest.SpanTime
	otlpValue    = calltest.Value
	testSpan     = calltest.Span
	chatSpan     = calltest.ChatSpan
	chatSpanWith = calltest.ChatSpanWith
	keySpan      = calltest.KeySpan
	spans        = calltest.Spans
	eachSpan     = calltest.EachSpan
	failing      = calltest.Failing
	traceID      = calltest.TraceID
)

func (r *rig) context(id string) *pb.GetContextResponse {
	r.t.Helper()
	return must[*pb.GetContextResponse](r.t)(r.calls().GetContext(r.ctx(), &pb.GetContextRequest{ResponseId: id}, grpc.MaxCallRecvMsgSize(graph.MaxContextBytes)))
}

func (r *rig) linked(from string, t pb.EdgeType) (to []string) {
	r.t.Helper()
	for _, e := range must[*pb.GetEdgesResponse](r.t)(r.GetEdges(r.ctx(), &pb.GetEdgesRequest{NodeId: from, Type: &t})).Edges {
		to = append(to, e.ToNodeId)
	}
	return to
}

func TestRecordedCallBecomesNodesAndAContext(t *testing.T) {
	t.Parallel()
	r := start(t)
	memory := r.prompt(r.session().Id, "likes rain")
	began := r.server.cfg.Clock().Add(-time.Minute)
	tools := []any{obj{"type": "function", "function": obj{"name": "find"}}}
	reply := r.record(obj{
		"session_key": "ticket-4711", "call_id": "chatcmpl-9", "model": "gpt-4o", "input": say("s:Be brief.", "Is it raining?"), "output": say("a:No."),
		"usage":      obj{"input_tokens": 4, "cache_read_input_tokens": 10, "output_tokens": 2},
		"start_time": began, "end_time": began.Add(time.Second), "session_metadata": obj{"user": "ann"}, "agent": "desk", "tools": tools,
		"parameters": obj{"max_tokens": 50}, "memory_ids": []string{memory.Id, "gone"},
		"template": obj{"text": "Is it {{what}}?", "version": "v1", "variables": obj{"what": "raining"}},
	})
	r.wantContext("chatcmpl-9", "s:Be brief.", "Is it raining?")
	if c := r.context(reply.ResponseId); !c.Complete || c.Model != "gpt-4o" || c.NodeIds[1] != reply.PromptId || !cmp.Equal(c.Tools.AsSlice(), tools) || c.Output.AsMap()["content"] != "No." {
		t.Errorf("context %v", c)
	}
	response, prompt := r.nodeByID(reply.ResponseId), r.nodeByID(reply.PromptId)
	if d := response.GetResponse(); !proto.Equal(d.TokenUsage, &pb.TokenUsage{PromptTokens: 14, CompletionTokens: 2, TotalTokens: 16, CachedTokens: 10}) ||
		d.Metadata.LatencyMs != 1000 || d.Metadata.FinishReason != "stop" || !slices.Equal(response.Recording.Unstated, []string{"finish_reason"}) {
		t.Errorf("response %v", response)
	}
	if m := prompt.GetPrompt().Metadata; m.Temperature != 0.7 || m.GetMaxTokens() != 50 || m.ToolsAvailable[0] != "find" || !slices.Equal(prompt.Recording.Unstated, []string{"temperature"}) {
		t.Errorf("prompt %v", prompt)
	}
	if m := r.nodeByID(reply.SessionId).GetSession().Metadata; m["session_key"] != "ticket-4711" || m["user"] != "ann" {
		t.Errorf("session metadata %v", m)
	}
	template := r.nodeByID(r.linked(reply.PromptId, pb.EdgeType_EDGE_TYPE_INSTANTIATES)[0]).GetTemplate()
	agent := r.nodeByID(r.linked(reply.ResponseId, pb.EdgeType_EDGE_TYPE_HANDLED_BY)[0]).GetAgent()
	if recalled := r.linked(reply.ResponseId, pb.EdgeType_EDGE_TYPE_REFERENCES); template.UsageCount != 1 || agent.Name != "desk" || !slices.Equal(recalled, []string{memory.Id}) {
		t.Errorf("template %v, agent %v, recalled %v", template, agent, recalled)
	}
	r.wantCounts(2, 2, 1, 0)
	if old := r.context(r.response(memory.Id, "ok").Id); old.Complete || old.NodeIds[0] != memory.Id {
		t.Errorf("context of a response from AddResponse: %v", old)
	}
}

func TestContextsSurviveDeletionAndUpdates(t *testing.T) {
	t.Parallel()
	r := start(t)
	first := r.turn("k", "s:rules", "zebra", obj{"role": "assistant", "content": "r1", "reasoning_content": "zebra"})
	second := r.turn("k", "s:rules", "zebra", "a:r1", "q2", "a:r2")
	system := r.context(second.ResponseId).NodeIds[0]
	for _, id := range []string{first.ResponseId, first.PromptId, system} {
		if _, err := r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: id}); err != nil {
			t.Fatal(err)
		}
	}
	edited := r.nodeByID(second.PromptId)
	edited.GetPrompt().Content, edited.Recording = "edited", nil
	must[*pb.Node](t)(r.UpdateNode(r.ctx(), &pb.UpdateNodeRequest{Node: edited}))
	gone := func(role string) obj { return obj{"role": role, "content": "", "deleted": true} }
	want := say(gone("system"), gone("user"), gone("assistant"), obj{"role": "user", "content": "edited", "changed": true})
	r.wantContext(second.ResponseId, want...)
	third := r.record(obj{"session_key": "k", "input": say("s:rules", "zebra", "a:r1", "q2", "a:r2", "q3"), "output": "r3"})
	r.wantContext(third.ResponseId, append(want, "a:r2", "q3")...)
	if found := (&forgetful{archiveRig: &archiveRig{rig: r}}).remains("zebra"); len(found) > 0 {
		t.Errorf("deleted text is in %v", found)
	}
	r.wantCounts(1, 2, 2, 0)
}

func TestClosedAndArchivedSessionsAreContinued(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	begun := a.record(obj{"session_key": "k", "call_id": "1", "input": "q", "session_metadata": obj{"user": "ann"}})
	must[*pb.Session](t)(a.CloseSession(a.ctx(), &pb.CloseSessionRequest{SessionId: begun.SessionId}))
	done := a.record(obj{"session_key": "k", "call_id": "1", "output": "r", "usage": obj{"prompt_tokens": 3}})
	if done.ResponseId != begun.ResponseId || a.nodeByID(done.ResponseId).GetResponse().Content != "r" {
		t.Errorf("the completion %v is not that of %v", done, begun)
	}
	second := a.turn("k", "q", "a:r", "q2", "a:r2")
	if m := a.nodeByID(second.SessionId).GetSession().Metadata; m["previous_session_id"] != begun.SessionId || m["user"] != "ann" ||
		!slices.Equal(a.linked(second.SessionId, pb.EdgeType_EDGE_TYPE_REFERENCES), []string{begun.SessionId}) {
		t.Errorf("the second session has %v", m)
	}
	if byID := a.record(obj{"session_id": begun.SessionId, "input": "x"}); byID.SessionId != second.SessionId {
		t.Errorf("a call to the closed session went to %s", byID.SessionId)
	}
	a.archiveNow(second.SessionId)
	third := a.turn("k", "q3", "a:r3")
	if m := a.nodeByID(third.SessionId).GetSession().Metadata; m["previous_session_id"] != second.SessionId || a.turn("k", "q4", "a:r4").SessionId != third.SessionId {
		t.Errorf("the third session has %v", m)
	}
	a.checkState()
}

func TestAHeldSessionTakesCallsWithoutChangingRecords(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	first := a.turn("k", "q", callsTools("c1"))
	before := a.nodeByID(first.ToolInvocationIds[0])
	a.hold(first.SessionId, "case 12")
	a.turn("k", "q", callsTools("c1"), toolResult("c1", "found"), "a:done")
	if after := a.nodeByID(before.Id); !proto.Equal(before, after) {
		t.Errorf("%v became %v", before, after)
	}
	a.wantCounts(1, 1, 2, 1)
}

//test:norace
func TestLongPartsAreKeptWhole(t *testing.T) {
	t.Parallel()
	r := start(t)
	long := strings.Repeat("é", recorded.MaxPartBytes/2)
	reply := r.turn("k", long, callsTools("c1"), toolResult("c1", long[:3<<20]), "a:ok")
	content := r.nodeByID(reply.PromptId).GetPrompt().Content
	if prefix, mark, _ := strings.Cut(content, "\n"); !strings.HasPrefix(long, prefix) || !strings.HasPrefix(mark, "[truncated") || len(content) > graph.MaxContentBytes {
		t.Errorf("the prompt has %d bytes and the mark %q", len(content), mark)
	}
	var pages []int
	for req := (&pb.GetContextRequest{ResponseId: reply.ResponseId, PageSize: 10}); len(pages) == 0 || req.PageToken != ""; {
		page := must[*pb.GetContextResponse](t)(r.calls().GetContext(r.ctx(), req, grpc.MaxCallRecvMsgSize(graph.MaxContextBytes)))
		pages, req.PageToken = append(pages, len(page.Messages)), page.NextPageToken
	}
	if !slices.Equal(pages, []int{1, 2}) {
		t.Errorf("pages have %v messages", pages)
	}
	short := r.nodeByID(reply.PromptId)
	short.GetPrompt().Content = "short"
	must[*pb.Node](t)(r.UpdateNode(r.ctx(), &pb.UpdateNodeRequest{Node: short}))
	if _, err := r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: r.nodesOf(pb.NodeType_NODE_TYPE_TOOL_INVOCATION)[0].Id}); err != nil {
		t.Fatal(err)
	}
	if left := r.nodesOf(pb.NodeType_NODE_TYPE_CHUNK); len(left) > 0 {
		t.Errorf("%d chunks outlive their texts", len(left))
	}
	_, err := r.tryRecord(obj{"input": long + "x"})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "input[0].content")
}

func TestOriginalCallsSeeNoNewTypes(t *testing.T) {
	t.Parallel()
	r := start(t)
	reply := r.turn("k", "s:rules", "q", obj{"role": "assistant", "content": "r", "reasoning_content": "hm"})
	for _, req := range []*pb.QueryRequest{{}, {SessionId: &reply.SessionId}, {After: graph.Timestamp(1)}} {
		if got := must[*pb.QueryResponse](t)(r.Query(r.ctx(), req)); len(got.Nodes) != 3 || got.TotalCount != 3 {
			t.Errorf("%v: %d nodes of %d, want 3", req, len(got.Nodes), got.TotalCount)
		}
	}
	if m := must[*pb.MetricsResponse](t)(r.GetMetrics(r.ctx(), nil)); m.TotalNodes != 3 || m.TotalEdges != 3 {
		t.Errorf("metrics %v", m)
	}
	if asked := r.nodesOf(pb.NodeType_NODE_TYPE_MESSAGE); len(asked) != 1 || asked[0].Recording.Text != "rules" {
		t.Errorf("messages by type: %v", asked)
	}
	_, err := r.CreateNode(r.ctx(), &pb.CreateNodeRequest{Node: r.nodesOf(pb.NodeType_NODE_TYPE_CHUNK)[0]})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "node.node_data")
	chunk := r.nodesOf(pb.NodeType_NODE_TYPE_CHUNK)[0].Id
	_, err = r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: reply.PromptId, ToNodeId: chunk, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "edge.to_node_id")
	if _, err := r.DeleteSession(r.ctx(), &pb.DeleteSessionRequest{SessionId: reply.SessionId}); err != nil {
		t.Fatal(err)
	}
	stream, _ := r.events(&pb.StreamEventsRequest{FromBeginning: true})
	if events := take(t, stream, 12); events[11].Type != pb.EventType_EVENT_TYPE_SESSION_CLOSED { // 6 creations, 6 deletions
		t.Errorf("events %v", types(events))
	}
}

//test:norace
func TestBadCallsAreRefusedWithTheirField(t *testing.T) {
	t.Parallel()
	r := start(t)
	var deep any = "x"
	for range 70 {
		deep = []any{deep}
	}
	for field, call := range map[string]obj{
		"input":                             {},
		"input[1].role":                     {"input": say("q", obj{"role": "robot"})},
		"output[0].role":                    {"output": say("q")},
		"output":                            {"output": slices.Repeat(say("a:x"), 129)},
		"usage.prompt_tokens":               {"input": "q", "usage": obj{"prompt_tokens": -1}},
		"usage":                             {"input": "q", "usage": obj{"tokens": 1}},
		"session_key":                       {"input": "q", "session_key": strings.Repeat("k", 4097)},
		"session_id":                        {"input": "q", "session_id": "x"},
		"start_time":                        {"input": "q", "start_time": "2100-01-01T00:00:00Z"},
		"parameters":                        {"input": "q", "parameters": obj{"a": deep}},
		"template":                          {"input": "q", "template": obj{"name": "t"}},
		"input[0].tool_calls.name":          {"input": say(obj{"role": "assistant", "function_call": obj{"name": strings.Repeat("n", 257)}})},
		"session_metadata.retention_policy": {"input": "q", "session_metadata": obj{"retention_policy": "none"}},
	} {
		_, err := r.tryRecord(call)
		fixture.RefusedWith(t, err, codes.InvalidArgument, "", field)
	}
	_, err := r.tryRecord(obj{"input": slices.Repeat(say("q"), recorded.MaxMessages+1)})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "input: has 10001 entries, at most 10000", "input")
	_, err = r.calls().GetContext(r.ctx(), &pb.GetContextRequest{ResponseId: "none"})
	fixture.RefusedWith(t, err, codes.NotFound, "Response not found: none", "")
	r.wantCounts(0, 0, 0, 0)
}

package apitest

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

//test:norace
func TestOTLPOrderDoesNotChangeTheGraph(t *testing.T) {
	t.Parallel()
	first := say("s:rules", "q1", callsTools("c1"))
	second := slices.Concat(first, say(toolResult("c1", "found"), "a:r1"))
	third := slices.Concat(second, say("q2", "a:r2"))
	want := summary{
		Counts: map[string]int{"sessions": 1, "prompts": 2, "responses": 3, "tool_invocations": 1}, InputTokens: 30, OutputTokens: 3,
		Prompts: []string{"q1", "q2"}, Responses: []string{"r1", "r2"}, Tools: []toolSummary{{Name: "find"}},
	}
	logs := slices.Concat(messageLogs(1, 2, first...), messageLogs(1, 4, second...), messageLogs(2, 6, third...),
		eachSpan(chatSpan(1, 2, 1), toolSpan(1, 3, 1, "found"), chatSpan(1, 4, 1), chatSpan(2, 6, 5)))
	seeds := uint64(400)
	if testing.Short() {
		seeds = 8
	}
	t.Run("log records without a key", func(t *testing.T) { wantSameInAnyOrder(t, logs, want, seeds) })
	want.Conversation, want.Agents = "k", []string{"desk"}
	roots := eachSpan(keySpan(1, 1, 0, "k"), keySpan(2, 5, 0, "k"))
	t.Run("log records", func(t *testing.T) { wantSameInAnyOrder(t, slices.Concat(logs, roots), want, seeds) })
	t.Run("a key on the root, and nested spans without an id", func(t *testing.T) {
		wantSameInAnyOrder(t, slices.Concat(eachSpan(
			chatSpan(1, 2, 1, first...), toolSpan(1, 3, 1, "found"), chatSpan(1, 4, 1, second...), chatSpan(2, 8, 7), chatSpan(2, 7, 6, third...), testSpan(2, 6, 5, nil),
		), roots), want, 12)
	})
}

func TestAMergeFollowsATargetThatWasMergedMeanwhile(t *testing.T) {
	t.Parallel()
	r := start(t)
	first, second, keyed := r.turn("", "one", "a:1"), r.turn("", "two", "a:2"), r.turn("k", "three", "a:3")
	store := must[*txn.Txn](t)(r.server.Engine.Begin(t.Context(), nil))
	for _, m := range []routing.Merge{
		{From: second.SessionId, Into: keyed.SessionId},
		{From: first.SessionId, Into: second.SessionId, Anchor: second.ResponseId},
	} {
		if err := record.MergeSessions(store, m); err != nil {
			t.Fatal(err)
		}
	}
	r.wantCounts(1, 3, 3, 0)
}

// The merged session has two copies of the tool call, from a trimmed and from a whole history.
func TestAMergeKeepsTheRunOfAToolCallWithSeveralCopies(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(messageLogs(2, 2, callsTools("c1"), toolResult("c1", "found"), "a:r1")...)
	r.ingest(messageLogs(2, 4, "q1", callsTools("c1"), toolResult("c1", "found"), "a:r2")...)
	from := r.nodesOf(stored.SessionType)[0].Id
	into := r.record(obj{
		"session_id": r.session().Id, "input": "q1", "output": callsTools("c1"),
		"tool_executions": []any{obj{"tool_call_id": "c1", "start_time": "2026-03-01T11:00:00Z", "end_time": "2026-03-01T11:00:02Z"}},
	}).SessionId
	if copies := len(r.nodesOf(stored.ToolType)); copies != 3 {
		t.Fatalf("%d invocations before the merge, want 3", copies)
	}
	store := must[*txn.Txn](t)(r.server.Engine.Begin(t.Context(), nil))
	if err := record.MergeSessions(store, routing.Merge{From: from, Into: into}); err != nil {
		t.Fatal(err)
	}
	r.wantCounts(1, 1, 3, 1)
	if tool := r.nodesOf(stored.ToolType)[0].GetToolInvocation(); tool.DurationMs != 2000 || tool.GetResult() != "found" {
		t.Errorf("the invocation lost its run or its result: %v", tool)
	}
}

func TestAMovedSpanLeavesNoEmptySession(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.turn("k", "question", "a:answer")
	r.ingest(spans(testSpan(1, 2, 1, obj{"openinference.span.kind": "CHAIN"})))
	store := must[*txn.Txn](t)(r.server.Engine.Begin(t.Context(), nil))
	move := &request.Span{StoredSpan: r.nodesOf(stored.SpanType)[0].Recording.Span, SessionKey: "k", Move: true}
	merge := must[record.Results](t)(record.Run(store, record.Batch{Spans: []*request.Span{move}})).Spans[0].Merge
	if merge == nil {
		t.Fatal("the move asks for no merge")
	}
	if err := record.MergeSessions(store, *merge); err != nil {
		t.Fatal(err)
	}
	r.wantCounts(1, 1, 1, 0)
}

func TestOTLPMergeKeepsIDsAndMatchesATrimmedHistory(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(spans(chatSpan(1, 2, 1, "q1", "a:r1"), chatSpan(1, 3, 1, "q1", "a:r1", "q2", "a:r2"), keySpan(1, 1, 0, "k")))
	r.ingest(spans(chatSpan(2, 5, 4, "q2", "a:r2", "q3", "a:r3")))
	r.wantCounts(2, 4, 4, 0) // it is readable without its parent
	responses := r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE)
	before := responses[len(responses)-1]
	r.ingest(spans(keySpan(2, 4, 0, "k")))
	r.wantCounts(1, 3, 3, 0)
	r.wantContext(before.Id, "q2", "a:r2", "q3")
	after, prompts := r.nodeByID(before.Id), r.nodesOf(pb.NodeType_NODE_TYPE_PROMPT)
	if after.SessionId != prompts[0].SessionId || after.GetResponse().PromptId != before.GetResponse().PromptId ||
		!slices.Equal(r.linked(prompts[2].Id, pb.EdgeType_EDGE_TYPE_FOLLOWS), []string{prompts[1].Id}) {
		t.Errorf("response %v, prompts %v", after, prompts)
	}
	r.turn("k", "q2", "a:r2", "q3", "a:r3", "q4", "a:r4")
	r.wantCounts(1, 4, 4, 0)
}

//test:norace
func TestOTLPMergedSessionSurvivesExportAndArchival(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.ingest(eachSpan(chatSpan(2, 5, 4, "q1", "a:r1", "q2", callsTools("c1")), keySpan(1, 1, 0, "k"), chatSpan(1, 2, 1, "q1", "a:r1"), keySpan(2, 4, 0, "k"))...)
	f.wantCounts(1, 2, 2, 1)
	want, other := f.describeVisible(), startOtherCluster(t, fsm.FeatureLevel)
	other.take(f.lines())
	id := f.nodesOf(sessionType)[0].Id
	f.archiveNow(id)
	f.sweep()
	f.restoreNow(id)
	for _, r := range []*rig{f.rig, other} {
		if r.wantCounts(1, 2, 2, 1); !slices.Equal(r.describeVisible(), want) {
			t.Errorf("got %q, want %q", r.describeVisible(), want)
		}
	}
}

func TestOTLPConversationsOfOneTraceStayApart(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(eachSpan(chatSpan(1, 3, 2, "qa", "a:ra"), keySpan(1, 2, 1, "a"), chatSpan(1, 5, 4, "qb", "a:rb"), keySpan(1, 4, 1, "b"), testSpan(1, 1, 0, nil))...)
	r.wantCounts(2, 2, 2, 0)
	for _, p := range r.nodesOf(pb.NodeType_NODE_TYPE_PROMPT) {
		if m := r.nodeByID(p.SessionId).GetSession().Metadata; "q"+m["session_key"] != p.GetPrompt().Content || m["user_id"] != "ann" {
			t.Errorf("prompt %q is in a session with %v", p.GetPrompt().Content, m)
		}
	}
}

//test:norace
func TestOTLPPendingPartsExpire(t *testing.T) {
	t.Parallel()
	r := start(t)
	long := strings.Repeat("x", 2<<20)
	r.ingest(spans(testSpan(9, 2, 1, obj{"http.route": "/"}), testSpan(9, 1, 0, obj{"session.id": "no AI span"})), spans(toolSpan(1, 3, 1, long), chatSpan(1, 2, 1, "q", "a:r")))
	r.ingest(messageLogs(2, 2, "half a call", "a:r")[0])
	if err := r.server.Expire(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.wantCounts(1, 1, 1, 0)
	r.log.Set(func() { r.log.Stamp += int64(pending.TTL) })
	if err := r.server.Expire(t.Context()); err != nil || r.pendingNodes() > 0 {
		t.Errorf("%d pending nodes are left; %v", r.pendingNodes(), err)
	}
	r.wantCounts(2, 2, 2, 1) // the application ran the tool by itself, and abandoned half a call
}

func TestOTLPAnInputWithoutAChoiceJoinsItsCallAtExpiry(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(messageLogs(1, 2, "s:rules", "q", "a:never sent")[:2]...)
	r.ingest(spans(chatSpan(1, 2, 1), keySpan(1, 1, 0, "k")), messageLogs(2, 2, "s:no question", "a:r")[0])
	r.log.Set(func() { r.log.Stamp += int64(pending.TTL) })
	var warnings []string
	err := r.server.Pipeline.Expire(t.Context(), r.server.Engine, func(message string) { warnings = append(warnings, message) })
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "dropped") {
		t.Errorf("got the warnings %q, %v", warnings, err)
	}
	r.wantCounts(1, 1, 1, 0)
	r.wantContext(r.nodesOf(stored.ResponseType)[0].Id, "s:rules", "q")
}

func TestOTLPToolRunsCountWithoutContent(t *testing.T) {
	t.Parallel()
	tool := testSpan(1, 3, 1, obj{"gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": "find"})
	wantSameInAnyOrder(t, eachSpan(chatSpan(1, 2, 1), tool, chatSpan(1, 4, 1)), summary{
		Counts: map[string]int{"sessions": 1, "responses": 2, "tool_invocations": 1}, InputTokens: 20, OutputTokens: 2, Tools: []toolSummary{{Name: "find"}},
	}, 2)
}

func TestOTLPPendingPartsAreErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	acme := f.forgetfulTwin("acme")
	for _, r := range []*rig{f.rig, acme.rig} {
		r.ingest(spans(chatSpan(1, 2, 1, "q", "a:r"), toolSpan(1, 3, 1, "zebra"), keySpan(1, 1, 0, "k")), spans(keySpan(2, 1, 0, "k")))
		r.ingest(messageLogs(2, 2, "zebra", "a:r")[0])
	}
	f.ingest(spans(testSpan(3, 1, 0, obj{"session.id": "other", "user.id": "bob"})), spans(keySpan(6, 1, 0, "no call yet")))
	f.eraseNow(&pb.EraseRequest{MetadataKey: "user_id", MetadataValue: "ann"})
	if f.pendingNodes() != 1 || acme.pendingNodes() != 4 {
		t.Errorf("%d pending nodes, and %d of another tenant; want 1 and 4", f.pendingNodes(), acme.pendingNodes())
	}
	if rejected, message, err := f.tryExport(spans(chatSpan(4, 2, 1, "q", "a:r"), keySpan(4, 1, 0, "k"))); rejected != 2 || !strings.Contains(message, "erased") {
		t.Errorf("a late call: %d rejected, %q, %v", rejected, message, err)
	}
	f.ingest(spans(chatSpan(5, 2, 1, "before its parent", "a:r")))
	if _, message, err := f.tryExport(spans(keySpan(5, 1, 0, "k"))); !strings.Contains(message, "erased") {
		t.Errorf("the parent of a late call: %q, %v", message, err)
	}
	id := must[*logpb.Tenant](t)(f.server.Tenants.RowByName("acme")).Id
	f.receiptOf(must[*pb.Erasure](t)(f.tenants().Delete(f.ctx(), &pb.DeleteTenantRequest{Name: "acme"})))
	if found := f.rowsOfTenant(id); len(found) > 0 {
		t.Errorf("left of the tenant: %v", found)
	}
	f.wantCounts(0, 0, 0, 0)
}

func TestOTLPPendingPartsPassPlugins(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("mask", func(_ context.Context, c *sdk.Call) error {
		for _, field := range []string{"content", "result", "metadata.session_key"} {
			if text := c.Value(field); c.Hook.Before() && strings.Contains(text, "zebra") {
				c.Set(field, strings.ReplaceAll(text, "zebra", "horse"))
			}
		}
		return nil
	}))))
	r.ingest(spans(toolSpan(1, 3, 1, "zebra found"), keySpan(1, 1, 0, "zebra key"), chatSpan(1, 2, 1)))
	r.ingest(messageLogs(1, 2, "zebra asks", callsTools("c1"))...)
	store := must[*txn.Snapshot](t)(r.server.Engine.OpenSnapshot(t.Context()))
	defer store.Close()
	for _, p := range must[[]*pending.Entry](t)(pending.Load(store, []string{strings.Repeat("01", 16)})) {
		if bytes.Contains(p.Data, []byte("zebra asks")) {
			t.Errorf("unmasked text waits: %s", p.Data)
		}
	}
	tool := r.nodesOf(pb.NodeType_NODE_TYPE_TOOL_INVOCATION)[0].GetToolInvocation()
	r.wantContext(tool.ResponseId, obj{"role": "user", "content": "horse asks", "changed": true})
	r.record(obj{"session_key": "zebra key", "input": say("zebra asks", callsTools("c1"), toolResult("c1", "ok")), "output": "r"})
	if r.wantCounts(1, 1, 2, 1); tool.GetResult() != "horse found" || r.logged("zebra") > 0 {
		t.Errorf("result %q; the log has the word %d times", tool.GetResult(), r.logged("zebra"))
	}
}

// Each barrier and commit in turn fails once, as when the leader dies between two steps, and the exporter sends the request again.
//
//test:norace
func TestOTLPRetriesLoseAndDoubleNothing(t *testing.T) {
	t.Parallel()
	requests := slices.Concat(eachSpan(keySpan(1, 1, 0, "k"), toolSpan(2, 4, 2, "found"), chatSpan(1, 2, 1, "q1", "a:r1"), chatSpan(2, 3, 2)),
		messageLogs(2, 3, "q1", "a:r1", "q2", callsTools("c1"))[1:], messageLogs(2, 3, "q1", "a:r1")[:1], eachSpan(keySpan(2, 2, 0, "k")))
	clean := start(t)
	clean.ingest(requests...)
	clean.wantCounts(1, 2, 2, 1)
	for failing, done := 1, false; !done; failing++ {
		r, step := start(t), 0
		r.log.Set(func() {
			r.log.Fault = func() error {
				if step++; step == failing {
					return &rpc.LogError{Kind: rpc.Stopping, Err: errors.New("stopping")}
				}
				return nil
			}
		})
		done = true
		for _, req := range requests {
			if _, _, err := r.tryExport(req); err != nil {
				done = false
				r.ingest(req)
			}
		}
		r.log.Set(func() { r.log.Fault = nil })
		if got, want := r.describeVisible(), clean.describeVisible(); !slices.Equal(got, want) {
			t.Errorf("after a failure at step %d:\n%s\nwant:\n%s", failing, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

//test:norace
func TestOTLPPartialSuccess(t *testing.T) {
	t.Parallel()
	r := start(t)
	future := chatSpan(1, 2, 0, "q", "a:r")
	future.EndTimeUnixNano = 1<<64 - 1
	cut := testSpan(2, 2, 0, obj{"gen_ai.operation.name": "chat", "gen_ai.input.messages": `[{"role":"us`})
	rejected, message, err := r.tryExport(spans(future, chatSpan(0, 2, 0, "q", "a:r"), cut, chatSpan(3, 2, 0, "q", "a:r")))
	for _, want := range []string{"span 0202020202020202: end_time", "trace id", "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT"} {
		if rejected != 2 || !strings.Contains(message, want) {
			t.Errorf("%d rejected, %q, %v; want 2 and %q", rejected, message, err, want)
		}
	}
	if rejected, message, _ := r.tryExport(messageLogs(0, 0, "q", "a:r")[0]); rejected != 1 || !strings.Contains(message, "span id") {
		t.Errorf("a log record without a span: %d rejected, %q", rejected, message)
	}
	r.wantCounts(2, 1, 2, 0)
	_, _, err = r.tryExport(spans(slices.Repeat([]*tracepb.Span{{}}, otlp.MaxItems+1)...))
	wantRefusal(t, err, codes.ResourceExhausted, "REQUEST_TOO_LARGE", "50001 spans")
	r.ingest(spans(chatSpan(4, 2, 0, strings.Repeat("x", graph.MaxRequestBytes), "a:r")))
}

func TestOTLPOverHTTP(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	zip := func(text string) []byte {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		if _, err := w.Write([]byte(text)); errors.Join(err, w.Close()) != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	const traceID = "5b8efff798038103d269b633813fc60c"
	body := `{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"` + strings.ToUpper(traceID) + `","spanId":"eee19b7ec3c1b174","parentSpanId":"","kind":3,"new":1,
		"attributes":[{"key":"gen_ai.request.model","value":{"stringValue":"m"}},{"key":"gen_ai.usage.input_tokens","value":{"intValue":7}},
		{"key":"gen_ai.prompt","value":{"stringValue":"cut \ud83c"}}]}]}]}]}`
	basic := "Basic " + base64.StdEncoding.EncodeToString([]byte("pk:"+r.newKey("", "writer").Key))
	post := func(path, body, authorization string, want int) *http.Response {
		t.Helper()
		reply, text := r.postOTLP(path, zip(body), "Content-Type", "application/json", "Content-Encoding", "gzip", "Authorization", authorization)
		if reply.StatusCode != want {
			t.Errorf("%s: %s %.200s, want %d", path, reply.Status, text, want)
		}
		return reply
	}
	post("/api/public/otel/v1/traces", body, basic, http.StatusOK)
	post("/v1/logs", "{}", basic, http.StatusOK)
	post("/v1/traces", body, "Bearer wrong", http.StatusUnauthorized)
	post("/v1/traces", body[:50], basic, http.StatusBadRequest)
	post("/v1/logs", body, basic, http.StatusBadRequest)
	post("/v1/traces", strings.Repeat("[", 300), basic, http.StatusBadRequest)
	responses := r.sending("authorization", basic).nodesOf(pb.NodeType_NODE_TYPE_RESPONSE)
	if len(responses) != 1 || responses[0].Recording.Call.TraceId != traceID || responses[0].GetResponse().TokenUsage.PromptTokens != 7 {
		t.Errorf("responses %v", responses)
	}
	for kind, want := range map[rpc.LogKind]int{rpc.Stopping: http.StatusServiceUnavailable, rpc.Overloaded: http.StatusTooManyRequests} {
		r.log.Set(func() { r.log.Fault = func() error { return &rpc.LogError{Kind: kind, Err: errors.New("not now")} } })
		if reply := post("/v1/traces", body, "Bearer "+staticKey, want); reply.Header.Get("Retry-After") == "" {
			t.Errorf("%s has no Retry-After", reply.Status)
		}
	}
	r.log.Set(func() { r.log.Fault = nil })
}

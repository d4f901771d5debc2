//test:norace-file

package apitest

import (
	"encoding/hex"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	agentSDKCapture = "claude-agent-sdk"
	agentSDKEvents  = "claude-agent-sdk-events"
	// installation replaces the user.id of Claude Code in a capture.
	installation = "installation"
)

// An agentSDKRun is a capture of testdata/otlp-users, which a test may change.
type agentSDKRun struct {
	requests []proto.Message
	// own are the requests of Claude Code, and application the one with the application's spans.
	own         []proto.Message
	application proto.Message
	records     []*logspb.LogRecord
	scopes      []*tracepb.ScopeSpans
}

func readAgentSDK(t *testing.T, name string) agentSDKRun {
	requests := readRequests(t, must[[]string](t)(filepath.Glob("testdata/otlp-users/"+name+"/[0-9]*")))
	last := len(requests) - 1
	run := agentSDKRun{requests: requests, own: requests[:last], application: requests[last]}
	for _, req := range run.own {
		if logs, ok := req.(*logscollector.ExportLogsServiceRequest); ok {
			run.records = append(run.records, logs.ResourceLogs[0].ScopeLogs[0].LogRecords...)
		} else {
			run.scopes = append(run.scopes, req.(*tracecollector.ExportTraceServiceRequest).ResourceSpans[0].ScopeSpans...)
		}
	}
	return run.with("user.id", installation)
}

// with sets an attribute of Claude Code's events and spans, or removes it if the value is empty.
func (run agentSDKRun) with(key, value string) agentSDKRun {
	set := func(all []*commonpb.KeyValue) []*commonpb.KeyValue {
		all = slices.DeleteFunc(all, func(kv *commonpb.KeyValue) bool { return kv.Key == key })
		if value == "" {
			return all
		}
		return append(all, &commonpb.KeyValue{Key: key, Value: otlpValue(value)})
	}
	for _, record := range run.records {
		record.Attributes = set(record.Attributes)
	}
	for _, scope := range run.scopes {
		for _, s := range scope.Spans {
			s.Attributes = set(s.Attributes)
		}
	}
	return run
}

// traceIDs returns the application's traces.
func (run agentSDKRun) traceIDs() (ids []string) {
	for _, s := range run.application.(*tracecollector.ExportTraceServiceRequest).ResourceSpans[0].ScopeSpans[0].Spans {
		ids = append(ids, hex.EncodeToString(s.TraceId))
	}
	return ids
}

// asRelease8 makes the server store the run as 0.8.0 did, which ignored the ids of log records and the names of spans.
func (run agentSDKRun) asRelease8() agentSDKRun {
	for _, record := range run.records {
		record.TraceId = nil
	}
	for _, scope := range run.scopes {
		for _, s := range scope.Spans {
			s.Name = "old " + s.Name
		}
	}
	return run
}

// agentSDKCounts counts the calls by user, and the tool runs by name and status.
func (r *rig) agentSDKCounts() map[string]int {
	_, nodes, _ := r.export()
	counts := map[string]int{}
	for _, n := range nodes {
		user := nodes[n.SessionId].GetSession().GetMetadata()["user_id"]
		if call := stored.Call(n); call != nil && !n.Recording.Inferred {
			counts[fmt.Sprintf("%s: %d tokens", user, n.GetResponse().TokenUsage.TotalTokens)]++
		} else if tool := n.GetToolInvocation(); tool != nil {
			counts[tool.ToolName+" "+tool.Status]++
		}
	}
	return counts
}

func (r *rig) wantAgentSDKCounts(users ...string) {
	r.t.Helper()
	want := map[string]int{"track success": 4, "refund failed": 2, "Agent success": 2}
	for _, user := range users {
		want[user+": 140 tokens"] += 5
		want[user+": 0 tokens"]++
	}
	if diff := gocmp.Diff(want, r.agentSDKCounts()); diff != "" {
		r.t.Errorf("calls and tool runs (-want +got):\n%s", diff)
	}
	r.checkState()
}

func (r *rig) listedCalls() []*pb.CallSummary {
	return must[*pb.ListCallsResponse](r.t)(r.usage().ListCalls(r.ctx(), &pb.ListCallsRequest{})).Calls
}

func TestAgentSDKCallsCountOnceForTheApplicationsUser(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]agentSDKRun{
		"events and spans": readAgentSDK(t, agentSDKCapture),
		"events":           readAgentSDK(t, agentSDKEvents),
		"started from a terminal": readAgentSDK(t, agentSDKEvents).with("terminal.type", "tmux").with("app.entrypoint", "sdk-ts").
			with("user.id", "").with("user.email", "owner@example.com"),
		"events at a terminal, without an entry point": readAgentSDK(t, agentSDKEvents).with("terminal.type", "tmux"),
		"spans at a terminal, without an entry point":  readAgentSDK(t, agentSDKCapture).with("terminal.type", "tmux"),
	} {
		for order, requests := range ordersOf(run.requests, 3) {
			t.Run(fmt.Sprint(name, " ", order), func(t *testing.T) {
				w := startAfterCaptures(t).web(nil)
				for range 2 {
					w.ingest(requests...)
					w.wantAgentSDKCounts("user-ada", "user-bob")
				}
				for _, c := range w.listedCalls() {
					if !slices.Contains(run.traceIDs(), c.TraceId) {
						t.Errorf("call %s is in trace %s, which is not the application's", c.CallId, c.TraceId)
					}
					if strings.HasPrefix(c.Output, "secret-of-ada-6") {
						w.call("GET /v1/responses/"+c.ResponseId+"/context", "").want(200, "Find secret-of-ada-1.")
					}
				}
				w.call("GET /v1/export", "").want(200, `"tool_name":"refund","parameters":"{\"parcel\":\"secret-of-ada-3\"}"`)
				w.call("GET /v1/usage?user="+installation, "").want(200, `"calls":"0"`)
				w.call("GET /v1/traces", "").want(200, `"user":"user-ada"`).without(installation, "owner@example.com")
			})
		}
	}
}

func TestAgentSDKUserWinsOverAnAliasOfTheAccount(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"user.email", "user.account_uuid"} {
		r := startAfterCaptures(t)
		if err := r.setAliases(&pb.Aliases{User: []string{key}}); err != nil {
			t.Fatal(err)
		}
		r.ingest(readAgentSDK(t, agentSDKCapture).with(key, "owner").requests...)
		r.wantAgentSDKCounts("user-ada", "user-bob")
	}
}

func TestClaudeCodeWithTracesAndNoApplicationKeepsItsUser(t *testing.T) {
	t.Parallel()
	r := startAfterCaptures(t)
	r.ingest(readAgentSDK(t, agentSDKEvents).with("terminal.type", "tmux").with("query_source", "repl_main_thread").own...)
	r.wantAgentSDKCounts(installation, installation)

	run := readAgentSDK(t, agentSDKCapture).with("terminal.type", "tmux")
	for _, scope := range run.scopes {
		for _, s := range scope.Spans {
			if s.Name == "claude_code.interaction" {
				s.ParentSpanId = nil
			}
		}
	}
	for _, requests := range ordersOf(run.own, 3) {
		r = startAfterCaptures(t)
		r.ingest(requests...)
		r.wantAgentSDKCounts(installation, installation)
	}
}

func TestATurnOfClaudeCodeIsNoManagedPrompt(t *testing.T) {
	t.Parallel()
	w := startAfterCaptures(t).web(nil)
	w.ingest(readAgentSDK(t, agentSDKCapture).with("prompt.id", "a-turn").requests...)
	w.call("GET /v1/usage?group_by=template&after=2020-01-01T00:00:00Z", "").want(200, `"calls":`).without("a-turn")
}

func TestAgentSDKRunHasOnlyTheUserThatItStates(t *testing.T) {
	t.Parallel()
	for _, name := range []string{agentSDKCapture, agentSDKEvents} {
		r := startAfterCaptures(t)
		r.ingest(readAgentSDK(t, name).own...)
		r.wantAgentSDKCounts("", "")

		r = startAfterCaptures(t)
		r.ingest(readAgentSDK(t, name).with("enduser.id", "cleo").own...)
		r.wantAgentSDKCounts("cleo", "cleo")
	}
}

func TestAgentSDKSpansNameTheToolsThatEventsDoNot(t *testing.T) {
	t.Parallel()
	for _, requests := range ordersOf(readAgentSDK(t, agentSDKCapture).with("tool_parameters", "").requests, 2) {
		r := startAfterCaptures(t)
		r.ingest(requests...)
		r.wantAgentSDKCounts("user-ada", "user-bob")
	}
}

func TestAgentSDKCallsWithoutRequestIDsCountOnce(t *testing.T) {
	t.Parallel()
	r := startAfterCaptures(t)
	run := readAgentSDK(t, agentSDKCapture).with("request_id", "")
	for range 2 {
		r.ingest(run.requests...)
		r.wantAgentSDKCounts("user-ada", "user-bob")
	}
}

// wantIDsOfRelease8 checks the ids that the 0.8.0 binary gave to the last two calls in agentSDKEvents, of which one failed.
func (r *rig) wantIDsOfRelease8() {
	r.t.Helper()
	var got []string
	for _, c := range r.listedCalls()[:2] {
		got = append(got, c.TraceId+" "+c.SpanId)
	}
	want := []string{"24a5ec7d911766c191f014a4fb193362 266550c410f40e85", "62ba44170047a849e3a2c09b4d54563d b1cf9cd1f786669a"}
	if !slices.Equal(got, want) {
		r.t.Errorf("the ids of the last calls: got %v, want %v", got, want)
	}
	r.web(nil).call("GET /v1/export", "").want(200, `"span_id":"c4212f8ddfe93d97","parent_span_id":"64553beb6d703012"`) // a tool run
}

func TestClaudeCodeAtATerminalKeepsItsIDsAndUser(t *testing.T) {
	t.Parallel()
	r := startAfterCaptures(t)
	r.ingest(readAgentSDK(t, agentSDKEvents).with("terminal.type", "tmux").with("app.entrypoint", "cli").requests...)
	r.wantAgentSDKCounts(installation, installation)
	r.wantIDsOfRelease8()

	for _, requests := range ordersOf(readAgentSDK(t, agentSDKCapture).with("terminal.type", "tmux").with("app.entrypoint", "cli").own, 3) {
		r = startAfterCaptures(t)
		r.ingest(requests...)
		r.wantAgentSDKCounts(installation, installation)
	}
}

func TestAgentSDKRunOfRelease8CountsOnceWhenSentAgain(t *testing.T) {
	t.Parallel()
	for _, name := range []string{agentSDKEvents, agentSDKCapture} {
		a := startAfterCaptures(t)
		for _, req := range readAgentSDK(t, name).asRelease8().own {
			if _, _, err := a.tryExport(req); err != nil {
				t.Fatal(err)
			}
		}
		if name == agentSDKEvents {
			a.wantIDsOfRelease8()
		}
		want := a.agentSDKCounts()
		for _, req := range readAgentSDK(t, name).own {
			if _, _, err := a.tryExport(req); err != nil {
				t.Fatal(err)
			}
		}
		if got := a.agentSDKCounts(); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestAgentSDKTurnsOfUsersWhoseSpansArriveApart(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.ingest(logsOf(embeddedEvent(2, 3, "user_prompt", obj{"prompt": "secret-of-bob"})))
	f.ingest(spans(testSpan(1, 1, 0, obj{}), testSpan(1, 2, 1, obj{"user.id": "user-ada"})))
	f.ingest(spans(testSpan(1, 3, 1, obj{"user.id": "user-bob"})))
	f.eraseNow(&pb.EraseRequest{User: "user-ada"})
	f.web(nil).call("GET /v1/export?user=user-bob", "").want(200, "secret-of-bob")
}

func TestArchivedAgentSDKRunOfRelease8CountsOnceWhenSentAgain(t *testing.T) {
	t.Parallel()
	a := startAfterCaptures(t)
	a.ingest(readAgentSDK(t, agentSDKEvents).with("request_id", "").asRelease8().own...)
	a.archiveEverySession()
	for _, req := range readAgentSDK(t, agentSDKEvents).with("request_id", "").own {
		if _, _, err := a.tryExport(req); err != nil {
			t.Fatal(err)
		}
	}
	a.web(nil).call("GET /v1/usage", "").want(200, `"calls":"12"`, `"failed_calls":"2"`, `"tool_calls":"8"`)
}

// embeddedEvent returns an event of a turn of its own conversation, below a span of trace 1.
func embeddedEvent(second int, parent byte, name string, a obj) *logspb.LogRecord {
	turn := fmt.Sprint("turn ", parent)
	maps.Copy(a, obj{"session.id": turn, "prompt.id": turn, "user.id": installation, "terminal.type": "non-interactive"})
	s := testSpan(1, parent, 0, a)
	return &logspb.LogRecord{
		TimeUnixNano: spanTime(1000 * second), TraceId: s.TraceId, SpanId: s.SpanId, Body: otlpValue("claude_code." + name), Attributes: s.Attributes,
	}
}

func TestAgentSDKTurnsOfTwoUsersInOneTraceStayApart(t *testing.T) {
	t.Parallel()
	call := func(id string) obj {
		return obj{"model": "m", "request_id": id, "input_tokens": 9, "duration_ms": 500}
	}
	run := func(user string) obj {
		return obj{"tool_name": "find", "tool_use_id": "c1", "tool_input": `"secret-of-` + user + `"`}
	}
	requests := []proto.Message{
		logsOf(
			embeddedEvent(1, 2, "user_prompt", obj{"prompt": "secret-of-ada"}), embeddedEvent(2, 3, "user_prompt", obj{"prompt": "secret-of-bob"}),
			embeddedEvent(3, 2, "api_request", call("req_1")), embeddedEvent(4, 3, "api_request", call("req_2")),
			embeddedEvent(5, 2, "tool_result", run("ada")), embeddedEvent(5, 3, "tool_result", run("bob")),
			embeddedEvent(6, 4, "user_prompt", obj{"prompt": "secret-of-ada-2"}), // this turn made no call
		),
		spans(testSpan(1, 2, 1, obj{"user.id": "user-ada"}), testSpan(1, 3, 1, obj{"user.id": "user-bob"}), testSpan(1, 4, 1, obj{"user.id": "user-ada"})),
		spans(testSpan(1, 1, 0, obj{})),
	}
	// Ada's span and the root arrive before Bob's call, and his span only after it.
	var rootBeforeBob []proto.Message
	for _, i := range []int{9, 10, 3, 8, 0, 4, 2, 7, 6, 1, 5} {
		rootBeforeBob = append(rootBeforeBob, singly(requests)[i])
	}
	for order, requests := range append(ordersOf(requests, 8), rootBeforeBob) {
		t.Run(fmt.Sprint("order ", order), func(t *testing.T) {
			f := startForgetful(t)
			f.ingest(requests...)
			f.eraseNow(&pb.EraseRequest{User: "user-ada"})
			w := f.web(nil)
			w.call("GET /v1/export", "").want(200, "secret-of-bob").without("secret-of-ada")
			w.call("GET /v1/usage?user=user-bob", "").want(200, `"calls":"1"`, `"tool_calls":"1"`)
		})
	}
}

func TestClaudeCodeToolRunsWithOneIDStayApart(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(logsOf(claudeCodeEvent(1, "p1", "api_request", obj{"model": "m", "input_tokens": 9})))
	for _, second := range []int{2, 5} {
		r.ingest(logsOf(claudeCodeEvent(second, "p1", "tool_result", obj{"tool_name": "find", "tool_use_id": "call_0"})))
	}
	r.wantCounts(1, 0, 1, 2)
}

func TestLateRootLeavesCallsWithTheirOwnUser(t *testing.T) {
	t.Parallel()
	own := func(id byte, a obj) *tracepb.Span {
		maps.Copy(a, obj{"session.id": "k", "user.id": "ada"})
		return testSpan(1, id, 1, a)
	}
	call := func(id byte) *tracepb.Span {
		return own(id, obj{"gen_ai.operation.name": "chat", "gen_ai.request.model": "m", "gen_ai.usage.input_tokens": 9})
	}
	w := start(t).web(nil)
	w.ingest(spans(own(2, obj{"openinference.span.kind": "CHAIN"}), call(3), call(4)))
	w.ingest(spans(testSpan(1, 1, 0, obj{"user.id": "bob"})))
	w.call("GET /v1/usage?user=ada", "").want(200, `"calls":"2"`)
}

// The invocation of a Codex event has the same lookup keys that 0.8.0 gave to one of Claude Code.
func TestClaudeCodeSpanJoinsAToolRunOfRelease8(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(logsOf(codexCall(0, "9", "1"), codexEvent(1, "tool_result", obj{"tool_name": "find", "call_id": "c1"})))
	s := testSpan(1, 9, 0, obj{"session.id": "k", "gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": "find", "gen_ai.tool.call.id": "c1"})
	call := testSpan(1, 2, 0, obj{"session.id": "k", "gen_ai.operation.name": "chat", "gen_ai.request.model": "m"})
	s.Name = "claude_code.tool"
	r.ingest(spans(call, s))
	r.wantCounts(1, 0, 2, 1)
}

package apitest

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/testing/protocmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// wantQuestions checks the questions of the listed traces.
func (r *rig) wantQuestions(req *pb.ListTracesRequest, want ...string) {
	r.t.Helper()
	var got []string
	for _, trace := range r.listTraces(req) {
		got = append(got, trace.Question)
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("%v: got %q, want %q", req, got, want)
	}
}

func (r *rig) usageOfTrace(id string) *pb.UsageRow {
	return must[*pb.UsageResponse](r.t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{TraceId: id})).Total
}

// checkTraceTotals checks that the traces count every call once.
func (r *rig) checkTraceTotals() []*pb.TraceSummary {
	r.t.Helper()
	all := r.listTraces(&pb.ListTracesRequest{})
	var calls int64
	for _, trace := range all {
		calls += trace.Usage.Calls
	}
	if want := r.usageOfTrace("").Calls; calls != want {
		r.t.Errorf("the traces have %d of %d calls", calls, want)
	}
	return all
}

// checkTraces also checks that every listed trace opens and agrees with usage.
func (r *rig) checkTraces() []*pb.TraceSummary {
	r.t.Helper()
	all := r.checkTraceTotals()
	for _, trace := range all {
		if diff := cmp.Diff(r.usageOfTrace(trace.TraceId), trace.Usage, protocmp.Transform()); diff != "" {
			r.t.Errorf("trace %s (-usage +row):\n%s", trace.TraceId, diff)
		}
		var cost float64
		for _, s := range r.trace(trace.TraceId).Spans {
			cost += s.GetCost()
		}
		if math.Abs(cost-trace.Usage.GetCost()) > 1e-9 {
			r.t.Errorf("the spans of %v cost %g", trace, cost)
		}
	}
	return all
}

// traceRows returns the derived rows of traces.
func (r *rig) traceRows() (rows []string) {
	r.listTraces(&pb.ListTracesRequest{}) // waits for the index
	snap := r.log.Machine.Store().Snapshot()
	defer snap.Close()
	if err := snap.WalkRows(func(key, value []byte) error {
		if key[0] == 0x20 && (key[1] >= 0x2b && key[1] <= 0x30 || key[1] == 0x3f) {
			rows = append(rows, fmt.Sprintf("%q %q", key, value))
		}
		return nil
	}); err != nil {
		r.t.Fatal(err)
	}
	return rows
}

//test:norace
func TestCapturesGiveTheSameTraceRowsInAnyOrder(t *testing.T) {
	t.Parallel()
	paths := must[[]string](t)(filepath.Glob(filepath.Join("testdata", "otlp*", "*", "expected.json")))
	if len(paths) == 0 {
		t.Fatal("no captures in testdata")
	}
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			requests := readRequests(t, must[[]string](t)(filepath.Glob(filepath.Join(filepath.Dir(path), "[0-9]*"))))
			inOrder, reversed := startNodes(t, 1)[0], startNodes(t, 1)[0]
			inOrder.ingest(requests...)
			for _, req := range slices.Backward(singly(requests)) {
				reversed.ingest(req)
				must[bool](t)(reversed.server.Engine.Indexer.Step())
			}
			check := (*rig).checkTraces
			// Ids are generated, and the graph keeps the latency of the first of several reports of a call.
			options := cmp.Options{
				protocmp.Transform(), protocmp.IgnoreFields(&pb.TraceSummary{}, "session_id", "prompt_id", "response_id", "question_response_id"),
				protocmp.IgnoreFields(&pb.UsageRow{}, "latency"), protocmp.IgnoreFields(&pb.TraceSummary{}, "arrived_at"),
			}
			if strings.Contains(path, "doubled") { // each call is in two traces, and counts in the first to arrive
				check = (*rig).checkTraceTotals
				options = append(options, protocmp.IgnoreFields(&pb.TraceSummary{}, "usage", "failed", "error"))
			}
			want := check(inOrder)
			if !slices.ContainsFunc(want, func(s *pb.TraceSummary) bool { return s.Name != "" && s.Question != "" && s.Answer != "" }) {
				t.Errorf("no trace has a name, a question and an answer: %v", want)
			}
			if diff := cmp.Diff(want, check(reversed), options); diff != "" {
				t.Errorf("(-in order +reversed):\n%s", diff)
			}
			reversed.checkRebuiltTraces()
		})
	}
}

func TestCallsWithoutSpansFormATraceForEachTurn(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	history := say("Weather?", callsTools("c1"), toolResult("c1", "sun"), "a:Sunny", "Thanks", "a:Welcome")
	for i := 1; i < len(history); i += 2 {
		w.record(obj{
			"session_key": "chat", "model": "house", "input": history[:i], "output": history[i : i+1],
			"usage": obj{"prompt_tokens": 1000}, "start_time": langfuseTime(i), "end_time": langfuseTime(i + 1),
		})
	}
	w.record(obj{"trace_id": "own", "input": say("Own id"), "error": "timeout", "start_time": langfuseTime(9)})
	w.response(w.prompt(w.session().Id, strings.Repeat("é", 300)).Id, "plain")
	price := &pb.ModelPrice{Model: "house", Input: new(500.0), Output: new(0.0)}
	must[*pb.PriceTable](t)(w.usage().UpdatePrices(w.ctx(), &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}}))

	w.wantQuestions(&pb.ListTracesRequest{}, strings.Repeat("é", 200), "Own id", "Thanks", "Weather?")
	all := w.checkTraces()
	if own := all[1]; own.TraceId != "own" || own.Error != "timeout" {
		t.Errorf("the call with a trace id gave %v", own)
	}
	loop := all[3]
	if loop.TraceId != loop.PromptId || loop.Answer != "Sunny" || loop.DurationMs != 3000 || loop.Usage.GetCost() != 1 {
		t.Errorf("the tool loop gave %v", loop)
	}
	var steps []string
	for page, err := range client.Pages(w.ctx(), graphgrpc.NewTraceServiceClient(w.conn).GetTrace, &pb.GetTraceRequest{TraceId: loop.TraceId, PageSize: 1}) {
		s := must[*pb.Trace](t)(page, err).Spans[0]
		steps = append(steps, s.Kind+":"+s.Output)
		w.call("GET /api/public/observations/"+s.SpanId, "").want(200, loop.TraceId)
		w.call("GET /v1/traces/own?span_id="+s.SpanId, "").want(404)
	}
	if !slices.Equal(steps, []string{"llm:", "tool:sun", "llm:Sunny"}) {
		t.Errorf("the tool loop has the spans %q", steps)
	}
	w.call("GET /v1/calls?trace_id="+loop.TraceId, "").want(200, loop.ResponseId)
	w.call("GET /ui/traces/"+loop.TraceId, "").want(200, "house")
	w.call("GET /api/public/traces", "").want(200, `"totalItems":4`, `"input":"Weather?"`, `"output":"Sunny"`, `"totalCost":1`)
	w.call("GET /api/public/observations?sessionId=chat", "").want(200, `"totalItems":4`)
}

// askedBy returns the events of a trace whose id, name and question are the same.
func askedBy(user, question string, second int, more obj) []obj {
	trace := obj{"id": question, "name": question, "userId": user, "sessionId": "chat of " + user}
	call := obj{"id": "g-" + question, "traceId": question, "input": question, "output": "ok", "model": "gpt-4o", "usage": obj{"input": 1000 * second}}
	for name, value := range more {
		trace[name], call[name] = value, value
	}
	return []obj{langfuseEvent("trace-create", second, trace), langfuseEvent("generation-create", second, call)}
}

//test:norace
func TestTracesAreSelected(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.sendEvents(slices.Concat(
		askedBy("ada", "c", 3, obj{"level": "ERROR", "tags": []string{"x"}}),
		askedBy("ada", "a", 1, obj{"environment": "prod", "release": "v1", "tags": []string{"x", "y"}}),
		askedBy("bob", "b", 2, nil))...)
	b := w.checkTraces()[1]
	for req, want := range map[*pb.ListTracesRequest]string{
		{}: "c b a", {OldestFirst: true}: "a b c", {Offset: 1}: "b a", {Name: "b"}: "b", {TraceIds: []string{"A", "c", "none"}}: "c a",
		{User: "ada"}: "c a", {User: "ada", OldestFirst: true}: "a c", {SessionKey: "chat of bob"}: "b", {SessionKey: "none"}: "",
		{SessionId: b.SessionId}: "b", {SessionId: b.SessionId, User: "ada"}: "", {Metadata: map[string]string{"user_id": "bob"}}: "b",
		{After: b.StartTime}: "c b", {Before: b.StartTime}: "a", {User: "bob", Before: b.StartTime}: "",
		{Environment: new("prod")}: "a", {Environment: new("")}: "c b", {Release: new("v1")}: "a",
		{Tags: []string{"x", "y"}}: "a", {Tags: []string{""}}: "b", {Failed: new(true)}: "c", {Failed: new(false)}: "b a",
	} {
		req.Limit = 1
		w.wantQuestions(req, strings.Fields(want)...)
	}
	token := w.call("GET /v1/traces?user=ada&limit=1&with_total=true", "").want(200, `"total"`).field("next_page_token")
	for query, cause := range map[string]string{
		"traces?limit=1001": "limit", "traces?offset=-1": "offset", "traces?session_id=x": "session_id", "traces?page_token=" + token: "another request",
		"spans?order_by=cost": "order_by", "spans?order_by=arrival&user=ada": "order_by",
	} {
		w.call("GET /v1/"+query, "").want(400, cause)
	}
	w.createTenant("acme", nil)
	other := w.adminOf("acme")
	turn := other.turn("chat of ada", "theirs", "a:ok")
	other.wantQuestions(&pb.ListTracesRequest{}, "theirs")
	w.wantQuestions(&pb.ListTracesRequest{SessionKey: "chat of ada"}, "c", "a")
	_, err := w.tryTrace(&pb.GetTraceRequest{TraceId: turn.PromptId})
	fixture.RefusedWith(t, err, codes.NotFound, "Trace not found: "+turn.PromptId, "")
}

func TestATraceIsFoundByEachOfItsConversations(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(spans(keySpan(1, 1, 9, "one"), chatSpan(1, 2, 1, "q1", "a:1"), keySpan(1, 3, 9, "two"), chatSpan(1, 4, 3, "q2", "a:2")))
	for _, key := range []string{"one", "two"} {
		if got := r.listTraces(&pb.ListTracesRequest{SessionKey: key}); len(got) != 1 || got[0].SessionKey != key {
			t.Errorf("session %s has the traces %v", key, got)
		}
	}
}

func TestTracesOfUsersWhoMaskAlikeStayApart(t *testing.T) {
	t.Parallel()
	w := start(t, maskingHost(t)).web(nil)
	w.sendEvents(slices.Concat(askedBy(dave, "his", 1, obj{"name": dave, "output": dave}), askedBy("erin@example.com", "hers", 2, nil))...)
	w.wantQuestions(&pb.ListTracesRequest{User: dave}, "his")
	w.wantQuestions(&pb.ListTracesRequest{SessionKey: "chat of " + dave}, "his")
	w.wantLangfuseIDs("observations?userId="+dave, "g-his")
	if all := fmt.Sprint(w.traceRows(), w.checkTraces()); strings.Contains(all, dave) {
		t.Errorf("not masked: %s", all)
	}
}

func TestTraceRowsFollowArchivalAndErasure(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.web(nil).sendEvents(askedBy("zebra", "zebra?", 1, obj{"tags": []string{"zebra"}})...)
	f.turn("chat of zebra", "More zebras?", "a:No")
	before := f.checkTraces()
	f.archiveNow(before[0].SessionId)
	f.wantQuestions(&pb.ListTracesRequest{}, "", "")
	f.sweep()
	f.restoreNow(before[0].SessionId)
	if diff := cmp.Diff(before, f.checkTraces(), protocmp.Transform()); diff != "" || len(before) != 2 {
		t.Errorf("%d traces (-archived +restored):\n%s", len(before), diff)
	}
	must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{MetadataKey: "user_id", MetadataValue: "zebra"}))
	f.finishErasures()
	if found := append(f.traceRows(), f.remains("zebra")...); len(found) > 0 {
		t.Errorf("not erased: %v", found)
	}
}

func TestAPageNamesATraceThatMovedAcrossItsCursor(t *testing.T) {
	t.Parallel()
	for _, oldestFirst := range []bool{false, true} {
		r := start(t)
		send := func(s *tracepb.Span, from, to time.Duration) {
			s.StartTimeUnixNano = uint64(noonOf(0).Add(from * time.Second).UnixNano())
			s.EndTimeUnixNano = uint64(noonOf(0).Add(to * time.Second).UnixNano())
			r.ingest(spans(s))
		}
		req := &pb.ListTracesRequest{Limit: 1, OldestFirst: oldestFirst}
		page := func() *pb.ListTracesResponse {
			return must[*pb.ListTracesResponse](t)(graphgrpc.NewTraceServiceClient(r.conn).ListTraces(r.ctx(), req))
		}
		send(chatSpan(1, 1, 0, "q", "a:a"), 2, 3)
		send(chatSpan(2, 2, 1, "r", "a:b"), 4, 5)
		moving := r.listTraces(&pb.ListTracesRequest{})[0].TraceId
		req.PageToken = page().NextPageToken
		send(chatSpan(3, 1, 0, "s", "a:c"), 7, 8)
		if got := page().Warnings; len(got) > 0 {
			t.Errorf("oldest first %t: a later trace caused the warnings %q", oldestFirst, got)
		}
		send(keySpan(2, 1, 0, "k"), 1, 6)
		if got := page().Warnings; len(got) != 1 || !strings.Contains(got[0], moving) {
			t.Errorf("oldest first %t: got the warnings %q, want one about %s", oldestFirst, got, moving)
		}
	}
}

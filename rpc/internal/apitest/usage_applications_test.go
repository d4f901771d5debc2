//test:norace-file

package apitest

import (
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func spansOfService(service string, list ...*tracepb.Span) proto.Message {
	req := spans(list...).(*tracecollector.ExportTraceServiceRequest)
	req.ResourceSpans[0].Resource = &resourcepb.Resource{Attributes: []*commonpb.KeyValue{{Key: "service.name", Value: otlpValue(service)}}}
	return req
}

// wantByService compares the chat calls, embeddings and other failures of each service.
func (r *rig) wantByService(want map[string]string) {
	r.t.Helper()
	got := map[string]string{}
	for _, row := range r.usageBy("service").Rows {
		got[row.Group["service"]] = fmt.Sprint(row.Calls, row.EmbeddingCalls, row.OtherFailures)
	}
	if !maps.Equal(got, want) {
		r.t.Errorf("usage by service: got %q, want %q", got, want)
	}
}

func (w *webClient) wantCount(path, member string, want int) {
	w.t.Helper()
	if got := strings.Count(w.call("GET /v1/"+path, "").want(200).text, `"`+member+`"`); got != want {
		w.t.Errorf("%s: got %d, want %d", path, got, want)
	}
}

func TestApplicationsAreSelectedAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.browser()
	send := func(trace byte) {
		for i, service := range []string{"shop", "desk", ""} {
			id := trace + byte(i)
			chat := chatSpan(id, 2, 1, fmt.Sprint("parcel ", id), "a:soon")
			embedding := testSpan(id, 3, 1, obj{"gen_ai.operation.name": "embeddings", "gen_ai.usage.input_tokens": 3})
			a.ingest(spansOfService(service, keySpan(id, 1, 0, fmt.Sprint("chat", id)), chat, embedding))
			w.call("POST /v1/scores", fmt.Sprintf(`{"name":"good","value":0,"trace_id":"%x"}`, chat.TraceId)).want(200)
		}
	}
	a.storeWithout(func() { send(1) }, "ModelCall.service_indexed", "StoredSpan.service")
	send(4)
	a.ingest(spansOfService("index", failing(retrieverSpan(9, 1, 0, "no call follows"))))
	check := func() {
		t.Helper()
		a.wantByService(map[string]string{"shop": "2 2 0", "desk": "2 2 0", "": "2 2 0", "index": "0 0 1"})
		w.wantCount("traces?service=index", "trace_id", 1)
		for _, filter := range []string{"?service=shop", "?service=", "?service=desk&user=ann"} {
			w.wantCount("calls"+filter+"&kind=all", "response_id", 4)
			w.wantCount("traces"+filter, "trace_id", 2)
			w.wantCount("session-summaries"+filter, "started_at", 2)
			w.wantCount("scores"+filter, "good", 2)
			w.call("GET /v1/traces"+filter+"&with_total=true", "").want(200, `"total":"2"`)
			w.call("GET /v1/usage/health"+filter+"&before=2026-03-02", "").want(200, `"traces":"2"`, `"calls":"2"`)
			w.call("GET /v1/score-sources"+filter+"&name=good", "").want(200, `"low_responses":2`)
		}
		a.checkTraceTotals()
		a.checkRebuiltTraces()
	}
	check()
	w.wantCount("search?q=parcel&service=shop&matches_only=true", "snippet", 2)
	w.page("search?q=parcel&without=service", "2 traces")
	w.page("usage?days=all", "By application", "service=desk")
	w.page("traces?service=shop", "parcel 1", "parcel 4", "sessions?service=shop").without("parcel 2", "parcel 6")
	a.archiveEverySession()
	check()
	a.expireEverySession()
	a.wantByService(map[string]string{"shop": "1 1 0", "desk": "1 1 0", "": "4 4 0", "index": "0 0 1"})
	w.call("GET /v1/usage?service=shop", "").want(200, "count as calls without a service")
}

func TestChangesNameTheApplicationThatGotWorse(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(60, func(i int, call, _ obj) {
		if i%3 == 0 {
			call["service"] = "shop"
			call["error"] = "down"
		}
	})
	period := fmt.Sprintf("after=%s&before=%s", changeTime.Format(time.RFC3339), changeTime.Add(24*time.Hour).Format(time.RFC3339))
	w.call("GET /v1/usage/changes?"+period, "").want(200, `"kind":"service","name":"shop"`)
	w.call("GET /v1/usage/changes?service=&"+period, "").want(200, "steady")
}

func TestTheScoreOfAConversationLeadsToItsTracesAndSources(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for i, key := range []string{"bad", "bad", "bad", "good"} {
		w.record(obj{
			"session_key": key, "call_id": fmt.Sprint("call", i), "trace_id": fmt.Sprint("t", i), "input": fmt.Sprint("ask", i),
			"output": fmt.Sprint("reply", i), "documents": []obj{{"source": fmt.Sprint("wiki", i), "text": fmt.Sprint("text", i)}},
		})
	}
	for _, score := range []obj{{"session_key": "bad", "value": 0}, {"session_key": "good", "value": 1}, {"call_id": "call2", "value": 1}} {
		score["name"] = "solved"
		w.call("POST /v1/scores", message.JSONText(score)).want(200)
	}
	low := []string{"solved<0.5"}
	w.wantQuestions(&pb.ListTracesRequest{Score: low})
	w.wantQuestions(&pb.ListTracesRequest{Score: low, WithSessionScores: true}, "ask1", "ask0")
	w.wantQuestions(&pb.ListTracesRequest{Score: low, WithSessionScores: true, TraceIds: []string{"t0", "t3"}}, "ask0")
	const filter = "?score=solved%3C0.5"
	w.page("calls"+filter, "reply0", "reply1").without("reply2", "reply3")
	w.page("review"+filter, "reply1")
	w.page("sessions"+filter+"&order_by=tokens", `"traces`+filter+`"`)
	w.submit("traces"+filter, "dataset", "fixes").want(200, "Added 2 items")
	for _, scope := range []string{"", "&session=bad"} {
		w.page("scores?name=solved"+scope, "1 low-scored conversation", "wiki0", "wiki1").without("wiki3")
	}
}

func TestConsoleActsOnTheHitsOfASearch(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.record(obj{"session_key": "a", "trace_id": "traced", "input": "my parcel", "output": "The parcel is late."})
	w.record(obj{"session_key": "b", "input": "another parcel", "output": "Tomorrow."})
	w.record(obj{"session_key": "c", "input": "hello", "output": "Hi."})
	const search = "search?q=parcel"
	form := url.Values{"listed": w.page(search, "2 traces").matches(`name="listed" value="([^"]*)`)}.Encode()
	post := func(fields string, headers ...string) webReply {
		return w.call("POST /ui/"+search, form+"&"+fields, append(headers, "Content-Type", "application/x-www-form-urlencoded")...)
	}
	post("dataset=all", "Sec-Fetch-Site", "cross-site").want(403)
	w.submit(search, "dataset", "none").want(400, "Tick at least one")
	post("dataset=all").want(200, "Added 2 items")
	post("dataset=one&trace_id=traced").want(200, "Added 1 item")
	post("review=&trace_id=traced").want(200, "is late").without("Tomorrow")
}

func TestSearchAddsNoItemForAReaderOrFromAnotherTenant(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	r.createTenantAs(staticKey, "acme")
	must[*pb.RecordCallResponse](t)(r.calls().RecordCall(r.withKey(staticKey), callRequest(t, obj{"trace_id": "t", "input": "q", "output": "a"})))
	w := r.browser()
	w.signIn(r.newKey("acme", "reader").Key, "")
	w.submit("search?q=q", "dataset", "d", "trace_id", "t").want(403)
	w.signIn(r.newKey("acme", "writer").Key, "")
	w.submit("t/default/search?q=q", "dataset", "d", "trace_id", "t").want(403)
	w.submit("search?q=q", "dataset", "d", "trace_id", "t").want(200, "Added 0 items")
}

func TestTheGraphDrawsLangGraphsNodesOnRequest(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for i, node := range []string{"planner", "agent"} {
		at := changeTime.Add(time.Duration(i) * time.Minute)
		w.record(obj{
			"trace_id": "t", "input": fmt.Sprint("part", i), "output": obj{"role": "assistant", "name": "narrator", "content": "done"},
			"metadata": obj{"langgraph_node": node}, "start_time": at, "end_time": at.Add(time.Second),
		})
	}
	w.call("GET /v1/traces?with_graph=true", "").want(200, `start \"\" \"\"`).without("planner")
	w.page("traces/t", "edge=handoff")
	for _, link := range w.page("graph", "planner", "narrator", "edge=handoff").matches(`href="(traces\?edge=[^"]*)`) {
		w.page(link, ">1 trace<")
	}
	w = startNodes(t, 1)[0].browser()
	w.ingest(readRequests(t, must[[]string](t)(filepath.Glob("testdata/otlp-instrumentations/openinference-langgraph/[0-9]*")))...)
	w.page("graph", "ferry_desk", "3 edges").without("Unnamed agent", "edge=handoff")
}

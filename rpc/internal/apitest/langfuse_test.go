package apitest

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func langfuseTime(second int) string {
	return time.Date(2025, 1, 1, 0, 0, second, 0, time.UTC).Format(time.RFC3339)
}

func langfuseEvent(kind string, second int, body obj) obj {
	return obj{"id": fmt.Sprint("event-", second), "type": kind, "timestamp": langfuseTime(second), "body": body}
}

func (w *webClient) tryEvents(events ...obj) webReply {
	return w.call("POST /api/public/ingestion", message.JSONText(obj{"batch": events}))
}

func (w *webClient) sendEvents(events ...obj) {
	w.t.Helper()
	w.tryEvents(events...).want(207, `"errors":[]`)
}

// updatedTrace returns the events of a trace in which most fields are set twice.
func updatedTrace() []obj {
	generation := func(kind string, second int, body obj) obj {
		body["id"], body["traceId"] = "G 1", "Order/7"
		return langfuseEvent("generation-"+kind, second, body)
	}
	return []obj{
		langfuseEvent("trace-create", 0, obj{"id": "Order/7", "name": "draft", "tags": []string{"a"}, "metadata": obj{"n": 1, "s": "1"}}),
		langfuseEvent("span-create", 1, obj{"id": "S", "traceId": "Order/7", "name": "step", "input": obj{"q": 1}, "future": true}),
		generation("create", 2, obj{"parentObservationId": "S", "model": "alias", "input": "first draft", "startTime": langfuseTime(2)}),
		generation("update", 3, obj{"input": "Capital?", "output": "Par", "usage": obj{"input": 99, "output": 1}, "level": "ERROR"}),
		generation("update", 4, obj{"model": "gpt-4o", "completionStartTime": langfuseTime(3), "input": nil, "level": "DEFAULT"}),
		generation("update", 5, obj{
			"output": "Paris", "endTime": langfuseTime(5), "usage": obj{"promptTokens": 11, "completionTokens": 2, "totalCost": 0.25},
		}),
		langfuseEvent("span-update", 6, obj{"id": "S", "traceId": "Order/7", "output": "done", "endTime": langfuseTime(6)}),
		langfuseEvent("trace-create", 7, obj{"id": "Order/7", "sessionId": "chat", "name": "answer", "metadata": obj{"n": 2}}),
		langfuseEvent("trace-create", 8, obj{"id": "Order/7", "userId": "ada", "tags": []string{"b"}, "output": "Paris"}),
	}
}

func TestLangfuseEventsGiveTheSameTraceInAnyOrder(t *testing.T) {
	t.Parallel()
	const read = "GET /api/public/traces/Order%2F7"
	w := start(t).web(nil)
	w.sendEvents(updatedTrace()...)
	want := w.call(read, "").want(200, `"name":"answer"`, `"metadata":{"n":2,"s":"1"}`, `"tags":["a","b"]`, `"input":"Capital?"`,
		`"output":"Paris","outputPrice":null,"parentObservationId":"S"`, `"totalCost":0.25`, `"latency":5`,
		`"timestamp":"2025-01-01T00:00:00.000Z"`).text
	seeds := uint64(24)
	if testing.Short() {
		seeds = 9 // each number of repeated events once
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, nodes := rand.New(rand.NewPCG(seed, 1)), startNodes(t, 2)
			clients, events := []*webClient{nodes[0].web(nil), nodes[1].web(nil)}, append(updatedTrace(), updatedTrace()[:seed%9]...)
			random.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
			var senders sync.WaitGroup
			for batch := range slices.Chunk(events, 1+random.IntN(3)) {
				to := clients[random.IntN(2)]
				senders.Go(func() { to.sendEvents(batch...) })
				if seed%4 != 0 { // else concurrently
					senders.Wait()
				}
			}
			senders.Wait()
			if diff := gocmp.Diff(want, clients[0].call(read, "").text) + gocmp.Diff(w.describeVisible(), nodes[0].describeVisible()); diff != "" {
				t.Error(diff)
			}
			nodes[0].wantCounts(1, 1, 1, 0)
			n := nodes[0].nodesOf(stored.ResponseType)[0]
			c := n.Recording.Call
			got := fmt.Sprint(n.GetResponse().Metadata.LatencyMs, c.GetTimeToFirstTokenMs(), c.GetCost(), c.Failed, c.Labels.GetTags())
			if got != "3000 1000 0.25 false [a b]" {
				t.Errorf("latency, first token, cost, failure and tags: %s", got)
			}
		})
	}
}

func TestALangfuseGenerationWithoutItsParentGetsASessionAndAPrice(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.sendEvents(langfuseEvent("generation-create", 0, obj{
		"traceId": "t", "parentObservationId": "lost", "input": "q", "output": "a", "model": "gpt-4o", "usage": obj{"input": 1000},
	}))
	w.sendEvents(langfuseEvent("trace-create", 1, obj{"id": "t", "sessionId": "chat"}))
	w.wantCounts(1, 1, 1, 0)
	w.call("GET /api/public/traces?sessionId=chat", "").want(200, `"totalCost":0.0025`)
	w.call("GET /project/default/traces/t", "").want(200, "<html")
}

func TestALangfuseTraceKeepsItsSessionAndItsLatestVote(t *testing.T) {
	t.Parallel()
	w := start(t, func(c *rpc.Config) { c.Clock = func() time.Time { return time.Now().Add(24 * time.Hour) } }).web(nil)
	w.sendEvents(langfuseEvent("trace-create", 0, obj{"id": "t", "sessionId": "chat"}))
	if err := w.server.Expire(t.Context()); err != nil || w.pendingNodes() > 0 {
		t.Fatalf("the session key still waits: %v", err)
	}
	w.sendEvents(langfuseEvent("generation-create", 1, obj{"traceId": "t", "input": "q", "output": "a"}))
	w.wantCounts(1, 1, 1, 0)
	for _, vote := range []int{2, 3, 2} { // the last is a retry
		w.sendEvents(langfuseEvent("score-create", vote, obj{"id": "v", "traceId": "t", "name": "stars", "value": vote}))
	}
	w.call("GET /api/public/scores", "").want(200, `"value":3`, `"totalItems":1`)
}

func TestLangfuseIngestionReportsEachEvent(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	reply := w.tryEvents(
		langfuseEvent("span-create", 0, obj{"id": "alone"}),
		langfuseEvent("span-delete", 1, obj{"id": "alone"}),
		langfuseEvent("span-update", 2, obj{"id": "unknown"}),
		langfuseEvent("span-create", 3, obj{"id": "s", "startTime": "noon"}),
		langfuseEvent("trace-create", 4, obj{"id": "t", "sessionId": strings.Repeat("k", 5000)}),
		langfuseEvent("score-create", 5, obj{"traceId": "alone", "name": "n"}),
		langfuseEvent("sdk-log", 6, obj{"log": "x"}),
	).want(207, `"successes":[{"id":"event-0","status":201},{"id":"event-6","status":201}]`)
	var got struct{ Errors []struct{ Message string } }
	if err := json.Unmarshal([]byte(reply.text), &got); err != nil {
		t.Fatal(err)
	}
	for i, cause := range []string{"span-delete", "traceId", "startTime", "session_key", "value"} {
		if !strings.Contains(got.Errors[i].Message, cause) {
			t.Errorf("error %d is %q, want it to name %s", i, got.Errors[i].Message, cause)
		}
	}
	w.sendEvents(langfuseEvent("span-update", 7, obj{"id": "alone", "output": "found"}))
	w.call("GET /api/public/observations/alone", "").want(200, `"output":"found"`)
	w.call("POST /api/public/ingestion", `{"batch": 1}`).want(400, "batch")
	w.call("GET /api/public/annotation-queues", "").want(404, "is not supported", "docs/record/langfuse.md")
}

func TestAnUpdateLeavesTheTextThatOtherSpansShare(t *testing.T) {
	t.Parallel()
	w, state := start(t).web(nil), fmt.Sprint(rand.New(rand.NewPCG(1, 1)).Perm(400))
	for i, id := range []string{"a", "b", "c"} {
		w.sendEvents(langfuseEvent("span-create", i, obj{"id": id, "traceId": "t", "input": state + id, "endTime": langfuseTime(i)}))
	}
	w.wantSharingSpans(2)
	w.sendEvents(langfuseEvent("span-update", 4, obj{"id": "b", "output": "out"}), langfuseEvent("span-update", 5, obj{"id": "a", "input": "new"}))
	if s := w.trace("t").Spans; s[0].Input != "new" || s[1].Input != state+"b" || s[2].Input != state+"c" {
		t.Errorf("spans: %v", s)
	}
}

func TestLangfuseListsFilterAndPage(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.sendEvents(append(updatedTrace(), langfuseEvent("trace-create", 9, obj{"id": "other", "tags": []string{"a"}}))...)
	for query, want := range map[string]string{
		"traces": "other Order/7", "traces?limit=1&page=2": "Order/7", "traces?orderBy=timestamp.asc": "Order/7 other",
		"traces?tags=a&tags=b": "Order/7", "traces?userId=ada": "Order/7", "traces?sessionId=none": "",
		"traces?fromTimestamp=" + langfuseTime(9): "other", "observations?type=GENERATION": "G 1", "observations?traceId=none": "",
		"v2/observations?sessionId=chat&limit=1&cursor=2": "S", "sessions": "chat",
		`traces?filter=[{"column":"metadata","key":"n","operator":">","value":1}]`: "Order/7",
	} {
		w.wantLangfuseIDs(query, want)
	}
	w.call("GET /api/public/sessions/chat", "").want(200, `"observations":["S","G 1"]`)
	w.call(`GET /api/public/traces?filter=[{"column":"bookmarked","operator":"="}]`, "").want(400, "bookmarked")
	first := w.call("GET /v1/spans?page_size=3", "").want(200, "t-other")
	w.call("GET /v1/spans?page_token="+first.field("next_page_token"), "").want(200, `"G 1"`)
}

func TestLangfuseScoresKeepTheirTypeAndTarget(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.call("POST /api/public/scores", `[{"id": "v", "name": "ok", "value": 0, "dataType": "BOOLEAN", "traceId": "Order/7"},
		{"name": "ok", "value": 2, "dataType": "BOOLEAN", "traceId": "Order/7"}]`).want(207, `"accepted":1`, "data_type")
	w.sendEvents(updatedTrace()...)
	w.call("POST /api/public/scores", `[{"id": "v", "name": "ok", "value": 1, "dataType": "BOOLEAN", "traceId": "Order/7"}]`).want(202)
	w.call("POST /api/public/scores", `{"id": "l", "name": "tone", "value": "1", "observationId": "G 1", "metadata": {"by": 7}}`).want(200, `"l"`)
	w.call("GET /api/public/v2/scores?name=ok", "").want(200, `"totalItems":1`, `"stringValue":"True"`, `"value":1`)
	w.call("GET /api/public/v3/scores?id=v,none", "").want(200, `"value":true`, `"subject":{"id":"Order/7","kind":"trace"}`)
	w.call("GET /api/public/traces/Order/7", "").want(200, `"dataType":"CATEGORICAL"`, `"metadata":{"by":7}`, `"observationId":"G 1"`)
	w.call("DELETE /api/public/scores/l", "").want(202)
	w.call("GET /api/public/scores/l", "").want(404)
}

// announce returns the id of a file, and the request line that uploads it or "".
func (w *webClient) announce(traceID, contentType, file string, headers ...string) (id, upload string) {
	sum := sha256.Sum256([]byte(file))
	reply := w.call("POST /api/public/media", message.JSONText(obj{
		"traceId": traceID, "contentType": contentType, "contentLength": len(file), "sha256Hash": base64.StdEncoding.EncodeToString(sum[:]),
	}), headers...).want(201)
	return reply.field("mediaId"), strings.Replace(reply.field("uploadUrl"), w.base, "PUT ", 1)
}

func (w *webClient) download(id string, headers ...string) webReply {
	url := w.call("GET /api/public/media/"+id, "", headers...).want(200).field("url")
	return w.call(strings.Replace(url, w.base, "GET ", 1), "").want(200)
}

func TestAnUploadURLIsGoodForOneFileOfOneTenantForAnHour(t *testing.T) {
	t.Parallel()
	var skew atomic.Int64
	w := start(t, func(c *rpc.Config) { c.Clock = func() time.Time { return time.Now().Add(time.Duration(skew.Load())) } }).web(nil)
	w.createTenant("acme", nil)
	acme := []string{"Authorization", "Bearer " + w.newKey("acme", "writer").Key}
	id, upload := w.announce("t", "text/html", "<p>one</p>", acme...)
	w.call(upload, "<p>two</p>").want(400, "sha256")
	w.call(upload, "<p>").want(400, "10 were declared")
	w.call(upload, "<p>one</p><p>").want(413)
	w.call(upload[:len(upload)-4], "<p>one</p>").want(403)
	w.call(strings.Replace(upload, "PUT", "GET", 1), "").want(403)
	w.call("PATCH /api/public/media/"+id, `{"uploadHttpStatus": 200}`, acme...).want(404)
	w.call(upload, "<p>one</p>", "Content-Type", "text/html").want(200)
	if got := w.download(id, acme...); got.text != "<p>one</p>" || got.Header.Get("Content-Disposition") != "attachment" {
		t.Errorf("download: %q with %v", got.text, got.Header)
	}
	w.call("GET /api/public/media/"+id, "").want(404)
	skew.Store(int64(time.Hour))
	w.call(upload, "<p>one</p>").want(403, "expired")
}

func TestMediaIsErasedWithTheLastOfItsSessions(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w, file := f.web(nil), strings.Repeat("\x00portrait", 70_000)
	id, upload := w.announce("0", "image/png", file)
	w.call(upload, file).want(200)
	for i, user := range []string{"ada", "ada", "bob"} { // each file precedes its trace
		if _, upload := w.announce(fmt.Sprint(i), "image/png", file); upload != "" {
			t.Error("a stored file got an upload URL")
		}
		w.sendEvents(langfuseEvent("trace-create", i, obj{"id": i, "sessionId": user, "userId": user}))
	}
	w.wantCounts(2, 0, 0, 0)
	if pieces := len(w.nodesOf(stored.MediaType)); pieces != 4 {
		t.Errorf("%d pieces, want two in each session", pieces)
	}
	for _, user := range []string{"bob", "ada"} {
		if w.download(id).text != file {
			t.Errorf("the file differs before the erasure of %s", user)
		}
		must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{MetadataKey: "user_id", MetadataValue: user}))
		f.finishErasures()
	}
	w.call(upload, file).want(400, "erased")
	late := obj{"id": "g", "traceId": "0", "output": "a portrait", "endTime": time.Now().Add(time.Minute)}
	w.tryEvents(langfuseEvent("generation-update", 9, late)).want(207, "erased")
	w.tryEvents(
		langfuseEvent("generation-create", 1, obj{"traceId": "queued", "input": "a portrait"}),
		langfuseEvent("trace-create", 0, obj{"id": "queued", "userId": "ada"}),
	).want(207, `"successes":[]`)
	if found := f.remains("portrait"); found != nil {
		t.Errorf("not erased: %v", found)
	}
}

func TestPluginsMaskLangfuseUpdatesAndTextFiles(t *testing.T) {
	t.Parallel()
	w := start(t, maskingHost(t)).web(nil)
	w.sendEvents(updatedTrace()[:3]...)
	w.sendEvents(
		langfuseEvent("trace-create", 4, obj{"id": "Order/7", "userId": dave, "output": dave, "metadata": obj{dave: dave}}),
		langfuseEvent("generation-update", 5, obj{"id": "G 1", "name": dave, "input": dave, "output": dave}),
	)
	id, upload := w.announce("Order/7", "text/plain", "write to "+dave)
	w.call(upload, "write to "+dave).want(200)
	if all := strings.Join(w.lines(), "") + w.download(id).want(200, "write to ").text; strings.Contains(all, dave) {
		t.Errorf("not masked: %s", all)
	}
	w.call("GET /api/public/traces?userId="+dave, "").want(200, "Order/7")
}

//test:norace
func TestALangfuseUpdateThatAStoredCallIgnoresWarns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ kind, member, reason string }{
		{"trace-create", "sessionId", "other_session"},
		{"trace-create", "release", "other_label"},
		{"trace-create", "environment", "other_label"},
		{"generation-update", "environment", "other_label"},
	} {
		t.Run(c.kind+" "+c.member, func(t *testing.T) {
			w := start(t, func(c *rpc.Config) { c.Clock = func() time.Time { return time.Now().Add(24 * time.Hour) } }).web(nil)
			w.sendEvents(langfuseEvent("trace-create", 0, obj{"id": "t", c.member: "first"}))
			w.sendEvents(langfuseEvent("generation-create", 1, obj{"id": "t", "traceId": "t", "input": "q", "output": "a"}))
			for i, value := range []string{"first", "second"} {
				if err := w.server.Expire(t.Context()); err != nil || w.pendingNodes() > 0 {
					t.Fatalf("the session key still waits: %v", err)
				}
				w.call("GET /v1/senders", "").want(200).without(c.reason)
				w.sendEvents(langfuseEvent(c.kind, 2+i, obj{"id": "t", c.member: value}))
			}
			w.call("GET /v1/senders", "").want(200, c.reason)
		})
	}
}

//test:norace
func TestTheReplyToALangfuseScoreHasItsWarnings(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	call := a.recordScoredCalls("k", 1)
	a.archiveNow(call.SessionId)
	w := a.web(nil)
	for want, score := range map[string]obj{
		"sessionId was ignored":             {"traceId": "t", "sessionId": "s"},
		"datasetRunId was ignored":          {"traceId": "t", "datasetRunId": "r"},
		"archive restore " + call.SessionId: {"traceId": call.PromptId},
	} {
		score["name"] = "stars"
		score["value"] = 1
		w.call("POST /api/public/scores", message.JSONText(score)).want(200, want)
		w.call("POST /api/public/scores", message.JSONText([]obj{score})).want(202, want)
		w.call("POST /api/public/scores", message.JSONText([]obj{score, {}})).want(207, want)
		score["id"] = want[:7]
		w.tryEvents(langfuseEvent("score-create", 0, score)).want(207, want, `"errors":[]`)
	}
	w.call("POST /api/public/scores", `{"name": "n", "value": 1, "traceId": "t", "sessionId": null}`).want(200).without("warnings")
}

//test:norace-file

package apitest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// wantLangfuseIDs checks the ids on a page, and returns its cursor.
func (w *webClient) wantLangfuseIDs(query, want string) (cursor string) {
	w.t.Helper()
	var got struct {
		Data []struct{ ID string }
		Meta struct{ Cursor string }
	}
	err := json.Unmarshal([]byte(w.call("GET /api/public/"+query, "").want(200).text), &got)
	var ids []string
	for _, item := range got.Data {
		ids = append(ids, item.ID)
	}
	if err != nil || strings.Join(ids, " ") != want {
		w.t.Errorf("%s: got %q, %v; want %s", query, ids, err, want)
	}
	return got.Meta.Cursor
}

// sendScored sends a trace of ada with a score, both named after their second.
func (w *webClient) sendScored(second int) {
	id := fmt.Sprint(second)
	score := langfuseEvent("score-create", second, obj{"id": id, "traceId": id, "name": "stars", "value": second})
	w.sendEvents(append(askedBy("ada", id, second, nil), score)...)
}

func TestLangfuseListsFilterOnTheValuesThatTheyShow(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	for _, second := range []int{3, 1, 2} {
		w.sendScored(second)
	}
	w.sendEvents(askedBy("bob", "0", 0, obj{"sessionId": "chat of ada", "environment": "prod", "public": true})...)
	where := func(kind, column, operator string, value any) string {
		return "?filter=" + url.QueryEscape(message.JSONText([]obj{{"type": kind, "column": column, "operator": operator, "value": value}}))
	}
	for _, c := range [][2]string{
		{"traces" + where("number", "totalCost", ">", 0.004), "3 2"},
		{"observations" + where("number", "totalCost", ">", 0.004), "g-3 g-2"},
		{"observations" + where("boolean", "public", "=", true), "g-0"},
		{"traces" + where("datetime", "timestamp", ">", langfuseTime(2)), "3"},
		{"traces" + where("datetime", "timestamp", "<=", langfuseTime(1)), "1 0"},
		{"traces?fromTimestamp=" + langfuseTime(2) + "&toTimestamp=" + langfuseTime(2), ""},
		{"traces?fromTimestamp=0001-01-01T00:00:00Z&environment=prod", "0"},
		{"traces?environment=default", "3 2 1"},
		{"traces?userId=ada", "3 2 1"},
		{"traces?orderBy=totalCost.asc&limit=2&page=2", "2 3"},
		{"traces?orderBy=name.desc&page=2", ""},
		{"v2/scores?userId=ada", "2 1 3"},
		{"v2/scores?traceTags=none", ""},
	} {
		w.wantLangfuseIDs(c[0], c[1])
	}
	w.call("GET /api/public/traces/0", "").want(200, `"userId":"bob"`)
	w.call("GET /api/public/traces?fromTimestamp=noon", "").want(400, "noon")
}

func TestWritesDoNotShiftALangfuseCursor(t *testing.T) {
	t.Parallel()
	for query, prefix := range map[string]string{"v2/observations?": "g-", "v2/observations?level=DEFAULT&": "g-", "v3/scores?": ""} {
		w := start(t).web(nil)
		w.sendScored(1)
		w.sendScored(2)
		cursor := w.wantLangfuseIDs(query+"limit=1", prefix+"2")
		w.sendScored(3)
		if next := w.wantLangfuseIDs(query+"limit=1&cursor="+cursor, prefix+"1"); next != "" {
			t.Errorf("%s: the last page has a cursor", query)
		}
	}
}

func TestAListTakesOneReadIndexAndOneSnapshot(t *testing.T) {
	t.Parallel()
	r := start(t)
	// A write follows every call that reads the graph, so each further snapshot would have another revision.
	var mu sync.Mutex
	var revisions map[uint64]bool
	observe := func(_ context.Context, c *txn.Call, next func() error) error {
		err := next()
		mu.Lock()
		defer mu.Unlock()
		if revision := c.Revision.Load(); revisions != nil && revision != 0 && err == nil {
			revisions[revision] = true
			_, err = r.server.Graph.CreateSession(t.Context(), &pb.CreateSessionRequest{})
		}
		return err
	}
	r.server.Intercept("observe", "", observe)
	w := r.web(nil)
	for second := range 10 {
		w.sendScored(second)
	}
	for _, path := range []string{
		"/v1/traces", "/api/public/traces", "/api/public/traces?orderBy=latency.asc", "/api/public/traces/1", "/api/public/observations",
		"/api/public/v2/observations?limit=5", "/api/public/sessions", "/api/public/sessions/chat%20of%20ada", "/api/public/v2/scores?userId=ada",
	} {
		for consistency, want := range map[string]int{"linearizable": 1, "local": 0} {
			mu.Lock()
			revisions = map[uint64]bool{}
			mu.Unlock()
			w.log.Set(func() { w.log.Stale = nil })
			w.call("GET "+path, "", "memory-graph-consistency", consistency).want(200)
			mu.Lock()
			w.log.Set(func() {
				if len(w.log.Stale) != want || len(revisions) != 1 {
					t.Errorf("%s, %s: read indexes %v and snapshots %v, want %d and 1", path, consistency, w.log.Stale, revisions, want)
				}
			})
			mu.Unlock()
		}
	}
}

func TestATraceHasTheScoresOfItsCalls(t *testing.T) {
	t.Parallel()
	for _, traceID := range []string{"", "own"} {
		r := start(t)
		r.record(obj{"call_id": "other", "input": "p", "output": "b"})
		call := r.record(obj{"session_key": "k", "call_id": "c", "trace_id": traceID, "input": "q", "output": "a", "session_metadata": obj{"user": "ada"}})
		id := r.listTraces(&pb.ListTracesRequest{User: "ada"})[0].TraceId
		for _, s := range []*pb.Score{
			{Id: "1", CallId: "c"}, {Id: "2", TraceId: id}, {Id: "3", ResponseId: call.ResponseId}, {Id: "4", SessionKey: "k"}, {CallId: "other"},
		} {
			s.Comment = s.Id
			must[*pb.Score](t)(r.tryScore(s))
		}
		r.wantScores(&pb.ListScoresRequest{TraceId: id}, "1", "2", "3")
		r.wantScores(&pb.ListScoresRequest{CallId: "c"}, "1", "3")
		w := r.web(nil)
		w.wantLangfuseIDs("v2/scores?userId=ada", "3 2 1")
		w.wantLangfuseIDs("v2/scores?sessionId=k", "4")
		page := "v3/scores?limit=2&traceId=" + id
		w.wantLangfuseIDs(page+"&cursor="+w.wantLangfuseIDs(page, "3 2"), "1")
		w.call("GET /api/public/v2/scores/1", "").want(200, `"traceId":"`+id, `"sessionId":null`)
		w.call("GET /api/public/traces/"+id, "").want(200, `"id":"1"`, `"id":"2"`, `"id":"3"`)
	}
}

func TestLangfuseSeparatesSessionsWhoseKeysMaskAlike(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.redact()
	ada := f.record(obj{"session_key": "ada@example.com", "trace_id": "zebra", "input": "q", "output": "a"})
	bob := f.record(obj{"session_key": "bob@example.com", "trace_id": "giraffe", "input": "q", "output": "a"})
	must[*pb.Score](t)(f.tryScore(&pb.Score{Id: "vote", SessionId: ada.SessionId}))
	w := f.web(nil)
	w.wantLangfuseIDs("sessions", bob.SessionId+" "+ada.SessionId)
	for _, id := range []string{ada.SessionId, "ada@example.com"} {
		w.call("GET /api/public/sessions/"+id, "").want(200, "zebra", `"sessionId":"`+id).without("giraffe")
		w.wantLangfuseIDs("traces?sessionId="+id, "zebra")
		w.wantLangfuseIDs("observations?sessionId="+id, ada.ResponseId)
		w.wantLangfuseIDs("v2/scores?sessionId="+id, "vote")
	}
	f.record(obj{"input": "q", "output": "a", "session_metadata": obj{"user_id": "[mail]"}})
	w.call("GET /api/public/traces?userId=ada@example.com", "").want(200, `"warnings":["some records cannot be matched`)
}

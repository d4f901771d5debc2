//go:build !race

package callcost_test

import (
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/traffic"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// maxGrowth bounds the rows that a page reads with ten times the older sessions.
	maxGrowth      = 1.5
	recentSessions = 100
	olderSessions  = 40
	// Sessions are numbered backwards in time, and sessionInterval apart.
	sessionInterval   = 2 * time.Hour
	sessionsPerExport = 20
	ratersPerTrace    = 4
)

// lists has the filters of each list. The reply to each must contain the text.
var lists = []struct {
	path, text string
	filters    []string
}{
	{"/v1/traces?limit=10", "trace_id", []string{
		"", "model=gpt-4o", "model=gpt-4o&oldest_first=true", "requested_model=gpt-4o", "service=shop", "tool=get_account", "agent=support",
		"failed=true", "failed_step=get_account", "score=helpful<0.5", "score=helpful<0.5&with_session_scores=true", "score=safe=",
		"source=faq.md", "call_metadata[team]=team-1", "name=agent", "session_key=session-3&model=gpt-4o", "user=ada&model=gpt-4o",
		"metadata[user_id]=bob", "model=gpt-4o&with_total=true&after=7d", "model=gpt-4o&with_total=true", "order_by=cost&after=7d", "order_by=cost",
	}},
	{"/v1/calls?limit=10", "response_id", []string{
		"", "model=gpt-4o", "requested_model=gpt-4o", "service=shop", "tool=get_account", "score=helpful<0.5",
		"score=helpful<0.5&with_session_scores=true", "call_metadata[team]=team-1", "user=ada", "metadata[user_id]=bob",
	}},
	{"/v1/tool-invocations?limit=10", "tool_name", []string{
		"", "tool=get_account", "model=gpt-4o", "service=shop", "failed=true", "contains=note", "call_metadata[team]=team-1", "user=ada",
		"user=bob",
	}},
	{"/v1/spans?page_size=10", "span_id", []string{"order_by=time", "name=retrieve", "service=shop", "user=ada", "user=bob"}},
	{"/v1/scores?limit=10", "helpful", []string{"", "name=helpful", "service=shop", "user=ada"}},
	{"/v1/session-summaries?limit=10", "session-", []string{
		"", "model=gpt-4o", "requested_model=gpt-4o", "service=shop", "tool=get_account", "has_failure=true", "score=helpful<0.5",
		"user=ada", "metadata[user_id]=bob", "order_by=cost",
	}},
	{"/ui/traces?page=", "traces/", []string{"", "model=gpt-4o", "score=helpful<0.5", "order_by=cost"}},
	{"/ui/calls?page=", "Calls get_account", []string{""}},
	{"/ui/scores?source=user", "<small>Trace</small>", []string{""}},
	{"/api/public/traces?limit=10", "agent", []string{"userId=ada"}},
	{"/api/public/observations?limit=10", "traceId", []string{"", "userId=ada"}},
	{"/api/public/sessions?limit=10", "session-", []string{""}},
	{"/api/public/v2/scores?limit=10", "helpful", []string{""}},
}

const (
	readsRange    = "sorting the matches reads the whole period, and counting them does so up to a budget"
	readsSessions = "an old session can have a new record, so all selected sessions are read, if they are at most 1,000"
	readsDays     = "one rollup of each day and model shows which index applies"
)

// exceptions has the requests that read more with more history, and why.
var exceptions = map[string]string{
	"/api/public/observations?limit=10":                     readsRange,
	"/v1/traces?limit=10&model=gpt-4o&with_total=true":      readsRange,
	"/v1/traces?limit=10&order_by=cost":                     readsRange,
	"/v1/traces?limit=10&metadata[user_id]=bob":             readsSessions,
	"/v1/calls?limit=10&metadata[user_id]=bob":              readsSessions,
	"/v1/tool-invocations?limit=10&user=bob":                readsSessions,
	"/v1/spans?page_size=10&user=bob":                       readsSessions,
	"/api/public/sessions?limit=10":                         readsRange,
	"/v1/session-summaries?limit=10&service=shop":           readsDays,
	"/v1/session-summaries?limit=10&requested_model=gpt-4o": readsDays,
}

func TestAFirstPageReadsNoOlderHistory(t *testing.T) {
	var before, after map[string]uint64
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(trafficStart))
		n := startNode(t, t.TempDir())
		defer n.stop()
		n.recordSessions(0, recentSessions+olderSessions)
		before = n.readLists()
		n.recordSessions(recentSessions+olderSessions, recentSessions+10*olderSessions)
		after = n.readLists()
	})
	for url, rows := range before {
		t.Logf("%-80s %5d %5d", url, rows, after[url])
		grows := float64(after[url]) > maxGrowth*float64(rows)
		if grows && exceptions[url] == "" {
			t.Errorf("%s reads %d rows, and %d with ten times the older history", url, rows, after[url])
		}
	}
	for url := range exceptions {
		if float64(after[url]) <= maxGrowth*float64(before[url]) {
			t.Errorf("%s reads %d and then %d rows: remove its exception", url, before[url], after[url])
		}
	}
}

// A judge of conversations reads the turns in this way.
func TestTheTurnsOfAChatWithToolsTakeLinearReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, t.TempDir())
		defer n.stop()
		rowsPerTurn := func(turns int) float64 {
			session := n.recordChatWithTool(turns)
			awaitIdle()
			before := n.rowsRead()
			n.get("/v1/traces?limit=1000&oldest_first=true&with_turns=true&without_content=true&session_id="+session, "Answer 9")
			return float64(n.rowsRead()-before) / float64(turns)
		}
		if short, long := rowsPerTurn(20), rowsPerTurn(120); long > 1.1*short {
			t.Errorf("a turn takes %.0f rows in a short chat, and %.0f in a long one", short, long)
		}
	})
}

// recordChatWithTool records a chat whose first turn calls a tool, and returns its session's id.
func (n *node) recordChatWithTool(turns int) (session string) {
	var history []any
	for turn := range turns {
		history = append(history, map[string]any{"role": "user", "content": fmt.Sprint("Question ", turn)})
		input, err := structpb.NewValue(history)
		must(n.t, err)
		answer := map[string]any{"role": "assistant", "content": fmt.Sprint("Answer ", turn)}
		if turn == 0 {
			answer["tool_calls"] = []any{map[string]any{"id": "1", "function": map[string]any{"name": "find", "arguments": "{}"}}}
		}
		output, err := structpb.NewValue(answer)
		must(n.t, err)
		time.Sleep(time.Millisecond)
		reply, err := graphgrpc.NewCallServiceClient(n.conn).RecordCall(n.t.Context(), &pb.RecordCallRequest{
			SessionKey: fmt.Sprint("chat-", turns), Input: input, Output: output,
		})
		must(n.t, err)
		history = append(history, answer)
		session = reply.SessionId
	}
	return session
}

func (n *node) rowsRead() uint64 {
	synctest.Wait()
	c := n.counters().store
	return c.PointReads + c.Seeks + c.Steps
}

// readLists returns the rows that each request of the table reads.
func (n *node) readLists() map[string]uint64 {
	awaitIdle()
	rows := map[string]uint64{}
	for _, list := range lists {
		for _, filter := range list.filters {
			url := strings.TrimSuffix(list.path+"&"+filter, "&")
			before := n.rowsRead()
			n.get(url, list.text)
			rows[url] = n.rowsRead() - before
		}
	}
	return rows
}

func (n *node) get(url, text string) {
	reply, err := n.web.Get("http://localhost" + url)
	must(n.t, err)
	body, err := io.ReadAll(reply.Body)
	must(n.t, err)
	must(n.t, reply.Body.Close())
	if reply.StatusCode != http.StatusOK || !strings.Contains(string(body), text) {
		n.t.Errorf("%s: got %s %.300s, want %q in it", url, reply.Status, body, text)
	}
}

// recordSessions records the sessions with the numbers from first up to, but without, end.
func (n *node) recordSessions(first, end int) {
	for ; first < end; first += sessionsPerExport {
		export := &collector.ExportTraceServiceRequest{}
		scores := &pb.BatchScoresRequest{}
		for number := first; number < first+sessionsPerExport; number++ {
			spans := sessionSpans(number)
			export.ResourceSpans = append(export.ResourceSpans, spans)
			scores.Scores = append(scores.Scores, scoresOf(spans, float64(number%3))...)
		}
		_, err := collector.NewTraceServiceClient(n.conn).Export(n.t.Context(), export)
		must(n.t, err)
		_, err = graphgrpc.NewScoreServiceClient(n.conn).Batch(n.t.Context(), scores)
		must(n.t, err)
	}
}

// sessionSpans returns the traffic of a session. Every second one has the service shop, a failed tool, the source faq.md and
// the user bob. The user ada has only recent sessions.
func sessionSpans(number int) *tracepb.ResourceSpans {
	start := trafficStart.Add(-time.Duration(number+1) * sessionInterval)
	all := traffic.Export(traffic.Session(uint64(number), start)).ResourceSpans[0]
	values := map[string]string{}
	if number%2 == 0 {
		service := &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: "shop"}}
		all.Resource = &resourcepb.Resource{Attributes: []*commonpb.KeyValue{{Key: "service.name", Value: service}}}
		values["user.id"] = "bob"
		values["retrieval.documents.0.document.metadata"] = `{"source":"faq.md"}`
	} else if number < recentSessions {
		values["user.id"] = "ada"
	}
	for _, span := range all.ScopeSpans[0].Spans {
		if number%2 == 0 && span.Name == "get_account" {
			span.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: "timeout"}
		}
		for _, attribute := range span.Attributes {
			if value, ok := values[attribute.Key]; ok {
				attribute.Value.Value = &commonpb.AnyValue_StringValue{StringValue: value}
			}
		}
	}
	return all
}

// scoresOf returns several for each trace, because a name with up to 1,000 scores is listed by reading them all.
func scoresOf(all *tracepb.ResourceSpans, value float64) (scores []*pb.Score) {
	for _, span := range all.ScopeSpans[0].Spans {
		if len(span.ParentSpanId) > 0 {
			continue
		}
		for range ratersPerTrace {
			scores = append(scores, &pb.Score{
				Name: "helpful", Source: "user", TraceId: hex.EncodeToString(span.TraceId), Value: structpb.NewNumberValue(value),
			})
		}
	}
	return scores
}

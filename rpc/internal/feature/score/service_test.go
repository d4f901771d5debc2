package score_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

type fixture struct {
	*txntest.Graph
	t      *testing.T
	scores *score.Service
}

func newFixture(t *testing.T) *fixture {
	g := txntest.New(t, usage.Consumer(nil))
	return &fixture{g, t, &score.Service{Graph: g, Index: &usage.Service{Graph: g}}}
}

func parse[M proto.Message](t *testing.T, m M, format string, args ...any) M {
	t.Helper()
	return txntest.Must(m, protojson.Unmarshal([]byte("{"+fmt.Sprintf(format, args...)+"}"), m))(t)
}

func (f *fixture) call(id, fields string) *pb.RecordCallResponse {
	f.t.Helper()
	req := parse(f.t, &pb.RecordCallRequest{}, `"call_id": %q, "model": "m", "input": [{"role": "user", "content": %[1]q}],
		"output": {"role": "assistant", "content": "Yes."}, %s`, id, fields)
	return txntest.Must((&calls.Service{Graph: f}).RecordCall(f.t.Context(), req))(f.t)
}

func (f *fixture) put(format string, args ...any) *pb.Score {
	f.t.Helper()
	return txntest.Must(f.scores.Put(f.t.Context(), parse(f.t, &pb.Score{}, format, args...)))(f.t)
}

// list reads pages of two.
func (f *fixture) list(fields string) (all []*pb.Score) {
	f.t.Helper()
	req := parse(f.t, &pb.ListScoresRequest{}, "%s", fields)
	for req.Limit = 2; ; {
		page := txntest.Must(f.scores.List(f.t.Context(), req))(f.t)
		all, req.PageToken = append(all, page.Scores...), page.NextPageToken
		if req.PageToken == "" {
			return all
		}
	}
}

func (f *fixture) wantIDs(fields, want string) {
	f.t.Helper()
	var ids []string
	for _, s := range f.list(fields) {
		ids = append(ids, s.Id)
	}
	if got := strings.Join(ids, " "); got != want {
		f.t.Errorf("list {%s}: got %q, want %q", fields, got, want)
	}
}

func TestAScoreJoinsItsTargetInEitherOrder(t *testing.T) {
	for target, ofResponse := range map[string]bool{
		`"call_id": "c"`: true, `"trace_id": "t", "span_id": "s"`: true, `"trace_id": "t"`: false, `"session_key": "k"`: false,
	} {
		f := newFixture(t)
		early := f.put(`"id": "early", "name": "helpful", "value": true, %s`, target)
		if early.SessionId != "" || early.ExpiresAt == nil {
			t.Errorf("%s: got %v, want it to wait", target, early)
		}
		f.call("other", `"session_key": "other", "trace_id": "other", "span_id": "s"`)
		f.wantIDs(target, "early")
		call := f.call("c", `"session_key": "k", "trace_id": "t", "span_id": "s"`)
		f.put(`"id": "late", "name": "helpful", "value": true, %s`, target)
		f.wantIDs(target, "late early")
		for _, s := range f.list("") {
			if s.SessionId != call.SessionId || (s.ResponseId == call.ResponseId) != ofResponse || s.ExpiresAt != nil || !s.Value.GetBoolValue() {
				t.Errorf("%s: got %v, want it with %v", target, s, call)
			}
		}
	}
}

func TestAPageAndACountOfScoresStopAtTheBudget(t *testing.T) {
	f := newFixture(t)
	f.call("c", `"session_key": "k", "trace_id": "t"`)
	for i := range 12 {
		f.put(`"id": "%d", "name": "n", "value": 1, "call_id": "c", "source": %q`, i, map[bool]string{true: "judge", false: "user"}[i%7 == 0])
	}
	ctx := paging.WithBudget(t.Context(), 3)
	var pages []string
	for req := (&pb.ListScoresRequest{Source: "judge"}); pages == nil || req.PageToken != ""; {
		page := txntest.Must(f.scores.List(ctx, req))(t)
		ids := ""
		for _, s := range page.Scores {
			ids += s.Id
		}
		pages = append(pages, fmt.Sprint(ids, ":", page.GetStoppedEarly()))
		req.PageToken = page.NextPageToken
	}
	if got, want := strings.Join(pages, " "), ":true 7:true :true 0:true :false"; got != want {
		t.Errorf("got the pages %q, want %q", got, want)
	}
	if ofTrace := txntest.Must(f.scores.List(ctx, &pb.ListScoresRequest{TraceId: "t"}))(t); len(ofTrace.Scores) != 12 {
		t.Errorf("got %v, want all scores of the trace", ofTrace)
	}
	for budget, want := range map[int64]paging.Count{3: {Total: 3, IsLowerBound: true}, paging.DefaultBudget: {Total: 12}} {
		var got paging.Count
		txntest.Must(f.scores.List(paging.WithCount(paging.WithBudget(t.Context(), budget), &got), &pb.ListScoresRequest{Name: "n"}))(t)
		if got != want {
			t.Errorf("budget %d: got %+v, want %+v", budget, got, want)
		}
	}
}

func TestASpanScoreFindsItsCallAfterItsTrace(t *testing.T) {
	f := newFixture(t)
	f.call("a", `"session_key": "one", "trace_id": "t", "span_id": "a"`)
	f.put(`"name": "n", "value": 1, "trace_id": "t", "span_id": "b"`)
	b := f.call("b", `"session_key": "two", "trace_id": "t", "span_id": "b"`)
	if got := f.list(""); len(got) != 1 || got[0].ResponseId != b.ResponseId || got[0].SessionId != b.SessionId {
		t.Errorf("got %v, want one score of %v", got, b)
	}
}

func TestAVoteThatIsChangedADayLaterIsStoredOnce(t *testing.T) {
	f := newFixture(t)
	f.call("a", `"session_key": "one"`)
	f.call("b", `"session_key": "two"`)
	first := f.put(`"id": "vote", "name": "helpful", "value": 1, "comment": "good", "call_id": "a"`)
	for _, target := range []string{"a", "b", "unknown", "a"} {
		f.Now = f.Now.Add(25 * time.Hour)
		put := f.put(`"id": "vote", "name": "helpful", "value": 0, "metadata": {"a": ["<b>"]}, "call_id": %q`, target)
		got := f.list("")
		if len(got) != 1 || !proto.Equal(got[0], put) || put.Comment != "" || !proto.Equal(put.CreatedAt, first.CreatedAt) {
			t.Fatalf("%s: got %v, want %v", target, got, put)
		}
		txntest.Must(f.scores.Put(t.Context(), got[0]))(t) // what was read can be put
	}
	txntest.Must(f.scores.Delete(t.Context(), &pb.ScoreRequest{Id: "vote"}))(t)
	_, err := f.scores.Delete(t.Context(), &pb.ScoreRequest{Id: "vote"})
	f.WantRefusal(err, graph.NotFound, "")
	f.wantIDs("", "")
}

func TestOnlyAScoreWithoutItsTargetExpires(t *testing.T) {
	f := newFixture(t)
	f.call("c", `"session_key": "k"`)
	f.put(`"id": "lost", "name": "n", "value": 1, "call_id": "never"`)
	f.put(`"id": "run", "name": "n", "value": 1, "run_id": "r"`)
	f.put(`"id": "call", "name": "n", "value": 1, "call_id": "c"`)
	for _, want := range []string{"call run lost", "call run"} {
		f.Now = f.Now.Add(recorded.ScoreTTL * 2 / 3)
		txntest.Must(0, score.Expire(t.Context(), f, f.Now))(t)
		f.wantIDs("", want)
	}
}

func TestListsFilter(t *testing.T) {
	f := newFixture(t)
	call := f.call("c", `"session_key": "k", "trace_id": "t", "span_id": "s"`)
	f.put(`"id": "1", "name": "a", "value": 1, "response_id": %q, "timestamp": "2020-01-01T00:00:00Z"`, call.ResponseId)
	f.put(`"id": "2", "name": "a", "value": 1, "session_id": %q, "source": "user"`, call.SessionId)
	f.put(`"id": "3", "name": "b", "value": "rude", "trace_id": "t", "span_id": "s"`)
	f.put(`"id": "4", "name": "a", "value": 1, "run_id": "r"`)
	for fields, want := range map[string]string{
		``: "4 3 2 1", `"name": "a"`: "4 2 1", `"source": "user"`: "2", `"call_id": "c"`: "3 1", `"session_key": "k"`: "3 2 1",
		`"session_key": "k", "name": "b"`: "3", `"session_key": "x"`: "", `"session_id": "x"`: "", `"run_id": "r"`: "4",
		`"session_id": "k"`: "3 2 1",

		`"run_id": "r", "session_key": "k"`: "", `"before": "2021-01-01T00:00:00Z"`: "1", `"after": "2021-01-01T00:00:00Z"`: "4 3 2",
	} {
		f.wantIDs(fields, want)
	}
}

func TestABadScoreNamesItsField(t *testing.T) {
	f := newFixture(t)
	prompt := f.call("c", `"session_key": "k"`).PromptId
	const named, valued = `"name": "n", "call_id": "c", `, `"name": "n", "value": 1, `
	for _, c := range [][2]string{
		{"name", `"value": 1, "call_id": "c"`},
		{"value", named + `"value": null`},
		{"value", named + `"value": [1]`},
		{"value", named + `"value": 1e13`},
		{"value", named + `"value": "` + strings.Repeat("x", 257) + `"`},
		{"data_type", named + `"value": 2, "data_type": "BOOLEAN"`},
		{"comment", named + `"value": 2, "comment": "` + strings.Repeat("x", score.MaxTextBytes+1) + `"`},
		{"target", valued + `"source": "user"`},
		{"target", valued + `"call_id": "c", "session_key": "k"`},
		{"span_id", valued + `"span_id": "s"`},
		{"session_id", valued + `"session_id": "k"`},
		{"response_id", valued + `"response_id": "` + prompt + `"`},
	} {
		_, err := f.scores.Put(t.Context(), parse(t, &pb.Score{}, "%s", c[1]))
		f.WantRefusal(err, graph.Invalid, c[0])
	}
	f.wantIDs("", "")
}

func TestABatchKeepsItsGoodScoresOnceAcrossRetries(t *testing.T) {
	f := newFixture(t)
	req := parse(t, &pb.BatchScoresRequest{}, `"scores": [{"id": "a", "name": "n", "value": 1, "call_id": "c"}, {"name": "bad"},
		{"id": "a", "name": "n", "value": 2, "call_id": "c"}]`)
	for len(req.Scores) < 600 {
		req.Scores = append(req.Scores, parse(t, &pb.Score{}, `"name": "n", "value": 1, "call_id": "c"`))
	}
	first := txntest.Must(f.scores.Batch(f.Keyed("batch"), req))(t)
	single := txntest.Must(f.scores.Put(f.Keyed("put"), req.Scores[3]))(t)
	f.call("c", `"session_key": "k"`)
	if again := txntest.Must(f.scores.Batch(f.Keyed("batch"), req))(t); !proto.Equal(first, again) || first.Results[1].Error == "" {
		t.Errorf("got %v and %v, want both with one refusal", first.Results[:4], again.Results[:4])
	}
	if again := txntest.Must(f.scores.Put(f.Keyed("put"), req.Scores[3]))(t); again.Id != single.Id {
		t.Errorf("the retry got %v, want %v", again, single)
	}
	a := txntest.Must(f.scores.Get(t.Context(), &pb.ScoreRequest{Id: "a"}))(t)
	if n := len(f.list(`"session_key": "k"`)); n != 599 || f.Count(stored.ScoreType) != n || a.Value.GetNumberValue() != 2 {
		t.Errorf("got %d scores in the session and %v, want 599 and the value 2", n, a)
	}
}

func TestSourcesRankWhatSetsTheLowAnswersApart(t *testing.T) {
	f := newFixture(t)
	fact := txntest.Must((&memory.Service{Graph: f}).Put(t.Context(), &pb.PutMemoryRequest{Key: "fact", Text: "Wrong"}))(t)
	for i, c := range []struct {
		stars          int
		document, more string
	}{{1, "old.md", `, "memory_ids": ["` + fact.Id + `"]`}, {2, "old.md", ""}, {5, "new.md", ""}, {4, "new.md", ""}, {5, "old.md", ""}} {
		id := strconv.Itoa(i)
		f.call(id, fmt.Sprintf(`"session_key": %q, "trace_id": %[1]q, "documents": [{"source": "all.md"},
			{"source": %q, "text": "a"}, {"source": %[2]q, "text": %[1]q}]%[3]s`, id, c.document, c.more))
		f.put(`"name": "stars", "value": %d, "trace_id": %q`, c.stars, id)
		f.put(`"name": "stars", "value": %d, "call_id": %q`, c.stars, id)
		f.put(`"name": "grade", "value": "%d", "call_id": %q`, c.stars, id)
	}
	for fields, want := range map[string]string{
		`"name": "stars"`:                         "2/3 old.md 2/1 fact 1/0 all.md 2/3",
		`"name": "stars", "above": 3, "limit": 1`: "3/2 new.md 2/0",
		`"name": "grade", "labels": ["1"]`:        "1/4 fact 1/0 old.md 1/2 all.md 1/4",
		`"name": "unknown"`:                       "0/0",
	} {
		f.wantSources(fields, want)
	}
	_, err := f.scores.Sources(t.Context(), &pb.ScoreSourcesRequest{Name: "grade"})
	f.WantRefusal(err, graph.Invalid, "labels")
}

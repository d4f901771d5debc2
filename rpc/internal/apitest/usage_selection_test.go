package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

func TestAUserIsFoundAndErasedUnderBothKeys(t *testing.T) {
	t.Parallel()
	for _, masked := range []bool{false, true} {
		f := startForgetful(t)
		if masked {
			f.redact()
		}
		const ada, bob = "ada@example.com", "bob@example.com"
		var sessions []string
		for _, key := range []string{"user_id", "user"} {
			for _, owner := range [][2]string{{bob, "giraffe"}, {ada, "zebra"}} {
				text := "walnut " + owner[1] + " " + key
				call := f.record(obj{"session_key": text, "input": text, "output": "ok", "session_metadata": obj{key: owner[0]}})
				f.putMemory(&pb.PutMemoryRequest{Text: "likes " + text, Metadata: map[string]string{key: owner[0]}})
				must[*pb.Score](t)(f.tryScore(&pb.Score{Name: "n", Value: structpb.NewNumberValue(1), ResponseId: call.ResponseId, Comment: text}))
				sessions = append(sessions, call.SessionId)
			}
		}
		check := func(reply proto.Message, err error) {
			t.Helper()
			text := fmt.Sprint(reply)
			if err != nil || strings.Contains(text, "giraffe") || !strings.Contains(text, `zebra user_id"`) || !strings.Contains(text, `zebra user"`) {
				t.Errorf("masked %v: %T is %s, %v; want the user's records under both keys, and no others", masked, reply, text, err)
			}
		}
		check(f.usage().ListSessionSummaries(f.ctx(), &pb.ListSessionSummariesRequest{User: ada}))
		check(f.Query(f.ctx(), &pb.QueryRequest{User: ada}))
		check(f.trySearch(&pb.SearchRequest{Q: "walnut", User: ada}))
		check(f.trySearch(&pb.SearchRequest{Q: "likes", User: ada}))
		check(f.memories().List(f.ctx(), &pb.ListMemoriesRequest{User: ada}))
		check(f.memories().List(f.ctx(), &pb.ListMemoriesRequest{User: ada, Q: "walnut"}))
		check(f.memories().Recall(f.ctx(), &pb.RecallRequest{User: ada, Q: "walnut", MinRelevance: new(0.0)}))
		f.wantScores(&pb.ListScoresRequest{User: ada}, "walnut zebra user", "walnut zebra user_id")
		users := must[*pb.UsageResponse](t)(f.usage().Usage(f.ctx(), &pb.UsageRequest{GroupBy: []string{"user"}})).Rows
		if !masked && (len(users) != 2 || users[0].Group["user"] != ada || users[0].Calls != 2) {
			t.Errorf("usage by user is %v, want two calls of each", users)
		}

		file := f.backUp()
		// The receipt does not list this session, so a restore must find it by the user's second key.
		must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: sessions[3]}))
		issued := f.eraseNow(&pb.EraseRequest{User: ada, DeletedBefore: true})
		restored, _ := restoreWith(t, file, []receipt.Receipt{issued})
		for _, g := range []*forgetful{f, restored} {
			hits := g.searchAll(&pb.SearchRequest{Q: "walnut", MatchesOnly: true})
			if left := g.remains("zebra"); len(left) > 0 || len(hits) != 4 {
				t.Errorf("masked %v: the user's text is in %q, and %d of the 4 other texts are left", masked, left, len(hits))
			}
		}
		for _, key := range []string{"user_id", "user"} {
			_, err := f.tryRecord(obj{"input": "late", "output": "ok", "start_time": "2020-01-01T00:00:00Z", "session_metadata": obj{key: ada}})
			if status.Code(err) != codes.FailedPrecondition {
				t.Errorf("masked %v: a late call under %s: %v", masked, key, err)
			}
		}
	}
}

func TestResolveFindsEveryKindOfReference(t *testing.T) {
	t.Parallel()
	r := start(t)
	first := r.record(obj{"session_key": "ticket-7", "call_id": "chatcmpl-1", "trace_id": "abc123", "input": "a", "output": "b"})
	must[*pb.Session](t)(r.CloseSession(r.ctx(), &pb.CloseSessionRequest{SessionId: first.SessionId}))
	second := r.turn("ticket-7", "c", "a:d")
	keyedLikeAnID := r.turn(first.SessionId[:8], "e", "a:f")
	for ref, want := range map[string][]string{
		strings.ToUpper(first.SessionId): {"session id " + first.SessionId},
		first.SessionId[:30]:             {"session id_prefix " + first.SessionId},
		first.SessionId[:8]:              {"session session_key " + keyedLikeAnID.SessionId},
		"ticket-7":                       {"session session_key " + second.SessionId, "session session_key " + first.SessionId},
		first.ResponseId:                 {"node id " + first.ResponseId},
		"chatcmpl-1":                     {"node call_id " + first.ResponseId},
		"ABC123":                         {"trace id abc123"},
		"planner":                        {"node name " + r.agent("planner").Id},
		"unknown":                        nil,
	} {
		var got []string
		for _, m := range must[*pb.ResolveResponse](t)(r.usage().Resolve(r.ctx(), &pb.ResolveRequest{Ref: ref})).Matches {
			got = append(got, m.Kind+" "+m.MatchedBy+" "+m.Id)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s refers to %q, want %q", ref, got, want)
		}
	}
}

func TestAScopeReadsTheSameWithAndWithoutTheIndex(t *testing.T) {
	t.Parallel()
	r := start(t)
	var want []string
	for i := range 24 {
		user := []string{"ada", "bob"}[i%2]
		model := []string{"small", "large", "large"}[i%3]
		call := r.record(obj{"session_key": fmt.Sprint(i % 8), "model": model, "input": fmt.Sprint(i), "output": "ok", "session_metadata": obj{"user": user}})
		if user == "ada" && model == "large" {
			want = slices.Insert(want, 0, call.ResponseId)
		}
	}
	query := must[*graph.Query](t)(graph.NewQuery(&pb.QueryRequest{NodeType: new(stored.ResponseType), Filters: map[string]string{"model": "large"}}))
	for _, index := range []selection.Index{r.server.SessionIndex, nil} {
		read := must[selection.Read](t)(selection.Open(t.Context(), r.server.Engine, index, selection.Metadata{subject.User: "ada"}))
		var got []string
		var page graph.Page
		for more := true; more; more = page.Next != nil {
			page = must[graph.Page](t)(query.Page(read.Scope, graph.Paging{From: page.Next, Limit: 3}))
			for _, n := range page.Nodes {
				got = append(got, n.Id)
			}
		}
		responses := must[int64](t)(read.Scope.CountNodes(0, stored.ResponseType))
		read.Close()
		if !slices.Equal(got, want) || page.Total != 8 || responses != 12 {
			t.Errorf("with an index %v: got %q, %d of %d; want %q, 8 of 12", index != nil, got, page.Total, responses, want)
		}
	}
}

//test:norace
func TestSearchPagesVisitEachHitOnceDuringWrites(t *testing.T) {
	t.Parallel()
	for _, req := range []*pb.SearchRequest{{OrderBy: "time"}, {OrderBy: "time", GroupBySession: true}, {}} {
		r := start(t)
		var want, got []string
		for i := range 7 {
			want = slices.Insert(want, 0, r.turn(fmt.Sprint("old", i), "hello", "a:walnut").ResponseId)
		}
		proto.Merge(req, &pb.SearchRequest{Q: "walnut", Limit: 2, MatchesOnly: true})
		for i := range 4 {
			req.After = timestamppb.New(time.Unix(int64(i), 0)) // a time that is counted back from now moves like this
			reply := must[*pb.SearchResponse](t)(r.trySearch(req))
			for _, session := range reply.Sessions {
				reply.Hits = append(reply.Hits, session.Hits...)
			}
			for _, hit := range reply.Hits {
				got = append(got, hit.Node.Id)
			}
			got = append(got, reply.Warnings...)
			req.PageToken = reply.NextPageToken
			r.turn(fmt.Sprint("new", i), "hello", "a:walnut")
		}
		if !slices.Equal(got, want) || req.PageToken != "" {
			t.Errorf("%v: got %q, want %q", req, got, want)
		}
	}
}

func TestSearchWarnsIfEarlierPagesHaveChanged(t *testing.T) {
	t.Parallel()
	r := start(t)
	for i := range 4 {
		r.turn(fmt.Sprint(i), "hello", "a:walnut")
	}
	req := &pb.SearchRequest{Q: "walnut", Limit: 2, MatchesOnly: true}
	first := must[*pb.SearchResponse](t)(r.trySearch(req))
	must[*emptypb.Empty](t)(r.DeleteSession(r.ctx(), &pb.DeleteSessionRequest{SessionId: first.Hits[0].Node.SessionId}))
	req.PageToken = first.NextPageToken
	if got := must[*pb.SearchResponse](t)(r.trySearch(req)).Warnings; !strings.Contains(fmt.Sprint(got), "order has changed") {
		t.Errorf("got the warnings %q", got)
	}
}

//test:norace
func TestTheShownUserDoesNotDependOnTheFilter(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.redact()
	const ada = "ada@example.com"
	byUser := func(user string) *pb.UsageResponse {
		return must[*pb.UsageResponse](t)(f.usage().Usage(f.ctx(), &pb.UsageRequest{User: user, GroupBy: []string{"user"}}))
	}
	f.record(obj{"session_key": "both", "input": "q", "output": "a", "session_metadata": obj{"user_id": ada, "user": "nick"}})
	for user, want := range map[string]string{"": "[mail]", "nick": "[mail]", ada: ada} {
		usage, traces := byUser(user), f.listTraces(&pb.ListTracesRequest{User: user})
		if usage.Rows[0].Group["user"] != want || traces[0].User != want || len(usage.Warnings) > 0 {
			t.Errorf("user %q: got %v and %v, want %s", user, usage, traces, want)
		}
	}
	f.record(obj{"session_key": "one", "input": "q", "output": "a", "session_metadata": obj{"user": ada}})
	if all, one := byUser(""), byUser(ada); len(all.Warnings) != 1 || len(one.Rows) != 1 || len(one.Warnings) > 0 {
		t.Errorf("got %v and %v, want a warning without the filter, and one row with it", all, one)
	}
}

func TestURLsDropNoFilterSilently(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.web(nil).call("GET /v1/calls?metadata[plan]=x&metadata[plan]=pro", "").want(400, "2 times")
	w := r.browser()
	w.page("calls?metadata=plan=x&metadata=plan=pro", "Only the last applies")
	w.page("calls?time_zone=Asia/Tokyo", "usage?time_zone=Asia%2FTokyo")
	w.call("GET /ui/calls?time_zone=Tokyo", "").want(400, "time_zone")
}

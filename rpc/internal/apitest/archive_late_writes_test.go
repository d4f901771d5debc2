package apitest

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

//test:norace
func TestAUserWhoIsNamedAfterArchivalIsErasedFromTheWholeConversation(t *testing.T) {
	t.Parallel()
	for _, perCall := range []bool{true, false} {
		f := startForgetful(t, maskingHost(t))
		if perCall {
			must[*pb.RetentionPolicy](t)(f.setPerCallPolicy())
		}
		var ids []string
		for day, metadata := range []obj{{}, {}, {"user_id": dave}, {"user_id": "bob"}} {
			call := f.recordAt(noonOf(day), obj{"input": fmt.Sprint("q", day), "output": "a", "session_metadata": metadata})
			ids = append(ids, f.archiveNow(call.SessionId).SessionId)
		}
		preview := f.web(nil).call("POST /v1/erasure-preview", `{"erasure": {"user": "bob"}}`)
		preview.want(200, ids[3]).without(ids[1])
		must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{User: dave}))
		f.finishErasures()
		var left []string
		for _, s := range f.nodesOf(stored.SessionType) {
			left = append(left, s.Id)
		}
		if !slices.Equal(left, ids[3:]) {
			t.Errorf("per call %t: %v are left of %v, want only the last", perCall, left, ids)
		}
	}
}

func TestAClosedSessionThatAUserContinuesIsListedForReview(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	closed := f.turn("k", "q", "a:a").SessionId
	must[*pb.Session](t)(f.CloseSession(f.ctx(), &pb.CloseSessionRequest{SessionId: closed}))
	f.record(obj{"session_key": "k", "input": "r", "output": "b", "session_metadata": obj{"user": "ada"}})
	f.web(nil).call("POST /v1/erasure-preview", `{"erasure": {"user": "ada"}}`).want(200, closed, `"review"`, "was closed before")
}

//test:norace
func TestACallResentWithMoreTokensAfterArchivalCountsOnce(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	send := func(tokens int) *pb.RecordCallResponse {
		return a.record(obj{"session_key": "k", "call_id": "c", "input": "q", "output": callsTools("t"), "usage": obj{"prompt_tokens": tokens}})
	}
	want := func(tokens int64) {
		t.Helper()
		if got := a.usageOfTrace(""); got.Calls != 1 || got.ToolCalls != 1 || got.PromptTokens != tokens {
			t.Errorf("got %v, want one call with one tool and %d tokens", got, tokens)
		}
	}
	id := a.archiveNow(send(10).SessionId).SessionId
	for _, tokens := range []int{20, 30} {
		if got := send(tokens).Warnings; len(got) != 1 || got[0].Reason != "awaits_restore" {
			t.Errorf("with %d tokens, the warnings are %v", tokens, got)
		}
		want(10)
	}
	for range 2 {
		a.restoreNow(id)
		want(30)
	}
	a.checkState()
}

func TestAScoreOfAnArchivedCallNamesItsTraceOrTheRestoreThatItAwaits(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	call := a.recordScoredCalls("k", 1)
	a.archiveNow(call.SessionId)
	w := a.web(nil)
	w.call("GET /api/public/v2/scores", "").want(200, `"traceId":"`+call.PromptId)
	w.call("GET /api/public/v2/scores/k0", "").want(200, `"traceId":"`+call.PromptId)
	for _, s := range []*pb.Score{{CallId: "k0"}, {ResponseId: call.ResponseId}, {TraceId: call.PromptId}} {
		if got := must[*pb.Score](t)(a.tryScore(s)); got.AwaitsRestoreOf != call.SessionId {
			t.Errorf("got %v, want it to await the restore", got)
		}
	}
	if got := must[*pb.Score](t)(a.tryScore(&pb.Score{CallId: "unknown"})); got.AwaitsRestoreOf != "" {
		t.Errorf("got %v, want it to await its call", got)
	}
}

//test:norace
func TestAScoreThatIsPutAgainAfterArchivalCountsOnce(t *testing.T) {
	t.Parallel()
	for _, again := range []*pb.Score{{CallId: "k0"}, {SessionKey: "k"}} {
		a := startArchiveRig(t)
		id := a.archiveNow(a.recordScoredCalls("k", 1).SessionId).SessionId
		a.turn("k", "q", "a:a")
		total := a.usageOfTrace("")
		again.Id = "k0"
		again.Comment = "changed"
		must[*pb.Score](t)(a.tryScore(again))
		a.wantUsageTotal("put again", total)
		a.wantScores(&pb.ListScoresRequest{}, "")
		w := a.web(nil)
		w.call("GET /v1/scores", "").want(200, "archive restore "+id)
		w.call("POST /v1/erasure-preview", `{"erasure": {"user": "ada"}}`).want(200, `"score"`)
		a.restoreNow(id)
		a.wantUsageTotal("restored", total)
		a.wantScores(&pb.ListScoresRequest{}, "changed")
	}
}

//test:norace
func TestTheScoresOfOneCommitKeepTheirOrderAfterArchival(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	sessions := []string{a.turn("a", "q", "a:a").SessionId, a.turn("b", "r", "a:b").SessionId}
	batch := &pb.BatchScoresRequest{}
	for i := range 5 {
		batch.Scores = append(batch.Scores, &pb.Score{Id: fmt.Sprint(i), Name: "n", Value: structpb.NewBoolValue(true), SessionId: sessions[i%2]})
	}
	scores := graphgrpc.NewScoreServiceClient(a.conn)
	must[*pb.BatchScoresResponse](t)(scores.Batch(a.ctx(), batch))
	for step, id := range slices.Concat(sessions, sessions) {
		if step < len(sessions) {
			a.archiveNow(id)
		} else {
			a.restoreNow(id)
		}
		for _, req := range []*pb.ListScoresRequest{{}, {Limit: 1}, {Limit: 2, Name: "n"}} {
			var got string
			for page, err := range client.Pages(a.ctx(), scores.List, req) {
				for _, s := range must[*pb.ListScoresResponse](t)(page, err).Scores {
					got += s.Id
				}
			}
			if got != "43210" {
				t.Errorf("%v: got the order %s, want 43210", req, got)
			}
		}
	}
}

func TestADayBeforeADeletedOneIsListedForReview(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	must[*pb.RetentionPolicy](t)(f.setPerCallPolicy())
	var ids []string
	for day, metadata := range []obj{{}, {}, {"user_id": "ada"}} {
		call := f.recordAt(noonOf(day), obj{"input": fmt.Sprint("q", day), "output": "a", "session_metadata": metadata})
		ids = append(ids, call.SessionId)
		if day == 0 {
			f.archiveNow(call.SessionId)
		}
	}
	f.turn("unrelated", "q", "a:a")
	f.web(nil).call("DELETE /v1/sessions/"+ids[1], "").want(200)
	if r := f.eraseNow(&pb.EraseRequest{User: "ada"}); len(r.ToReview) != 1 || r.ToReview[0].ID != ids[0] {
		t.Errorf("to review: %v, want only %s", r.ToReview, ids[0])
	}
}

func TestALateScoreIsKeptAsLongAsTheArchive(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	sessions := map[string]string{}
	for _, id := range []string{"deleted", "restored"} {
		sessions[id] = a.archiveNow(a.record(obj{"session_key": id, "call_id": id, "input": id, "output": "a"}).SessionId).SessionId
		if got := must[*pb.Score](t)(a.tryScore(&pb.Score{CallId: id, Comment: id})); got.ExpiresAt != nil {
			t.Errorf("got %v, want no expiry", got)
		}
	}
	must[*pb.Score](t)(a.tryScore(&pb.Score{CallId: "unknown"}))
	a.log.Set(func() { a.log.Stamp += int64(48 * time.Hour) })
	must[int](t)(0, a.server.Expire(t.Context()))
	a.wantScores(&pb.ListScoresRequest{}, "deleted", "restored")
	a.restoreNow(sessions["restored"])
	a.wantScores(&pb.ListScoresRequest{SessionId: sessions["restored"]}, "restored")
	must[*pb.DeleteArchiveResponse](t)(a.Delete(a.ctx(), &pb.DeleteArchiveRequest{SessionId: sessions["deleted"]}))
	must[int](t)(0, a.server.Expire(t.Context()))
	a.wantScores(&pb.ListScoresRequest{}, "restored")
}

func TestAResultThatIsPutAfterArchivalNamesTheSessionWithItsOutput(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id := a.archiveNow(a.recordScoredCalls("k", 1).SessionId).SessionId
	must[*pb.DatasetRunResponse](t)(a.datasets().PutRun(a.ctx(), &pb.PutDatasetRunRequest{
		Run: &pb.DatasetRun{Name: "run"}, Items: []*pb.DatasetRunItem{{ItemId: "i", CallIds: []string{"k0"}}},
	}))
	want := func(output string, warnings ...string) {
		t.Helper()
		got := must[*pb.DatasetRunResponse](t)(a.datasets().GetRun(a.ctx(), &pb.GetDatasetRunRequest{Run: "run"}))
		if got.Items[0].Output.GetStringValue() != output || !slices.Equal(got.Warnings, warnings) {
			t.Errorf("got %v, want the output %q and the warnings %q", got, output, warnings)
		}
	}
	want("", recorded.RestoreHint(id))
	a.restoreNow(id)
	want("zebra k0")
	a.archiveNow(id)
	want("zebra k0")
}

func TestRestoringBothReportsFromBelowLevel4CountsTheLarger(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	var ids []string
	for _, tokens := range []int{10, 30} {
		call := a.record(obj{"session_key": "k", "call_id": "c", "input": "q", "output": "a", "usage": obj{"prompt_tokens": tokens}})
		a.archiveWithoutRemnants(call.SessionId)
		ids = append(ids, call.SessionId)
	}
	must[int](t)(0, errors.Join(archival.New(a.config).Backfill(t.Context())))
	a.restoreNow(ids[1])
	a.restoreNow(ids[0])
	if got := a.usageOfTrace(""); got.Calls != 1 || got.PromptTokens != 30 {
		t.Errorf("got %v, want one call with 30 tokens", got)
	}
}

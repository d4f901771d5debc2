package apitest

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func (r *rig) tryScore(s *pb.Score) (*pb.Score, error) {
	s.Name, s.Value = "helpful", structpb.NewNumberValue(1)
	return graphgrpc.NewScoreServiceClient(r.conn).Put(r.ctx(), s)
}

func (r *rig) wantScores(req *pb.ListScoresRequest, comments ...string) {
	r.t.Helper()
	var got []string
	for _, s := range must[*pb.ListScoresResponse](r.t)(graphgrpc.NewScoreServiceClient(r.conn).List(r.ctx(), req)).Scores {
		got = append(got, s.Comment)
	}
	slices.Sort(got)
	if !slices.Equal(got, comments) {
		r.t.Errorf("scores %v: got %q, want %q", req, got, comments)
	}
}

func TestAMaskedScoreFindsItsSessionAndIsErasedWithIt(t *testing.T) {
	t.Parallel()
	f := startForgetful(t, maskingHost(t))
	must[*pb.Score](t)(f.tryScore(&pb.Score{SessionKey: dave, Comment: "ask " + dave}))
	_, err := f.tryScore(&pb.Score{CallId: "c", Comment: "forbidden"})
	wantRefusal(t, err, codes.InvalidArgument, "PLUGIN_REFUSED", "not allowed")
	call := f.record(obj{"session_key": dave, "call_id": "c", "input": "q", "output": "a"})
	f.wantScores(&pb.ListScoresRequest{SessionId: call.SessionId}, "ask [mail]")
	if n := f.logged(dave); n > 0 {
		t.Errorf("%d log entries have the masked text", n)
	}
	must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: call.SessionId}))
	f.finishErasures()
	_, err = f.tryScore(&pb.Score{CallId: "c", Comment: "late"})
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "erased")
	f.wantScores(&pb.ListScoresRequest{})
}

func TestALateScoreOfAnErasedTargetIsRefused(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	call := f.record(obj{"session_key": "k", "call_id": "c", "input": "q", "output": "a"})
	before := timestamppb.New(f.server.cfg.Clock())
	must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: call.SessionId}))
	f.finishErasures()
	for _, late := range []*pb.Score{
		{CallId: "c"}, {ResponseId: "c"}, {ResponseId: call.ResponseId}, {SessionId: call.SessionId}, {SessionKey: "k"},
	} {
		_, err := f.tryScore(late)
		wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "erased")
	}
	f.record(obj{"session_key": "k", "call_id": "next", "input": "r", "output": "b"})
	_, err := f.tryScore(&pb.Score{SessionKey: "k", Timestamp: before, Comment: "of the erased user"})
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "dated before")
	must[*pb.Score](t)(f.tryScore(&pb.Score{SessionKey: "k", Comment: "of the next user"}))
	f.wantScores(&pb.ListScoresRequest{}, "of the next user")
}

//test:norace
func TestAVoteThatChangesWhileItsSessionIsArchivedCountsOnce(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id := a.record(obj{"session_key": "k", "call_id": "c", "input": "q", "output": "a"}).SessionId
	must[*pb.Score](t)(a.tryScore(&pb.Score{Id: "vote", CallId: "c", Comment: "first"}))
	a.archiveNow(id)
	_, err := a.tryScore(&pb.Score{SessionId: id})
	wantRefusal(t, err, codes.FailedPrecondition, graph.ReasonSessionArchived, "restore")
	must[*pb.Score](t)(a.tryScore(&pb.Score{Id: "vote", CallId: "c", Comment: "second"}))
	a.restoreNow(id)
	must[int](t)(0, a.server.Expire(t.Context()))
	a.wantScores(&pb.ListScoresRequest{SessionId: id}, "second")
	a.hold(id, "lawsuit")
	_, err = a.tryScore(&pb.Score{Id: "vote", CallId: "c"})
	wantRefusal(t, err, codes.FailedPrecondition, graph.ReasonHeld, "hold")
}

func TestImportedScoresKeepTheirIDsAndTargets(t *testing.T) {
	t.Parallel()
	source, r := start(t), startOtherCluster(t, fsm.FeatureLevel)
	source.record(obj{"session_key": "k", "call_id": "c", "input": "q", "output": "a"})
	must[*pb.Score](t)(source.tryScore(&pb.Score{Id: "vote", CallId: "c", Comment: "first"}))
	must[*pb.Score](t)(source.tryScore(&pb.Score{CallId: "later", Comment: "waiting"}))
	r.importFrom(source)
	r.wantScores(&pb.ListScoresRequest{}, "first", "waiting")
	must[*pb.Score](t)(r.tryScore(&pb.Score{Id: "vote", CallId: "c", Comment: "second"}))
	r.record(obj{"session_key": "k", "call_id": "later", "input": "r", "output": "b"})
	r.wantScores(&pb.ListScoresRequest{SessionKey: "k"}, "second", "waiting")
}

func TestConsoleRatesAnAnswer(t *testing.T) {
	t.Parallel()
	r := start(t, maskingHost(t))
	call := r.record(obj{"input": "q", "output": "a", "documents": []obj{{"source": "<x-evil>.md"}}})
	w := r.browser()
	rate := func(fields ...string) webReply {
		return w.submit("sessions/"+call.SessionId+"/rate", append(fields, "response", call.ResponseId)...)
	}
	rate("value", "1", "comment", "forbidden").want(400, "not allowed", `value="forbidden"`)
	rate("value", "1").want(200, "helpful 1")
	rate("value", "0", "comment", `"><x-evil>`).want(200, "helpful 0", "&lt;x-evil").without("<x-evil", "helpful 1", "helpful 0.5")
	w.page("scores?name=helpful", "&lt;x-evil&gt;.md", "1 of 1").without("<x-evil")
	rate("value", "0", "remove", "").want(200)
	r.wantScores(&pb.ListScoresRequest{})
}

func TestAScoreOfATurnCountsForItAndIsErasedWithIt(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	call := f.record(obj{"input": "q", "output": "a", "session_metadata": obj{"user_id": "ada"}})
	turn := f.listTraces(&pb.ListTracesRequest{})[0].TraceId
	if found := must[*pb.ResolveResponse](t)(f.usage().Resolve(f.ctx(), &pb.ResolveRequest{Ref: turn, Kind: "trace"})); len(found.Matches) != 1 {
		t.Errorf("the turn resolves to %v", found)
	}
	must[*pb.Score](t)(f.tryScore(&pb.Score{TraceId: turn, Comment: "turn"}))
	f.web(nil).call("POST /api/public/scores", `{"name": "n", "value": 1, "comment": "call", "observationId": "`+call.ResponseId+`"}`).want(200)
	f.wantScores(&pb.ListScoresRequest{TraceId: turn, User: "ada", Release: new("")}, "call", "turn")
	f.wantScores(&pb.ListScoresRequest{ResponseId: call.ResponseId}, "call")
	if scores := f.checkTraces()[0].Usage.Scores; len(scores) != 2 {
		t.Errorf("the turn has the scores %v", scores)
	}
	f.checkRebuiltTraces()
	f.eraseNow(&pb.EraseRequest{User: "ada"})
	_, err := f.tryScore(&pb.Score{TraceId: turn})
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "this turn")
	f.wantScores(&pb.ListScoresRequest{})
}

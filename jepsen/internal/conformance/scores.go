package conformance

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var scoreCase = Case{Name: "a_score_waits_for_its_call_and_counts_once", Section: "calls", Run: scoreCountsOnce, Calls: []string{
	graphgrpc.ScoreService_Put_FullMethodName, graphgrpc.ScoreService_Batch_FullMethodName, graphgrpc.ScoreService_Get_FullMethodName,
	graphgrpc.ScoreService_List_FullMethodName, graphgrpc.ScoreService_Delete_FullMethodName, graphgrpc.ScoreService_Sources_FullMethodName,
	graphgrpc.ScoreService_SetDefinition_FullMethodName, graphgrpc.ScoreService_ListDefinitions_FullMethodName,
	graphgrpc.ScoreService_DeleteDefinition_FullMethodName, graphgrpc.ScoreService_FoldLabel_FullMethodName,
	graphgrpc.ScoreService_SetRule_FullMethodName, graphgrpc.ScoreService_ListRules_FullMethodName,
	graphgrpc.ScoreService_DeleteRule_FullMethodName,
}}

var quarantineCase = Case{
	Name: "a_source_quarantine_survives_a_crash_and_a_failover", Section: "calls", Durable: true, Run: quarantineSurvives,
	Calls: []string{
		graphgrpc.QuarantineService_Create_FullMethodName, graphgrpc.QuarantineService_Get_FullMethodName,
		graphgrpc.QuarantineService_List_FullMethodName, graphgrpc.QuarantineService_Delete_FullMethodName,
		graphgrpc.QuarantineService_Check_FullMethodName,
	},
}

// answerFrom records a call that was given one document.
func (e *Env) answerFrom(t *testing.T, source, callID string) *graphpb.RecordCallResponse {
	return must(graphgrpc.NewCallServiceClient(e.Conn).RecordCall(t.Context(), &graphpb.RecordCallRequest{
		SessionKey: unique("chat"), CallId: callID, Documents: []*graphpb.Document{{Source: source}},
		Input: structpb.NewStringValue("question"), Output: structpb.NewStringValue("answer"),
	}))(t)
}

func scoreCountsOnce(t *testing.T, e *Env) {
	ctx, scores := t.Context(), graphgrpc.NewScoreServiceClient(e.Conn)
	vote := &graphpb.Score{Id: unique("vote"), Name: unique("helpful"), Value: structpb.NewNumberValue(1), CallId: unique("call")}
	byID := &graphpb.ScoreRequest{Id: must(scores.Put(ctx, vote))(t).GetId()}
	call := e.answerFrom(t, "old.md", vote.CallId)
	wantEqual(t, "response", call.GetResponseId(), must(scores.Get(ctx, byID))(t).GetResponseId())
	vote.Value = structpb.NewNumberValue(0)
	must(scores.Batch(ctx, &graphpb.BatchScoresRequest{Scores: []*graphpb.Score{vote}}))(t)
	wantEqual(t, "scores", 1, len(must(scores.List(ctx, &graphpb.ListScoresRequest{SessionId: call.GetSessionId()}))(t).GetScores()))
	wantEqual(t, "sources", 1, len(must(scores.Sources(ctx, &graphpb.ScoreSourcesRequest{Name: vote.Name}))(t).GetSources()))
	must(scores.Delete(ctx, byID))(t)
	refusal(scores.Get(ctx, byID))(t, codes.NotFound)

	must(scores.SetDefinition(ctx, &graphpb.ScoreDefinition{Name: vote.Name, Direction: "higher"}))(t)
	defined := must(scores.ListDefinitions(ctx, &graphpb.ListScoreDefinitionsRequest{}))(t).GetDefinitions()
	wantEqual(t, "defined", true, slices.ContainsFunc(defined, func(d *graphpb.ScoreDefinition) bool { return d.Name == vote.Name }))
	must(scores.DeleteDefinition(ctx, &graphpb.DeleteScoreDefinitionRequest{Name: vote.Name}))(t)
	refusal(scores.FoldLabel(ctx, &graphpb.FoldScoreLabelRequest{Name: vote.Name, Label: "rude"}))(t, codes.NotFound)

	refusal(scores.SetRule(ctx, &graphpb.ScoreRule{Judge: "relevance", Model: "m", Sample: 2}))(t, codes.InvalidArgument)
	must(scores.ListRules(ctx, &graphpb.ListScoreRulesRequest{}))(t)
	refusal(scores.DeleteRule(ctx, &graphpb.DeleteScoreRuleRequest{Name: vote.Name}))(t, codes.NotFound)
}

func quarantineSurvives(t *testing.T, e *Env) {
	ctx, s := t.Context(), e.own(t)
	quarantines := graphgrpc.NewQuarantineServiceClient(s.Conn)
	id := must(quarantines.Create(ctx, &graphpb.CreateQuarantineRequest{Source: "bad.md", Reason: "wrong"}))(t).GetId()
	answer := s.answerFrom(t, "bad.md", "call").GetResponseId()
	check := &graphpb.CheckQuarantineRequest{NodeIds: []string{answer}}
	if nodes, ok := s.process.(*several); ok {
		leader := must(nodes.AwaitLeader(ctx))(t)
		must(0, leader.Kill())(t)
		conn := must(nodes.Dial(must(nodes.AwaitLeader(ctx, nodes.Others(leader)...))(t).Address()))(t)
		defer conn.Close()
		wantEqual(t, "after a failover", id, retryUntilAnswered(t, graphgrpc.NewQuarantineServiceClient(conn).Check, check).GetQuarantineIds()[answer])
	}
	s.crash(t)
	quarantines = graphgrpc.NewQuarantineServiceClient(s.Conn)
	wantEqual(t, "after a crash", id, must(quarantines.Check(ctx, check))(t).GetQuarantineIds()[answer])
	wantEqual(t, "responses", int32(1), must(quarantines.Get(ctx, &graphpb.GetQuarantineRequest{Id: id}))(t).GetAffected().GetResponses())
	must(quarantines.Delete(ctx, &graphpb.DeleteQuarantineRequest{Id: id}))(t)
	wantEqual(t, "after lifting", "", must(quarantines.Check(ctx, check))(t).GetQuarantineIds()[answer])
	wantEqual(t, "quarantines", 0, len(must(quarantines.List(ctx, &emptypb.Empty{}))(t).GetQuarantines()))
}

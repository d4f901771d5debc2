package conformance

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/structpb"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var promptCacheCase = Case{Name: "a_changed_system_prompt_explains_a_cache_miss", Section: "calls", Run: cacheMiss, Calls: []string{
	graphgrpc.PromptCacheService_GetDiagnosis_FullMethodName, graphgrpc.PromptCacheService_GetReport_FullMethodName,
	graphgrpc.PromptCacheService_DiffContexts_FullMethodName,
}}

func cacheMiss(t *testing.T, e *Env) {
	ctx := t.Context()
	cache := graphgrpc.NewPromptCacheServiceClient(e.Conn)
	key := unique("chat")
	record := func(system string) string {
		return must(graphgrpc.NewCallServiceClient(e.Conn).RecordCall(ctx, &graphpb.RecordCallRequest{
			SessionKey: key, CallId: unique("call"), System: structpb.NewStringValue(system),
			Input: structpb.NewStringValue("question"), Output: structpb.NewStringValue("answer"),
			Usage: must(structpb.NewStruct(map[string]any{"prompt_tokens": 2000}))(t),
		}))(t).GetResponseId()
	}
	first, second := record("It is 09:14."), record("It is 09:15.")
	got := must(cache.GetDiagnosis(ctx, &graphpb.GetCacheDiagnosisRequest{ResponseId: second}))(t)
	wantEqual(t, "cause", "system_changed", got.GetCause())
	wantEqual(t, "previous response", first, got.GetPreviousResponseId())
	report := must(cache.GetReport(ctx, &graphpb.GetCacheReportRequest{SessionId: got.GetSessionId()}))(t)
	wantEqual(t, "lost tokens", int64(2000), report.GetTotal().GetLostTokens())
	diff := must(cache.DiffContexts(ctx, &graphpb.DiffContextsRequest{ResponseId: first, OtherResponseId: second}))(t)
	added := slices.DeleteFunc(diff.GetLines(), func(l *graphpb.ContextDiff_Line) bool { return l.GetOp() != "+" })
	wantEqual(t, "added lines", []*graphpb.ContextDiff_Line{{Op: "+", Text: "  It is 09:15."}}, added)
	refusal(cache.GetDiagnosis(ctx, &graphpb.GetCacheDiagnosisRequest{ResponseId: unique("call")}))(t, codes.NotFound)
}

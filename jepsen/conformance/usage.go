package conformance

import (
	"testing"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/structpb"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var usageCase = Case{Name: "usage_follows_calls_prices_and_deletions", Section: "usage", Run: usageTotals, Calls: []string{
	graphgrpc.UsageService_Usage_FullMethodName, graphgrpc.UsageService_ListSessionSummaries_FullMethodName,
	graphgrpc.UsageService_GetSessionSummary_FullMethodName, graphgrpc.UsageService_ListPrices_FullMethodName,
	graphgrpc.UsageService_UpdatePrices_FullMethodName,
}}

func usageTotals(t *testing.T, e *Env) {
	usage := graphgrpc.NewUsageServiceClient(e.Conn)
	ctx, _ := e.newTenant(t)
	call := must(graphgrpc.NewCallServiceClient(e.Conn).RecordCall(ctx, &graphpb.RecordCallRequest{
		SessionKey: "chat", Model: "m-2026-01-31", Input: structpb.NewStringValue("question"), Output: structpb.NewStringValue("answer"),
		Usage: must(structpb.NewStruct(map[string]any{"prompt_tokens": 1000, "completion_tokens": 100}))(t),
	}))(t)
	byModel := &graphpb.UsageRequest{GroupBy: []string{"model"}}
	wantEqual(t, "unpriced models", []string{"m-2026-01-31"}, must(usage.Usage(ctx, byModel))(t).GetUnpricedModels())
	prices := must(usage.UpdatePrices(ctx, &graphpb.UpdatePricesRequest{Prices: []*graphpb.ModelPrice{{Model: "m", Input: new(2.0), Output: new(10.0)}}}))(t)
	wantEqual(t, "prices", prices, must(usage.ListPrices(ctx, &graphpb.ListPricesRequest{}))(t))
	wantEqual(t, "cost", 0.003, must(usage.Usage(ctx, byModel))(t).GetTotal().GetCost())
	summary := must(usage.GetSessionSummary(ctx, &graphpb.GetSessionSummaryRequest{SessionId: call.GetSessionId()}))(t)
	wantEqual(t, "tokens of the session", int64(1100), summary.GetUsage().GetTotalTokens())
	list := must(usage.ListSessionSummaries(ctx, &graphpb.ListSessionSummariesRequest{SessionKey: "chat"}))(t)
	wantEqual(t, "sessions", []*graphpb.SessionSummary{summary}, list.GetSessions())
	must(e.unchecked().DeleteSession(ctx, &graphpb.DeleteSessionRequest{SessionId: call.GetSessionId()}))(t)
	wantEqual(t, "rows after the deletion", 0, len(must(usage.Usage(ctx, byModel))(t).GetRows()))
	invalid(usage.Usage(ctx, &graphpb.UsageRequest{GroupBy: []string{"color"}}))(t, "group_by")
	refusal(usage.GetSessionSummary(ctx, &graphpb.GetSessionSummaryRequest{SessionId: uuid.NewString()}))(t, codes.NotFound)
}

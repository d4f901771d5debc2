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
	graphgrpc.UsageService_GetHealth_FullMethodName, graphgrpc.UsageService_ListChanges_FullMethodName,
	graphgrpc.UsageService_Resolve_FullMethodName,
	graphgrpc.UsageService_UpdatePrices_FullMethodName, graphgrpc.UsageService_ListCalls_FullMethodName,
	graphgrpc.UsageService_ListToolInvocations_FullMethodName,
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
	period := &graphpb.PeriodRequest{SessionKey: "chat"}
	wantEqual(t, "traces of the week", int64(1), must(usage.GetHealth(ctx, period))(t).GetTotal().GetTraces())
	wantEqual(t, "changes after one call", 0, len(must(usage.ListChanges(ctx, period))(t).GetChanges()))
	wantEqual(t, "what the key refers to", []*graphpb.Reference{{Kind: "session", Id: summary.GetId(), MatchedBy: "session_key"}},
		must(usage.Resolve(ctx, &graphpb.ResolveRequest{Ref: "chat"}))(t).GetMatches())
	must(e.unchecked().AddToolInvocation(ctx, &graphpb.AddToolInvocationRequest{ToolInvocation: &graphpb.ToolInvocationNode{
		ResponseId: call.GetResponseId(), ToolName: "read", Parameters: `{"path": "notes\/a.txt"}`,
	}}))(t)
	listed := func() (responses []string) {
		for _, c := range must(usage.ListCalls(ctx, &graphpb.ListCallsRequest{OrderBy: "latency"}))(t).GetCalls() {
			responses = append(responses, c.GetResponseId())
		}
		tools := must(usage.ListToolInvocations(ctx, &graphpb.ListToolInvocationsRequest{Contains: "S/A.txt"}))(t)
		for _, tool := range tools.GetToolInvocations() {
			responses = append(responses, tool.GetResponseId())
		}
		return responses
	}
	wantEqual(t, "responses of the call and the tool invocation", []string{call.GetResponseId(), call.GetResponseId()}, listed())
	must(e.unchecked().DeleteSession(ctx, &graphpb.DeleteSessionRequest{SessionId: call.GetSessionId()}))(t)
	wantEqual(t, "rows after the deletion", 0, len(must(usage.Usage(ctx, byModel))(t).GetRows()))
	wantEqual(t, "listed after the deletion", 0, len(listed()))
	invalid(usage.ListCalls(ctx, &graphpb.ListCallsRequest{OrderBy: "color"}))(t, "order_by")
	invalid(usage.Resolve(ctx, &graphpb.ResolveRequest{}))(t, "ref")
	invalid(usage.ListToolInvocations(ctx, &graphpb.ListToolInvocationsRequest{Limit: -1}))(t, "limit")
	invalid(usage.Usage(ctx, &graphpb.UsageRequest{GroupBy: []string{"color"}}))(t, "group_by")
	refusal(usage.GetSessionSummary(ctx, &graphpb.GetSessionSummaryRequest{SessionId: uuid.NewString()}))(t, codes.NotFound)
}

package conformance

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/structpb"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var datasetCase = Case{Name: "two_runs_on_a_dataset_are_compared", Section: "calls", Run: comparedRuns, Calls: []string{
	graphgrpc.DatasetService_PutDataset_FullMethodName, graphgrpc.DatasetService_GetDataset_FullMethodName,
	graphgrpc.DatasetService_ListDatasets_FullMethodName, graphgrpc.DatasetService_DeleteDataset_FullMethodName,
	graphgrpc.DatasetService_PutItem_FullMethodName, graphgrpc.DatasetService_GetItem_FullMethodName,
	graphgrpc.DatasetService_ListItems_FullMethodName, graphgrpc.DatasetService_DeleteItem_FullMethodName,
	graphgrpc.DatasetService_PutRun_FullMethodName, graphgrpc.DatasetService_GetRun_FullMethodName,
	graphgrpc.DatasetService_ListRuns_FullMethodName, graphgrpc.DatasetService_DeleteRun_FullMethodName,
	graphgrpc.DatasetService_CompareRuns_FullMethodName, graphgrpc.DatasetService_AddItems_FullMethodName,
}}

func comparedRuns(t *testing.T, e *Env) {
	ctx := t.Context()
	c := graphgrpc.NewDatasetServiceClient(e.Conn)
	name := unique("dataset")
	must(c.PutDataset(ctx, &graphpb.Dataset{Name: name}))(t)
	wantEqual(t, "datasets on a page", 1, len(must(c.ListDatasets(ctx, &graphpb.ListDatasetsRequest{Limit: 1}))(t).GetDatasets()))
	item := must(c.PutItem(ctx, &graphpb.DatasetItem{Dataset: name, Input: structpb.NewStringValue("question")}))(t)
	ref := &graphpb.DatasetItemRequest{Id: item.GetId()}
	wantEqual(t, "item", item, must(c.GetItem(ctx, ref))(t))
	wantEqual(t, "items", []*graphpb.DatasetItem{item}, must(c.ListItems(ctx, &graphpb.ListDatasetItemsRequest{Dataset: name}))(t).GetItems())
	for _, run := range []string{"v1", "v2"} {
		scores := map[string]*structpb.Value{"correct": structpb.NewBoolValue(run == "v2")}
		must(c.PutRun(ctx, &graphpb.PutDatasetRunRequest{
			Run: &graphpb.DatasetRun{Dataset: name, Name: run}, Items: []*graphpb.DatasetRunItem{{ItemId: item.GetId(), Scores: scores}},
		}))(t)
	}
	both := must(c.CompareRuns(ctx, &graphpb.CompareDatasetRunsRequest{Dataset: name, Baseline: "v1", Candidate: "v2"}))(t)
	wantEqual(t, "pairs", 1, len(both.GetPairs()))
	wantEqual(t, "mean", 1.0, both.GetCandidate().GetSummary().GetScores()["correct"].GetMean())
	wantEqual(t, "better items", int32(1), both.GetVerdict().GetBetter())
	added := must(c.AddItems(ctx, &graphpb.AddDatasetItemsRequest{Dataset: name, Ids: []string{unique("absent")}}))(t)
	wantEqual(t, "skipped calls", int32(1), added.GetSkipped())

	must(c.DeleteRun(ctx, &graphpb.DeleteDatasetRunRequest{Dataset: name, Run: "v1"}))(t)
	wantEqual(t, "runs", int32(1), must(c.ListRuns(ctx, &graphpb.ListDatasetRunsRequest{Dataset: name}))(t).GetTotal())
	must(c.DeleteItem(ctx, ref))(t)
	wantEqual(t, "results", 0, len(must(c.GetRun(ctx, &graphpb.GetDatasetRunRequest{Dataset: name, Run: "v2"}))(t).GetItems()))
	must(c.DeleteDataset(ctx, &graphpb.DatasetRequest{Dataset: name}))(t)
	refusal(c.GetDataset(ctx, &graphpb.DatasetRequest{Dataset: name}))(t, codes.NotFound)
}

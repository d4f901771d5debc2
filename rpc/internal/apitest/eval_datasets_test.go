package apitest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func (r *rig) datasets() graphgrpc.DatasetServiceClient {
	return graphgrpc.NewDatasetServiceClient(r.conn)
}

//test:norace
func TestTheConsoleAddsACallToADatasetAndComparesRuns(t *testing.T) {
	t.Parallel()
	const markup = `<img src=x onerror=alert(1)>/?#`
	r := start(t)
	w, value := r.browser(), structpb.NewStringValue(markup)
	call := r.record(obj{"call_id": "c", "model": "gpt-4o", "usage": obj{"prompt_tokens": 100_000}, "input": markup, "output": "wrong"}).ResponseId
	w.page("context/"+call, "datasets?call="+call)
	w.page("datasets?call="+call, "Add to dataset")
	w.submit("datasets?call="+call, "dataset", " ", "expected", "typed").want(http.StatusBadRequest, "is required", "typed")
	w.submit("datasets?call="+call, "dataset", markup, "expected", markup)
	item := must[*pb.ListDatasetItemsResponse](t)(r.datasets().ListItems(r.ctx(), &pb.ListDatasetItemsRequest{})).Items[0]
	for id, result := range map[string]*pb.DatasetRunItem{
		"a": {ItemId: item.Id, Output: value, CallIds: []string{"c"}, Scores: map[string]*structpb.Value{markup: value}},
		"b": {ItemId: item.Id, Error: markup, Scores: map[string]*structpb.Value{markup: structpb.NewNumberValue(0)}},
	} {
		must[*pb.DatasetRunResponse](t)(r.datasets().PutRun(r.ctx(), &pb.PutDatasetRunRequest{
			Run: &pb.DatasetRun{Id: id, Dataset: markup, Name: markup + id}, Items: []*pb.DatasetRunItem{result},
		}))
	}
	for page, want := range map[string]string{
		"datasets": item.DatasetId, "datasets/" + item.DatasetId: "From a call", "dataset-items/" + item.Id: "context/" + call,
		"dataset-runs": "0.25", "dataset-runs?dataset=" + item.DatasetId: "2 runs",
		"dataset-results?baseline=a": "0.25", "dataset-results?baseline=a&candidate=b": "Differs between the runs",
	} {
		w.page(page, want, "&lt;img src=x").without("<img src=x")
	}
	w.call("GET /v1/datasets/"+url.PathEscape(markup), "").want(http.StatusOK, item.DatasetId)
	w.submit("dataset-items/"+item.Id+"/delete", "dataset", item.DatasetId)
	w.page("datasets/"+item.DatasetId, "No items yet")
}

func TestDatasetsPassPluginsAndSurviveAnExport(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.usePlugins(maskingHost(t))
	w := f.web(nil)
	post := func(path, body string) webReply { return w.call("POST /v1/"+path, strings.ReplaceAll(body, "X", dave)) }
	post("datasets", `{"name": "d", "description": "X", "metadata": "X", "input_schema": "X", "expected_output_schema": "X"}`).want(200)
	post("dataset-items", `{"dataset": "d", "id": "a", "input": {"X": "X"}, "metadata": {"user_id": "X"}}`).want(200, "[mail]")
	post("dataset-items", `{"dataset": "d", "id": "a", "expected_output": ["X"]}`).want(200)
	post("dataset-items", `{"dataset": "d", "input": "forbidden"}`).want(400, "not allowed")
	post("dataset-runs", `{"run": {"dataset": "d", "name": "r", "description": "X", "metadata": "X"},
		"items": [{"item_id": "a", "output": "X", "error": "X", "scores": {"who": "X"}, "score_reasons": {"who": "It names X"}},
			{"item_id": "a", "repetition": 2, "output": "X"}]}`).want(200)
	if rows := f.remains(dave); len(rows) > 0 {
		t.Errorf("the address is in %v", rows)
	}
	imported := startForgetful(t)
	imported.take(f.lines())
	imported.take(f.lines())
	imported.checkState()
	for _, read := range []string{"GET /v1/datasets", "GET /v1/dataset-items", "GET /v1/dataset-runs/r?dataset=d"} {
		imported.web(nil).call(read, "").want(200, w.call(read, "").text)
	}
	own := w.call("GET /v1/export?metadata_key=user_id&metadata_value="+dave, "")
	own.want(200, `"NODE_TYPE_DATASET_ITEM"`, `"NODE_TYPE_DATASET_RUN_ITEM"`).without(`"NODE_TYPE_DATASET"`)
	f.eraseNow(&pb.EraseRequest{MetadataKey: "user_id", MetadataValue: dave})
	if left := f.countKinds(); left[stored.ItemType]+left[stored.RunItemType] > 0 || left[stored.RunType] != 1 {
		t.Errorf("after the erasure: %v", left)
	}
}

func TestAnotherTenantSeesNoDataset(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	own, other, c := r.withKey(r.newTenantAdmin("own")), r.withKey(r.newTenantAdmin("other")), r.datasets()
	for i, ctx := range []context.Context{own, other} {
		d := must[*pb.Dataset](t)(c.PutDataset(ctx, &pb.Dataset{Name: "d"}))
		_, noItem := c.GetItem(ctx, &pb.DatasetItemRequest{Id: "a"})
		_, noRun := c.DeleteRun(ctx, &pb.DeleteDatasetRunRequest{Run: "r"})
		if d.ItemCount+d.RunCount > 0 || status.Code(noItem) != codes.NotFound || status.Code(noRun) != codes.NotFound {
			t.Errorf("tenant %d: %v, %v, %v", i, d, noItem, noRun)
		}
		must[*pb.DatasetItem](t)(c.PutItem(ctx, &pb.DatasetItem{Dataset: "d", Id: "a"}))
		must[*pb.DatasetRunResponse](t)(c.PutRun(ctx, &pb.PutDatasetRunRequest{Run: &pb.DatasetRun{Id: "r", Dataset: "d", Name: "r"}}))
	}
}

func TestConcurrentResultsOnSeveralNodesMakeOneRun(t *testing.T) {
	t.Parallel()
	nodes := startNodes(t, 3)
	var writers sync.WaitGroup
	for i := range 12 {
		writers.Go(func() {
			ctx, c := t.Context(), nodes[i%3].datasets()
			_, first := c.PutDataset(ctx, &pb.Dataset{Name: "d"})
			_, second := c.PutItem(ctx, &pb.DatasetItem{Dataset: "d", Id: "a", Input: structpb.NewNumberValue(float64(i))})
			_, third := c.PutRun(ctx, &pb.PutDatasetRunRequest{
				Run: &pb.DatasetRun{Dataset: "d", Name: "r"}, Items: []*pb.DatasetRunItem{{ItemId: "a", TraceId: fmt.Sprint(i)}},
			})
			if err := errors.Join(first, second, third); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	list := must[*pb.ListDatasetRunsResponse](t)(nodes[0].datasets().ListRuns(t.Context(), &pb.ListDatasetRunsRequest{}))
	if len(list.Runs) != 1 || list.Runs[0].ItemCount != 12 || len(nodes[0].nodesOf(stored.ItemType)) != 12 {
		t.Errorf("got %v, want one run with 12 results, and 12 versions of the item", list)
	}
}

func TestADatasetItemIsErasedWithAnArchivedSource(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	call := f.runOf(dave, "k")
	f.archiveNow(call.SessionId)
	must[*pb.Dataset](t)(f.datasets().PutDataset(f.ctx(), &pb.Dataset{Name: "d"}))
	item := &pb.DatasetItem{Dataset: "d", Id: "i", SourceResponseId: call.ResponseId, Json: &pb.DatasetItemJson{Input: `"q"`}}
	must[*pb.DatasetItem](t)(f.datasets().PutItem(f.ctx(), item))
	f.eraseNow(&pb.EraseRequest{User: dave})
	if left := must[*pb.Dataset](t)(f.datasets().GetDataset(f.ctx(), &pb.DatasetRequest{Dataset: "d"})); left.ItemCount != 0 {
		t.Errorf("got %d items after the erasure, want none", left.ItemCount)
	}
}

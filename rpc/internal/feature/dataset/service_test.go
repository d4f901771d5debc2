package dataset

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
)

// A fixture is a service with the dataset "d".
type fixture struct {
	*Service
	g   *txntest.Graph
	t   *testing.T
	ctx context.Context
}

func start(t *testing.T) *fixture {
	g := txntest.New(t)
	f := &fixture{&Service{Graph: g}, g, t, t.Context()}
	do(f, f.PutDataset, `{"name": "d"}`)
	return f
}

// try calls a method with a request in JSON.
func try[Q, A any](f *fixture, method func(context.Context, *Q) (A, error), format string, args ...any) (A, error) {
	f.t.Helper()
	req := new(Q)
	if err := protojson.Unmarshal(fmt.Appendf(nil, format, args...), any(req).(proto.Message)); err != nil {
		f.t.Fatal(err)
	}
	return method(f.ctx, req)
}

func do[Q, A any](f *fixture, method func(context.Context, *Q) (A, error), format string, args ...any) A {
	f.t.Helper()
	return txntest.Must(try(f, method, format, args...))(f.t)
}

func (f *fixture) want(want string, values ...any) {
	f.t.Helper()
	if got := strings.TrimSpace(fmt.Sprintln(values...)); got != want {
		f.t.Errorf("got  %s\nwant %s", got, want)
	}
}

func (f *fixture) record(call string) *pb.RecordCallResponse {
	return do(f, (&calls.Service{Graph: f.g, Cache: request.NewCache(1 << 20)}).RecordCall, "%s", call)
}

func TestAnUpdateKeepsOtherFieldsAndTheEarlierVersion(t *testing.T) {
	f := start(t)
	first := do(f, f.PutItem, `{"dataset": "d", "id": "a", "input": "q", "expected_output": 4, "metadata": {"k": 1}}`)
	do(f, f.PutRun, `{"run": {"dataset": "d", "name": "r"}, "items": [{"item_id": "a"}]}`)
	do(f, f.PutItem, `{"dataset": "d", "id": "b", "json": {"input": "{\"z\":9007199254740993,\"a\":1.0}"}}`)
	for range 2 {
		it := do(f, f.PutItem, `{"dataset": "d", "id": "a", "expected_output": 5, "metadata": null, "archived": true}`)
		f.want("q 5 true 3", it.Input.AsInterface(), it.ExpectedOutput.AsInterface(), it.Metadata == nil, f.g.Count(stored.ItemType))
	}
	now := do(f, f.ListItems, `{"dataset": "d", "as_json": true}`)
	f.want(`1 {"z":9007199254740993,"a":1.0}`, now.Total, now.Items[0].Json.Input)
	then := do(f, f.ListItems, `{"dataset": "d", "as_of": %q}`, first.UpdatedAt.AsTime().Format(time.RFC3339Nano))
	f.want("1 true", then.Total, proto.Equal(then.Items[0], first))
	f.want("4", do(f, f.GetRun, `{"dataset": "d", "run": "r"}`).Items[0].ExpectedOutput.AsInterface())
	do(f, f.DeleteItem, `{"id": "a"}`)
	f.want("1 0", f.g.Count(stored.ItemType), f.g.Count(stored.RunItemType))
}

func TestACallIsCopiedOnce(t *testing.T) {
	f := start(t)
	f.record(`{"call_id": "c", "model": "m", "input": "a < b?", "output": "no"}`)
	first := do(f, f.PutItem, `{"dataset": "d", "source_response_id": "c", "json": {}}`)
	f.want(`{"messages":[{"content":"a < b?","role":"user"}],"model":"m"} {"content":"no","role":"assistant"} false`,
		first.Json.Input, first.Json.ExpectedOutput, first.Incomplete)
	do(f, f.PutItem, `{"dataset": "d", "source_response_id": "c", "expected_output": "yes"}`)
	again := do(f, f.PutItem, `{"dataset": "d", "source_response_id": "c"}`)
	f.want(first.Id+" yes", again.Id, again.ExpectedOutput.AsInterface())
}

func TestARetryAddsNoSecondItem(t *testing.T) {
	f := start(t)
	var ids []string
	for range 2 {
		f.ctx = f.g.Keyed("k")
		ids = append(ids, do(f, f.PutItem, `{"dataset": "d", "input": "q"}`).Id)
	}
	f.want(ids[0]+" 1", ids[1], f.g.Count(stored.ItemType))
}

func TestRunsHaveTheCostAndScoresOfCallsThatArriveLater(t *testing.T) {
	f := start(t)
	for _, id := range []string{"a", "b", "c"} {
		do(f, f.PutItem, `{"dataset": "d", "id": %q, "input": "q"}`, id)
	}
	run := do(f, f.PutRun, `{"run": {"dataset": "d", "name": "v1"}, "items": [
		{"item_id": "a", "trace_id": "t", "call_ids": ["c1"], "scores": {"tone": "dry"}},
		{"item_id": "b", "error": "timeout", "scores": {"stale": 1}},
		{"item_id": "b", "output": "x", "call_ids": ["c2"], "scores": {"ok": false}}]}`).Run
	do(f, f.PutRun, `{"run": {"dataset": "d", "name": "v2"}, "items": [{"item_id": "c", "error": "e"}, {"item_id": "a"}]}`)
	f.record(`{"call_id": "c1", "trace_id": "t", "model": "gpt-4o", "usage": {"prompt_tokens": 100000}, "input": "q", "output": "one"}`)
	f.record(`{"call_id": "c2", "model": "own", "input": "q", "output": "two", "usage": {"prompt_tokens": 7}}`)
	scores := &score.Service{Graph: f.g}
	do(f, scores.Put, `{"name": "ok", "value": true, "call_id": "c1"}`)
	do(f, scores.Put, `{"name": "f1", "value": 0.75, "run_id": %q}`, run.Id)
	both := do(f, f.CompareRuns, `{"dataset": "d", "baseline": "v1", "candidate": "v2"}`)
	s := both.Baseline.Summary
	f.want("0.25 2 1 100007 0 1", s.GetCost(), s.Calls, s.UnpricedCalls, s.TotalTokens, s.Errors, both.Candidate.Summary.Errors)
	f.want("2 0.5 map[dry:1] 0.75", len(s.Scores), s.Scores["ok"].GetMean(), s.Scores["tone"].GetLabels(), s.RunScores["f1"].GetMean())
	var pairs []string
	for _, p := range both.Pairs {
		pairs = append(pairs, p.Baseline.GetItemId()+"/"+p.Candidate.GetItemId())
	}
	f.want("[a/a b/ /c] one", pairs, both.Pairs[0].Baseline.Output.AsInterface())
	do(f, f.DeleteRun, `{"run": %q}`, run.Id)
	f.want("2 1", f.g.Count(stored.RunItemType), f.g.Count(stored.ScoreType))
}

func TestALargeRunIsStoredPagedAndDeleted(t *testing.T) {
	f := start(t)
	do(f, f.PutItem, `{"dataset": "d", "id": "a"}`)
	req := &pb.PutDatasetRunRequest{Run: &pb.DatasetRun{Dataset: "d", Name: "r"}}
	for i := range 2*planSteps + 1 {
		req.Items = append(req.Items, &pb.DatasetRunItem{ItemId: "a", TraceId: fmt.Sprint(i)})
	}
	txntest.Must(f.PutRun(f.ctx, req))(t)
	seen := 0
	for token := ""; seen == 0 || token != ""; {
		reply := do(f, f.GetRun, `{"dataset": "d", "run": "r", "page_token": %q}`, token)
		f.want(fmt.Sprint(seen), reply.Items[0].TraceId)
		seen, token = seen+len(reply.Items), reply.NextPageToken
	}
	f.want(fmt.Sprint(len(req.Items)), seen)
	do(f, f.DeleteDataset, `{"dataset": "d"}`)
	for _, kind := range stored.TypesOf(stored.Standalone) {
		f.want("0", f.g.Count(kind))
	}
}

func TestRefusals(t *testing.T) {
	f := start(t)
	do(f, f.PutDataset, `{"name": "other"}`)
	do(f, f.PutItem, `{"dataset": "other", "id": "taken"}`)
	failure := func(_ any, err error) error { return err }
	item := func(fields string) error { return failure(try(f, f.PutItem, `{"dataset": "d", %s}`, fields)) }
	result := func(fields string) error {
		return failure(try(f, f.PutRun, `{"run": {"dataset": "d", "name": "r"}, "items": [{%s}]}`, fields))
	}
	for want, err := range map[string]error{
		`is in dataset "other"`: item(`"id": "taken"`),
		"Response not found":    item(`"source_response_id": "none"`),
		"is not valid JSON":     item(`"json": {"input": "{"}`),
		"cannot be combined":    item(`"json": {}, "input": 1`),
		"levels deep":           item(`"input": ` + strings.Repeat("[", 40) + strings.Repeat("]", 40)),
		"at most 990000":        item(`"input": "` + strings.Repeat("x", maxRecordBytes-10) + `"`),
		"dataset d not found":   result(`"item_id": "taken"`),
		"items[0].scores":       result(`"item_id": "a", "scores": {"s": []}`),
		"run.name":              failure(try(f, f.PutRun, `{}`)),
		"Dataset not found":     failure(try(f, f.DeleteDataset, `{"dataset": "none"}`)),
		"run not found":         failure(try(f, f.CompareRuns, `{"baseline": "a", "candidate": "b"}`)),
		"item not found":        failure(try(f, f.GetItem, `{"id": "a"}`)),
		"offset":                failure(try(f, f.ListItems, `{"offset": -1}`)),
		"limit":                 failure(try(f, f.ListRuns, `{"limit": 1001}`)),
		"page_token":            failure(try(f, f.ListDatasets, `{"page_token": "x"}`)),
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	f.want("1 0", f.g.Count(stored.ItemType), f.g.Count(stored.RunType))
}

func TestItemsBecomeChatRequests(t *testing.T) {
	f := start(t)
	const format = `"response_format":{"type":"json_schema","json_schema":{"schema":{"properties":{"z":{},"a":{}}}}}`
	const messages = `"messages":[{"content":"q","role":"user"}]`
	call := f.record(fmt.Sprintf(`{"input_json": %q, "output": "a"}`, "{"+messages+`,"model":"m",`+format+"}"))
	do(f, f.PutItem, `{"dataset": "d", "source_response_id": %q}`, call.ResponseId)
	do(f, f.PutItem, `{"dataset": "d", "input": "q"}`)
	do(f, f.PutItem, `{"dataset": "d", "input": {"city": "Oslo"}}`)
	items := do(f, f.ListItems, `{"dataset": "d", "chat_request": true}`).Items
	f.want("{"+messages+`,"model":"m",`+format+"} []", items[0].ChatRequest.Json, items[0].ChatRequest.Warnings)
	f.want("{"+messages+"} true", items[1].ChatRequest.Json, items[2].ChatRequest.Refusal != "")
}

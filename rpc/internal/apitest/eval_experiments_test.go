package apitest

import (
	"fmt"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

//test:norace
func TestAnErasureFindsAnExperimentAfterItsRecordsWereDeleted(t *testing.T) {
	t.Parallel()
	const run, dataset = "dataset-runs/r?dataset=d", "datasets/d"
	item := "dataset-items/" + erasedUser
	for _, paths := range [][]string{{item}, {run}, {dataset}, {run, item}, {run, dataset, "sessions/SOURCE"}} {
		t.Run(strings.Join(paths, ","), func(t *testing.T) {
			f := startForgetful(t)
			w := f.web(nil)
			for i, user := range []string{erasedUser, otherUser} {
				f.putItemOf(user)
				if err := f.tryResult(&pb.DatasetRunItem{ItemId: user, TraceId: traceID(byte(1 + i))}); err != nil {
					t.Fatal(err)
				}
				f.record(obj{"session_key": "run", "trace_id": traceID(byte(1 + i)), "input": numbered(i), "output": "a"})
			}
			source := f.runOf(erasedUser, erasedUser).SessionId
			for _, path := range paths {
				w.call("DELETE /v1/"+strings.Replace(path, "SOURCE", source, 1), "").want(200)
			}
			f.checkState()
			f.wantExport(erasedUser, 0)
			imported := startForgetful(t)
			imported.take(f.lines())
			imported.wantErasure(1)
			f.wantErasure(1)
		})
	}
}

func TestTheStandInOfAnItemHasNoTextAndDoesNotOwnItsSuccessor(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w := f.web(nil)
	for i, user := range []string{erasedUser, otherUser} {
		w.call("POST /v1/datasets", `{"name": "d"}`).want(200)
		item := `{"dataset": "d", "id": "a", "input": "private", "metadata": {"user_id": %q, "note": "private"}}`
		w.call("POST /v1/dataset-items", fmt.Sprintf(item, user)).want(200)
		call := f.record(obj{"input": numbered(i), "output": "a"}).ResponseId
		if err := f.tryResult(&pb.DatasetRunItem{ItemId: "a", CallIds: []string{call}, Error: "private"}); err != nil {
			t.Fatal(err)
		}
		w.call("DELETE /v1/datasets/d", "").want(200)
	}
	w.call("GET /v1/export", "").want(200).without("private")
	w.call("GET /v1/dataset-items?include_archived=true", "").want(200).without("created_at")
	f.wantErasure(1)
	if left := f.countKinds(); left[stored.ItemType] != 1 || left[stored.RunItemType] != 1 {
		t.Errorf("after the erasure: %v", left)
	}
}

func TestAnErasureFindsTheTracesOfAllRepetitionsAndOfReplacedOnes(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.putItemOf(erasedUser)
	for i, repetition := range []int32{1, 2, 2} {
		trace := traceID(byte(1 + i))
		if err := f.tryResult(&pb.DatasetRunItem{ItemId: erasedUser, Repetition: repetition, TraceId: trace}); err != nil {
			t.Fatal(err)
		}
		f.record(obj{"trace_id": trace, "input": numbered(i), "output": "a"})
	}
	f.record(obj{"input": numbered(3), "output": "a"})
	f.wantErasure(3)
}

// copyPromptCall records a call of a chat prompt, and returns the item that is made from it.
func (r *rig) copyPromptCall(stated obj) *pb.DatasetItem {
	w := r.web(nil)
	w.call("POST /v1/datasets", `{"name": "d"}`).want(200)
	w.call("POST /v1/prompts", `{"name": "p", "messages": [{"role": "system", "content": "Serve {{who}}."},
		{"type": "placeholder", "name": "history"}, {"role": "user", "content": "{{question}}"}]}`).want(200)
	r.record(obj{
		"call_id": "c", "input": say("s:Serve "+dave+".", "Hi", "a:Hello", "Why?"), "output": "a",
		"template": obj{"name": "p", "version": "1", "variables": stated},
	})
	item := &pb.DatasetItem{Dataset: "d", Id: "a", SourceResponseId: "c", Json: &pb.DatasetItemJson{}}
	return must[*pb.DatasetItem](r.t)(r.datasets().PutItem(r.ctx(), item))
}

func TestAnItemHasTheVariablesOfItsCall(t *testing.T) {
	t.Parallel()
	const common = `{"history":[{"content":"Hi","role":"user"},{"content":"Hello","role":"assistant"}],"question":"Why?","who":`
	for r, want := range map[*rig]string{
		start(t): common + `"` + dave + `","zone":"x"}`, start(t, maskingHost(t)): common + `"[mail]"}`,
	} {
		if got := r.copyPromptCall(obj{"who": dave, "zone": "x"}).Json.Variables; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestCollectingOverHTTPSkipsDuplicatesByDefault(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.web(nil)
	for _, id := range []string{"a", "b"} {
		r.record(obj{"session_key": id, "call_id": id, "input": "Why?", "output": "So."})
	}
	for name, c := range map[string][2]string{
		"calls": {`{"calls": {}}`, `"added": 1,`},
		"kept":  {`{"traces": {}, "skipDuplicates": false}`, `"added": 2,`},
		"ids":   {`{"ids": ["a", "b"]}`, `"added": 2,`},
	} {
		w.call("POST /v1/datasets", `{"name": "`+name+`"}`).want(200)
		w.call("POST /v1/datasets/"+name+"/items", c[0]).want(200, c[1])
	}
}

func TestAPromptVersionShowsItsExperiments(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.copyPromptCall(obj{})
	w := r.web(nil)
	w.call("POST /v1/prompts", `{"name": "p", "messages": [{"role": "user", "content": "x"}]}`).want(200)
	w.call("POST /v1/dataset-runs", `{"run": {"dataset": "d", "name": "nightly"},
		"items": [{"item_id": "a", "call_ids": ["c"], "scores": {"ok": 1}}, {"item_id": "a", "trace_id": "t", "error": "e"}]}`).want(200)
	const score = `{"name": "recall", "value": 0.875, "run_id": "nightly"}`
	w.call("POST /v1/scores", score).want(200)
	w.call("GET /v1/scores?run_id=nightly", "").want(200, "0.875")
	r.browser().page("prompt?name=p&version=1", "nightly", "(1 of 2 scored)", "0.875")
	r.browser().page("prompt?name=p&version=2", "No experiment").without("nightly")
	w.call("POST /v1/dataset-runs", `{"run": {"name": "nightly"}}`).want(200)
	w.call("POST /v1/scores", score).want(400, "several runs")
}

//test:norace
func TestASelectionIsAddedOnceAndExpectsOnlyCorrections(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.web(nil)
	w.call("POST /v1/datasets", `{"name": "d"}`).want(200)
	turn := r.record(obj{"call_id": "a", "input": "q1", "output": "wrong"}).PromptId
	r.record(obj{"trace_id": "t", "input": "q2", "output": "wrong"})
	r.record(obj{"input": strings.Repeat("x", 995_000), "output": "too large"})
	add := func(req *pb.AddDatasetItemsRequest, want string) webReply {
		t.Helper()
		req.Dataset = "d"
		reply := must[*pb.AddDatasetItemsResponse](t)(r.datasets().AddItems(r.ctx(), req))
		if got := fmt.Sprint(reply.Added, reply.Existing, reply.Skipped); got != want {
			t.Errorf("got %v, want %s", reply, want)
		}
		return w.call("GET /v1/dataset-items", "")
	}
	add(&pb.AddDatasetItemsRequest{Ids: []string{"a", "absent", turn}}, "1 1 1")
	add(&pb.AddDatasetItemsRequest{Traces: &pb.ListTracesRequest{}}, "1 1 1").want(200, "q1", "q2").without("wrong")
	w.call("POST /v1/scores", `{"name": "output", "data_type": "correction", "value": "right", "trace_id": "t"}`).want(200)
	add(&pb.AddDatasetItemsRequest{Calls: &pb.ListCallsRequest{}}, "0 2 1").want(200, "right").without("wrong")
	add(&pb.AddDatasetItemsRequest{Ids: []string{"a", "t"}, ExpectAnswers: true}, "0 2 0").want(200, "right", "wrong")
	w.call("POST /v1/datasets/d/items", `{}`).want(400, "exactly one")
}

func TestLangfuseExperimentsAreInTheEnvironmentExperiment(t *testing.T) {
	t.Parallel()
	for _, attributes := range []obj{{"langfuse.environment": "sdk-experiment"}, {"langfuse.experiment.id": "e"}} {
		r := start(t)
		r.ingest(spans(chatSpanWith(attributes)))
		for _, list := range []string{"calls", "traces"} {
			r.web(nil).call("GET /v1/"+list+"?environment=experiment", "").want(200, `"trace_id"`)
			r.web(nil).call("GET /v1/"+list+"?exclude_environment=experiment", "").want(200).without(`"trace_id"`)
		}
	}
}

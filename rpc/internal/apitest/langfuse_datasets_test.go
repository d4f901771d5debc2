package apitest

import (
	"encoding/hex"
	"strings"
	"testing"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestLangfuseDatasetsAndRuns(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	api := func(line, body string) webReply { return w.call(strings.Replace(line, " ", " /api/public", 1), body) }
	id := api("POST /v2/datasets", `{"name": "a/b c", "metadata": null}`).field("id")
	api("GET /v2/datasets/a/b%20c", "").want(200, id)
	api("GET /v2/datasets", "").want(200, id)
	const input = `{"z":9007199254740993,"a":["@@@langfuseMedia:type=image/png|id=0123456789012345678901|source=bytes@@@"]}`
	created := api("POST /dataset-items", `{"datasetName": "a/b c", "id": "i", "status": null, "input": `+input+`}`).field("createdAt")
	api("GET /dataset-items?datasetName=a%252Fb%2520c&version="+created, "").want(200, input, `"totalItems":1`, `"mediaReferences":[]`)
	api("POST /dataset-items", `{"datasetName": "a/b c", "id": "i", "status": "ARCHIVED", "input": null}`)
	api("GET /dataset-items/i", "").want(200, input, "ARCHIVED")
	api("GET /dataset-items", "").want(200, `"data":[]`)
	run := api("POST /dataset-run-items", `{"runName": "r/1", "datasetItemId": "i", "traceId": "t"}`).field("datasetRunId")
	for _, path := range []string{"/datasets/a/b%20c/runs/r/1", "/datasets/a%2Fb%20c/runs", "/dataset-run-items?runName=r/1&datasetId=" + id} {
		api("GET "+path, "").want(200, run)
	}
	api("DELETE /datasets/a%2Fb%20c/runs/r%2F1", "").want(200)
	api("GET /datasets/a%2Fb%20c/runs/r%2F1", "").want(404)
	api("DELETE /dataset-items/i", "").want(200)
	api("GET /dataset-items/i", "").want(404)
}

func TestAnExperimentInSpanAttributesBecomesARun(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w := f.web(nil)
	spanID := hex.EncodeToString(testSpan(1, 2, 1, obj{}).SpanId)
	attributes := obj{
		"langfuse.experiment.id": "e", "langfuse.experiment.name": "nightly", "langfuse.experiment.item.id": "i",
		"langfuse.experiment.item.root_observation_id": spanID, "langfuse.experiment.item.expected_output": "Paris",
		"langfuse.observation.type": "span", "langfuse.observation.output": "Lyon", "user.id": "ada",
	}
	task, judge := chatSpan(1, 3, 2, "q", "a:r"), chatSpan(1, 4, 1, "right?", "a:no")
	export := spans(task, testSpan(1, 2, 1, attributes), judge, testSpan(1, 1, 0, attributes))
	w.call("POST /v1/scores", `{"name": "accuracy", "value": 0.5, "run_id": "e"}`).want(200)
	f.ingest(export, export)
	read := func() *pb.DatasetRun {
		return must[*pb.DatasetRunResponse](t)(f.datasets().GetRun(f.ctx(), &pb.GetDatasetRunRequest{Run: "nightly"})).Run
	}
	if run := read(); run.ItemCount != 1 || run.Summary.Calls != 1 {
		t.Errorf("got %v, want one result with the task's call and without the evaluator's", run)
	}
	w.call("GET /v1/dataset-runs/e", "").want(200, "Paris", "Lyon", "accuracy")
	w.call("GET /api/public/experiments?id=x,e&fields=scores", "").want(200, `"itemCount":1`, "accuracy")
	w.call("GET /api/public/experiments?name=other", "").want(200, `"data":[]`)
	w.call("GET /api/public/experiment-items?experimentId=e&fields=io,scores", "").want(200, spanID, "Paris", "Lyon")

	f.eraseNow(&pb.EraseRequest{MetadataKey: "user_id", MetadataValue: "ada"})
	if _, _, err := f.tryExport(export); err != nil || read().ItemCount != 0 {
		t.Errorf("a retry after the erasure: %v, %v", err, read())
	}
}

func TestTheLocalItemsOfLangfuse3FormOneRun(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]string{"3.15.0": `"itemCount":2`, "5.3.0": `"itemCount":1`} {
		w := start(t).web(nil)
		for i, id := range []string{"e1", "e2"} {
			trace := byte(i + 1)
			export := spans(testSpan(trace, 1, 0, obj{
				"langfuse.experiment.id": id, "langfuse.experiment.name": "nightly", "langfuse.observation.type": "span",
				"langfuse.experiment.item.root_observation_id": hex.EncodeToString(testSpan(trace, 1, 0, nil).SpanId),
			})).(*tracecollector.ExportTraceServiceRequest)
			export.ResourceSpans[0].ScopeSpans[0].Scope = &commonpb.InstrumentationScope{Name: "langfuse-sdk", Version: version}
			w.ingest(export, export)
		}
		w.call("GET /api/public/experiments", "").want(200, want)
	}
}

func TestExperimentsOnLocalDataAreComparedByTheirExpectedOutputs(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	result := func(run, expected string) obj {
		return obj{
			"langfuse.experiment.id": run, "langfuse.experiment.name": run, "langfuse.experiment.item.id": "i",
			"langfuse.experiment.item.root_observation_id": hex.EncodeToString(testSpan(1, 1, 0, obj{}).SpanId),
			"langfuse.experiment.item.expected_output":     expected,
		}
	}
	f.ingest(spans(testSpan(1, 1, 0, result("first", "Paris")), testSpan(2, 1, 0, result("second", "Paris")),
		testSpan(3, 1, 0, result("corrected", "Lyon"))))
	for candidate, want := range map[string]int32{"second": 0, "corrected": 1} {
		req := &pb.CompareDatasetRunsRequest{Baseline: "first", Candidate: candidate}
		if v := must[*pb.CompareDatasetRunsResponse](t)(f.datasets().CompareRuns(f.ctx(), req)).Verdict; v.EditedItems != want {
			t.Errorf("%s: got %v, want %d edited items", candidate, v, want)
		}
	}
}

package dataset

import (
	"cmp"
	"context"
	"encoding/hex"
	"strings"
	"time"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Langfuse's SDKs describe an experiment in attributes of its spans. The newest SDKs send no other request for it.
const (
	experimentPrefix  = "langfuse.experiment."
	expectedOutputKey = experimentPrefix + "item.expected_output"
)

// StoreRun stores a run that spans describe. It is idempotent, so an exporter may retry.
func StoreRun(ctx context.Context, t *txn.Txn, put *pb.PutDatasetRunRequest) (err error) {
	if err := checkRun(put); err != nil {
		return err
	}
	put.Items, err = eraseLate(ctx, t, put.Items)
	if err != nil {
		return err
	}
	_, err = writeIn(ctx, t, putRun(put, true))
	return err
}

// RunsIn returns the runs that some spans describe.
func RunsIn(req *tracecollector.ExportTraceServiceRequest) (puts []*pb.PutDatasetRunRequest) {
	byID := map[string]*pb.PutDatasetRunRequest{}
	for _, resource := range req.ResourceSpans {
		for _, scope := range resource.GetScopeSpans() {
			for _, span := range scope.GetSpans() {
				run, result := resultIn(span)
				if run == nil {
					continue
				}
				if run.Dataset == "" && hasRunIDPerItem(scope.GetScope()) {
					run.Id = stored.DerivedID("local experiment", run.Name)
				}
				if byID[run.Id] == nil || len(byID[run.Id].Items) == maxResults {
					byID[run.Id] = &pb.PutDatasetRunRequest{Run: run}
					puts = append(puts, byID[run.Id])
				}
				byID[run.Id].Items = append(byID[run.Id].Items, result)
			}
		}
	}
	return puts
}

// hasRunIDPerItem recognizes Langfuse's Python SDK 3, which generates an experiment id for each item of local data.
// Only the name identifies such a run. By default the name includes the time at which the run began.
func hasRunIDPerItem(scope *commonpb.InstrumentationScope) bool {
	return scope.GetName() == "langfuse-sdk" && strings.HasPrefix(scope.GetVersion(), "3.")
}

// resultIn returns the run and the result that a span describes, or nil unless the span is the root of its task. The
// task's other spans repeat the root's attributes.
func resultIn(span *tracepb.Span) (*pb.DatasetRun, *pb.DatasetRunItem) {
	a := map[string]string{}
	for _, attribute := range span.GetAttributes() {
		if key, found := strings.CutPrefix(attribute.GetKey(), experimentPrefix); found {
			a[key] = strings.ToValidUTF8(attribute.GetValue().GetStringValue(), "\uFFFD")
		}
	}
	root := a["item.root_observation_id"]
	if a["id"] == "" || root != hex.EncodeToString(span.SpanId) {
		return nil, nil
	}
	run := &pb.DatasetRun{
		Id: a["id"], Name: cmp.Or(a["name"], a["id"]), Dataset: a["dataset.id"],
		Description: optional(a["description"]), Metadata: valueOf(a["metadata"]),
	}
	flattened := &structpb.Struct{Fields: map[string]*structpb.Value{}}
	for key, value := range a {
		// An SDK that flattens metadata sends the metadata of a run on a dataset in a separate request, so only a run
		// without a dataset takes its metadata from these attributes.
		if name, found := strings.CutPrefix(key, "metadata."); found && run.Dataset == "" {
			flattened.Fields[name] = structpb.NewStringValue(value)
			run.Metadata = structpb.NewStructValue(flattened)
		}
	}
	result := &pb.DatasetRunItem{ItemId: cmp.Or(a["item.id"], root), TraceId: hex.EncodeToString(span.TraceId), SpanId: root}
	if version, err := time.Parse(time.RFC3339Nano, a["item.version"]); err == nil {
		result.ItemAsOf = stored.EndOfMillisecond(timestamppb.New(version))
	}
	return run, result
}

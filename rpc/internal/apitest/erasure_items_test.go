package apitest

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func TestAnImportedItemIsRefusedIfItOrItsSourceWasErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	must[*pb.Dataset](t)(f.datasets().PutDataset(f.ctx(), &pb.Dataset{Name: "d"}))
	put := func(header string, item *pb.DatasetItem) error {
		item.Dataset = "d"
		item.Json = &pb.DatasetItemJson{Input: `"q"`, Metadata: item.GetJson().GetMetadata()}
		_, err := f.datasets().PutItem(f.ctx("memory-graph-refuse-erased", header), item)
		return err
	}
	f.ingest(spans(sharedJob(true)...))
	own, other, deleted := f.runOf(erasedUser, "own"), f.runOf(otherUser, "other"), f.runOf(otherUser, "deleted")
	ofSubject := &pb.DatasetItemJson{Metadata: fmt.Sprintf(`{"user_id": %q}`, erasedUser)}
	for _, item := range []*pb.DatasetItem{
		{Id: "call", SourceResponseId: own.ResponseId},
		{Id: "job", SourceTraceId: traceID(1)},
		{Id: "tagged", SourceTraceId: "unknown", Json: ofSubject},
	} {
		must[int](t)(0, put("true", item))
	}
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: deleted.SessionId}))
	f.eraseNow(&pb.EraseRequest{User: erasedUser})

	for _, c := range []struct {
		name, header string
		item         *pb.DatasetItem
		want         string
	}{
		{"the old row", "true", &pb.DatasetItem{Id: "call", SourceResponseId: own.ResponseId}, "or its source was erased"},
		{"another id", "true", &pb.DatasetItem{Id: "new", SourceResponseId: own.ResponseId}, "or its source was erased"},
		{"a call id", "true", &pb.DatasetItem{Id: "new", SourceResponseId: "own"}, "or its source was erased"},
		{"only the id is named", "true", &pb.DatasetItem{Id: "tagged", SourceTraceId: "unknown"}, "or its source was erased"},
		{"a shared trace", "true", &pb.DatasetItem{Id: "job", SourceTraceId: traceID(1)}, "or its source was erased"},
		{"her span", "true", &pb.DatasetItem{Id: "new", SourceTraceId: traceID(1), SourceSpanId: hexSpanID(12)}, "or its source was erased"},
		{"his span", "true", &pb.DatasetItem{Id: "new", SourceTraceId: traceID(1), SourceSpanId: hexSpanID(22)}, "trace " + traceID(1) + " was erased"},
		{"a deleted source", "true", &pb.DatasetItem{Id: "new", SourceResponseId: deleted.ResponseId}, "not found"},
		{"an unknown trace", "true", &pb.DatasetItem{Id: "new", SourceTraceId: "unknown"}, "<nil>"},
		{"a live source", "true", &pb.DatasetItem{Id: "call", SourceResponseId: other.ResponseId}, "<nil>"},
		{"the old row over the new item", "true", &pb.DatasetItem{Id: "call", SourceResponseId: own.ResponseId}, "or its source was erased"},
		{"a plain put", "false", &pb.DatasetItem{Id: "tagged", SourceTraceId: "unknown"}, "<nil>"},
		{"an update", "true", &pb.DatasetItem{Id: "tagged", SourceTraceId: "unknown"}, "<nil>"},
		{"a bad header", "maybe", &pb.DatasetItem{Id: "new"}, "memory-graph-refuse-erased"},
	} {
		if got := fmt.Sprint(put(c.header, c.item)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestAnErasureListsTheCallsOfAnExperimentWithoutResults(t *testing.T) {
	t.Parallel()
	for _, archived := range []bool{false, true} {
		f := startForgetful(t)
		call := func(environment, trace string) string {
			return f.record(obj{"environment": environment, "trace_id": trace, "input": "about " + trace, "output": "a"}).ResponseId
		}
		call("experiment", "older")
		must[*pb.Dataset](t)(f.datasets().PutDataset(f.ctx(), &pb.Dataset{Name: "d"}))
		for _, user := range []string{"ada", "bob"} {
			metadata := must[*structpb.Value](t)(structpb.NewValue(obj{"user_id": user}))
			must[*pb.DatasetItem](t)(f.datasets().PutItem(f.ctx(), &pb.DatasetItem{Dataset: "d", Id: "of-" + user[:1], Metadata: metadata}))
		}
		call("production", "live")
		call("experiment", "reported")
		call("experiment", "reported-evaluators")
		must[*pb.DatasetRunResponse](t)(f.datasets().PutRun(f.ctx(), &pb.PutDatasetRunRequest{
			Run: &pb.DatasetRun{Dataset: "d", Name: "r"}, Items: []*pb.DatasetRunItem{{ItemId: "of-b", TraceId: "reported"}},
		}))
		interrupted := call("experiment", "interrupted")
		if archived {
			f.archiveNow(f.nodeByID(interrupted).SessionId)
		}

		first := f.eraseNow(&pb.EraseRequest{User: "ada"})
		wantListed(t, first, nil, interrupted)
		f.wantState(first.Erasure, "incomplete", 1)
		f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: first.Erasure, EraseAll: true}})
		if sessions := f.nodesOf(stored.SessionType); len(sessions) != 4 {
			t.Errorf("archived %t: got %d sessions, want all but the interrupted one", archived, len(sessions))
		}
	}
}

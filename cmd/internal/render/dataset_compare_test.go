package render

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAComparisonCountsRepeatedItemsOnceAndRoundsTheirMeans(t *testing.T) {
	run := &pb.DatasetRun{ItemCount: 3, Summary: &pb.DatasetRunSummary{Scores: map[string]*pb.ScoreSummary{"s": {}}}}
	result := &pb.DatasetRunItem{AveragedRepetitions: 3, Scores: map[string]*structpb.Value{"s": structpb.NewNumberValue(2.0 / 3)}}
	pairs := []*pb.DatasetRunPair{{Baseline: result, Candidate: result}}
	got := RunComparison(&pb.CompareDatasetRunsResponse{Baseline: run, Candidate: run, Pairs: pairs}).String()
	if strings.Count(got, "1 (3 results)") != 2 || !strings.Contains(got, "0.666667") {
		t.Errorf("got:\n%s", got)
	}
}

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
	got := RunComparison(&pb.CompareDatasetRunsResponse{Baseline: run, Candidate: run, Pairs: pairs}, "", DefaultWidth).String()
	if strings.Count(got, "1 (3 results)") != 2 || !strings.Contains(got, "0.666667") {
		t.Errorf("got:\n%s", got)
	}
}

func TestAComparisonBeginsWithItsVerdictAndFitsTheTerminal(t *testing.T) {
	const id = "0b6f3c1e-8d52-4a7b-9c10-5e2f7a9d4b63"
	long := strings.Repeat("東京 is far away.\n", 50)
	run := &pb.DatasetRun{Name: long, Summary: &pb.DatasetRunSummary{Scores: map[string]*pb.ScoreSummary{"correctness": {}, long: {}}}}
	result := func(score float64) *pb.DatasetRunItem {
		scores := map[string]*structpb.Value{"correctness": structpb.NewNumberValue(score)}
		return &pb.DatasetRunItem{ItemId: id, Output: structpb.NewStringValue(long), Scores: scores}
	}
	reply := &pb.CompareDatasetRunsResponse{
		Baseline: run, Candidate: run,
		Pairs: []*pb.DatasetRunPair{{Baseline: result(1), Change: "missing"}, {Baseline: result(1), Candidate: result(0), Change: "worse"}},
		Verdict: &pb.DatasetVerdict{
			Summary: "It is worse.", Assumption: long, Scores: []*pb.ScoreComparison{{Name: long, DetectableDrop: new(0.125)}},
		},
	}
	for _, width := range []int{80, DefaultWidth, 200} {
		got := RunComparison(reply, "check failed", width).String()
		hasFacts := strings.Contains(got, id+"  worse    1 → 0") && strings.Contains(got, "0.125")
		if !hasFacts || !strings.HasPrefix(got, "check failed\nIt is worse.\n") {
			t.Errorf("in %d columns:\n%s", width, got)
		}
		for line := range strings.SplitSeq(got, "\n") {
			if DisplayWidth(line) > width {
				t.Errorf("wider than %d columns: %s", width, line)
			}
		}
	}
}

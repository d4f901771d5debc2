package improve

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestEachScoreThatCannotFailIsNamed(t *testing.T) {
	v := &pb.DatasetVerdict{Scores: []*pb.ScoreComparison{{Name: "stars", PossibleDrop: new(3.0)}, {Name: "tone", PossibleDrop: new(1.0)}}}
	check := &runCheck{given: func(string) bool { return false }, maxDrop: map[string]float64{"": 1}}
	if got := check.missingEvidence(v); len(got) != 1 || !strings.Contains(got[0], `"tone"`) {
		t.Errorf("got %q", got)
	}
	check.maxDrop["tone"] = 1
	if got := check.missingEvidence(v); got != nil {
		t.Errorf("with an exemption by name, got %q", got)
	}
}

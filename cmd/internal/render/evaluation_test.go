package render

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

func TestAReportCountsTheBadResultsThatItOmits(t *testing.T) {
	whole := DatasetReport(&evaluate.DatasetReport{Bad: make([]evaluate.BadResult, maxExamples)})
	if strings.Contains(whole, "more") {
		t.Errorf("a complete list claims to be cut:\n%s", whole)
	}
	cut := DatasetReport(&evaluate.DatasetReport{Bad: make([]evaluate.BadResult, maxExamples+2)})
	if strings.Count(cut, "no reason") != maxExamples || !strings.Contains(cut, "and 2 more") {
		t.Errorf("want %d results and the number of the others:\n%s", maxExamples, cut)
	}
}

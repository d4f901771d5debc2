package evaluate

import (
	"strings"
	"testing"
)

func TestAReportCountsTheBadResultsThatItOmits(t *testing.T) {
	whole := datasetReport{Bad: make([]badResult, maxExamples)}.text()
	if strings.Contains(whole, "more") {
		t.Errorf("a complete list claims to be cut:\n%s", whole)
	}
	cut := datasetReport{Bad: make([]badResult, maxExamples+2)}.text()
	if strings.Count(cut, "no reason") != maxExamples || !strings.Contains(cut, "and 2 more") {
		t.Errorf("want %d results and the number of the others:\n%s", maxExamples, cut)
	}
}

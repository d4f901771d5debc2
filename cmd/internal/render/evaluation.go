package render

// This file shows the reports of judges and dataset runs.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

// maxExamples bounds the disagreements and the reasons that a report lists.
const maxExamples = 5

// DatasetReport shows the result of `dataset run`.
func DatasetReport(r *evaluate.DatasetReport) string {
	fields := []string{
		"run", r.Run, "results", fmt.Sprintf("%d new and %d already stored, of %d", r.New, r.Reused, r.Results),
		"failed", countIfAny(r.Failed), "not judged", countIfAny(r.Unjudged),
	}
	for _, name := range slices.Sorted(maps.Keys(r.Scores)) {
		s := r.Scores[name]
		value := fmt.Sprintf("mean %.2f", s.GetMean())
		if s.Mean == nil {
			value = CompactJSON(s.Labels)
		}
		fields = append(fields, "score", fmt.Sprintf("%s: %s over %s", name, value, plural.Count(s.Count, "result")))
	}
	var reasons []string
	for _, bad := range r.Bad {
		reasons = append(reasons, fmt.Sprintf("%s, %s: %s", bad.ItemID, bad.Judge, cmp.Or(bad.Reason, "no reason")))
	}
	for _, line := range examples(reasons) {
		fields = append(fields, "bad", line)
	}
	return Fields(fields...) + r.Spending.String()
}

// TrafficReport shows the result of `score run`.
func TrafficReport(r *evaluate.TrafficReport) string {
	fields := []string{"judge", r.Judge}
	if r.OfSessions {
		fields = append(fields, "counts", "sessions")
	}
	if !r.Spending.DryRun {
		fields = append(fields, "scored", fmt.Sprintf("%d, of which %d bad", r.Traces[evaluate.Scored], r.Bad))
	}
	outcomes := []evaluate.Outcome{
		evaluate.Planned, evaluate.AlreadyScored, evaluate.Failed, evaluate.Running, evaluate.Unanswered, evaluate.Gone, evaluate.Skipped,
	}
	for _, o := range outcomes {
		fields = append(fields, strings.ReplaceAll(string(o), "_", " "), countIfAny(r.Traces[o]))
	}
	fields = append(fields, "skipped because", strings.Join(r.SkipReasons, "; "))
	fields = append(fields, "replaced", countIfAny(r.Replaced), "outdated", outdatedText(r))
	if r.Agreement != nil {
		fields = append(fields, agreementFields(r.Agreement)...)
	}
	return Fields(fields...) + r.Spending.String()
}

func outdatedText(r *evaluate.TrafficReport) string {
	if len(r.Outdated) == 0 {
		return ""
	}
	var lines []string
	for _, origin := range slices.Sorted(maps.Keys(r.Outdated)) {
		lines = append(lines, fmt.Sprintf("%d by %s", r.Outdated[origin], origin))
	}
	return strings.Join(examples(lines), "\n") + "\nthese verdicts count until --replace scores them again"
}

func agreementFields(a *evaluate.Agreement) (fields []string) {
	if a.Reviewed > 0 {
		fields = append(fields, "agreement", fmt.Sprintf("%d of %s with a human review (%d%%)", a.Agreed,
			plural.Count(a.Reviewed, a.Unit), 100*a.Agreed/a.Reviewed))
	}
	if a.ReviewedBad > 0 {
		fields = append(fields, "found", fmt.Sprintf("%d of the %d that reviewers rated bad", a.FoundBad, a.ReviewedBad))
	}
	if a.NotComparable > 0 {
		fields = append(fields, "not compared", fmt.Sprintf("%d; state which values are bad with score define", a.NotComparable))
	}
	return append(fields, "disagrees on", strings.Join(examples(a.Disagreements), "\n"))
}

// examples returns the first lines of a list, and a line that counts the others.
func examples(lines []string) []string {
	if len(lines) <= maxExamples {
		return lines
	}
	return append(lines[:maxExamples:maxExamples], fmt.Sprintf("and %d more; -o json lists them", len(lines)-maxExamples))
}

// countIfAny is a field that is left out if the count is 0.
func countIfAny(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}

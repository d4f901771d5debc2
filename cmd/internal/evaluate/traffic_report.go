package evaluate

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/spend"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// An outcome is what happened to a trace.
type outcome string

const (
	scored        outcome = "scored"
	planned       outcome = "to_score"
	alreadyScored outcome = "already_scored"
	failed        outcome = "failed"
	running       outcome = "still_running"
	unanswered    outcome = "without_answer"
	gone          outcome = "archived_or_deleted"
	skipped       outcome = "skipped"
	tooOld        outcome = "too_old"
)

type trafficReport struct {
	Judge  string          `json:"judge"`
	Traces map[outcome]int `json:"traces"`
	// Bad counts the new scores that are bad by their definition.
	Bad         int          `json:"bad"`
	SkipReasons []string     `json:"skip_reasons,omitempty"`
	Agreement   *agreement   `json:"agreement,omitempty"`
	Spending    spend.Totals `json:"spending"`
	// Outdated counts the judge's remaining scores of another version or model, by their origin.
	Outdated map[string]int `json:"outdated_scores,omitempty"`
	Replaced int            `json:"replaced_scores,omitempty"`
}

func newTrafficReport(judgeName string) trafficReport {
	return trafficReport{Judge: judgeName, Traces: map[outcome]int{scored: 0}, Outdated: map[string]int{}}
}

// setOutdated replaces the origin of a trace's outdated score, which is "" if it has none.
func (r *trafficReport) setOutdated(c *candidate, origin string) {
	r.Outdated[c.outdatedBy]--
	if r.Outdated[c.outdatedBy] <= 0 {
		delete(r.Outdated, c.outdatedBy)
	}
	c.outdatedBy = origin
	if origin != "" {
		r.Outdated[origin]++
	}
}

func (r *trafficReport) outdatedText() string {
	if len(r.Outdated) == 0 {
		return ""
	}
	var lines []string
	for _, origin := range slices.Sorted(maps.Keys(r.Outdated)) {
		lines = append(lines, fmt.Sprintf("%d by %s", r.Outdated[origin], origin))
	}
	return strings.Join(examples(lines), "\n") + "\nthese verdicts count until --replace scores them again"
}

// count replaces the outcome of a trace, unless this run has scored it.
func (r *trafficReport) count(c *candidate, result outcome) {
	if result == scored && c.outdatedBy != "" {
		r.Replaced++
		r.setOutdated(c, "")
	}
	if c.outcome == scored {
		return
	}
	if c.outcome != "" {
		r.Traces[c.outcome]--
	}
	c.outcome = result
	r.Traces[result]++
}

func (r *trafficReport) addSkipReason(reason string) {
	if !slices.Contains(r.SkipReasons, reason) {
		r.SkipReasons = append(r.SkipReasons, reason)
	}
}

func (r *trafficReport) text() string {
	fields := []string{"judge", r.Judge}
	if !r.Spending.DryRun {
		fields = append(fields, "scored", fmt.Sprintf("%d, of which %d bad", r.Traces[scored], r.Bad))
	}
	for _, o := range []outcome{planned, alreadyScored, failed, running, unanswered, gone, skipped} {
		fields = append(fields, strings.ReplaceAll(string(o), "_", " "), cli.CountIfAny(int64(r.Traces[o])))
	}
	fields = append(fields, "skipped because", strings.Join(r.SkipReasons, "; "))
	fields = append(fields, "replaced", cli.CountIfAny(int64(r.Replaced)), "outdated", r.outdatedText())
	if r.Agreement != nil {
		fields = append(fields, r.Agreement.fields()...)
	}
	return render.Fields(fields...) + r.Spending.String()
}

// An agreement compares a judge with human reviews. It counts the bad answers separately, because a judge that passes everything
// agrees with most reviews.
type agreement struct {
	Reviewed      int      `json:"reviewed"`
	Agreed        int      `json:"agreed"`
	ReviewedBad   int      `json:"reviewed_bad"`
	FoundBad      int      `json:"found_bad"`
	NotComparable int      `json:"not_comparable,omitempty"`
	Disagreements []string `json:"disagreements,omitempty"`

	counted map[string]bool
}

type comparison struct{ known, agrees, humanBad bool }

func (a *agreement) add(traceID string, c comparison) {
	if a.counted[traceID] {
		return
	}
	a.counted[traceID] = true
	if !c.known {
		a.NotComparable++
		return
	}
	a.Reviewed++
	if c.humanBad {
		a.ReviewedBad++
	}
	if !c.agrees {
		a.Disagreements = append(a.Disagreements, traceID)
		return
	}
	a.Agreed++
	if c.humanBad {
		a.FoundBad++
	}
}

func (a *agreement) fields() (fields []string) {
	if a.Reviewed > 0 {
		fields = append(fields, "agreement", fmt.Sprintf("%d of %s with a human review (%d%%)", a.Agreed,
			plural.Count(a.Reviewed, "trace"), 100*a.Agreed/a.Reviewed))
	}
	if a.ReviewedBad > 0 {
		fields = append(fields, "found", fmt.Sprintf("%d of the %d that reviewers rated bad", a.FoundBad, a.ReviewedBad))
	}
	if a.NotComparable > 0 {
		fields = append(fields, "not compared", fmt.Sprintf("%d; state which values are bad with score define", a.NotComparable))
	}
	return append(fields, "disagrees on", strings.Join(examples(a.Disagreements), "\n"))
}

package evaluate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/spend"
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
}

// count replaces the outcome of a trace, unless this run has scored it.
func (r *trafficReport) count(c *candidate, result outcome) {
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
		fields = append(fields, "agreement", fmt.Sprintf("%d of %d traces with a human review (%d%%)", a.Agreed, a.Reviewed, 100*a.Agreed/a.Reviewed))
	}
	if a.ReviewedBad > 0 {
		fields = append(fields, "found", fmt.Sprintf("%d of the %d that reviewers rated bad", a.FoundBad, a.ReviewedBad))
	}
	if a.NotComparable > 0 {
		fields = append(fields, "not compared", fmt.Sprintf("%d; state which values are bad with score define", a.NotComparable))
	}
	return append(fields, "disagrees on", strings.Join(examples(a.Disagreements), "\n"))
}

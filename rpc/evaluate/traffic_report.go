package evaluate

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

// An Outcome is what happened to a trace.
type Outcome string

// The outcomes. Only a rule has TooOld.
const (
	Scored        Outcome = "scored"
	Planned       Outcome = "to_score"
	AlreadyScored Outcome = "already_scored"
	Failed        Outcome = "failed"
	Running       Outcome = "still_running"
	Unanswered    Outcome = "without_answer"
	Gone          Outcome = "archived_or_deleted"
	Skipped       Outcome = "skipped"
	TooOld        Outcome = "too_old"
)

// A TrafficReport is the result of [ScoreTraces].
type TrafficReport struct {
	Judge string `json:"judge"`
	// OfSessions is true if the judge reads conversations. The counts and ids are then those of sessions.
	OfSessions bool            `json:"of_sessions,omitempty"`
	Traces     map[Outcome]int `json:"traces"`
	// Bad counts the new scores that are bad by their definition.
	Bad         int          `json:"bad"`
	SkipReasons []string     `json:"skip_reasons,omitempty"`
	Agreement   *Agreement   `json:"agreement,omitempty"`
	Spending    spend.Totals `json:"spending"`
	// Outdated counts the judge's remaining scores of another version or model, by their origin.
	Outdated map[string]int `json:"outdated_scores,omitempty"`
	Replaced int            `json:"replaced_scores,omitempty"`
}

// Unit returns "trace" or "session".
func (r *TrafficReport) Unit() string {
	if r.OfSessions {
		return "session"
	}
	return "trace"
}

func newTrafficReport(j modelJudge) TrafficReport {
	return TrafficReport{Judge: j.Name, OfSessions: j.ReadsSessions(), Traces: map[Outcome]int{Scored: 0}, Outdated: map[string]int{}}
}

// setOutdated replaces the origin of a trace's outdated score, which is "" if it has none.
func (r *TrafficReport) setOutdated(c *candidate, origin string) {
	r.Outdated[c.outdatedBy]--
	if r.Outdated[c.outdatedBy] <= 0 {
		delete(r.Outdated, c.outdatedBy)
	}
	c.outdatedBy = origin
	if origin != "" {
		r.Outdated[origin]++
	}
}

// count replaces the outcome of a trace, unless this run has scored it.
func (r *TrafficReport) count(c *candidate, result Outcome) {
	if result == Scored && c.outdatedBy != "" {
		r.Replaced++
		r.setOutdated(c, "")
	}
	if c.outcome == Scored {
		return
	}
	if c.outcome != "" {
		r.Traces[c.outcome]--
	}
	c.outcome = result
	r.Traces[result]++
}

func (r *TrafficReport) addSkipReason(reason string) {
	if !slices.Contains(r.SkipReasons, reason) {
		r.SkipReasons = append(r.SkipReasons, reason)
	}
}

// An Agreement compares a judge with human reviews. It counts the bad answers separately, because a judge that passes everything
// agrees with most reviews.
type Agreement struct {
	Reviewed      int      `json:"reviewed"`
	Agreed        int      `json:"agreed"`
	ReviewedBad   int      `json:"reviewed_bad"`
	FoundBad      int      `json:"found_bad"`
	NotComparable int      `json:"not_comparable,omitempty"`
	Disagreements []string `json:"disagreements,omitempty"`
	// Unit is that of the report.
	Unit string `json:"-"`

	counted map[string]bool
}

type comparison struct{ known, agrees, humanBad bool }

func (a *Agreement) add(traceID string, c comparison) {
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

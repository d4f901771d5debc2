package changes

// This file decides whether the traces of an earlier onset have recovered.

import (
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A recovery leaves at most maxRemainingRise of an onset's rise.
const maxRemainingRise = 1.0 / 3

// An OpenOnset identifies an onset that a check has found. It has predicates in place of names, so that its owner can
// store digests.
type OpenOnset struct {
	Measure    string
	OfSessions bool
	// IsScore is called only for low scores. IsGroup is given the fields of a cause, and is nil for an onset of all traces.
	IsScore func(name string) bool
	IsGroup func(kind, name, version string) bool
	// Baseline and Current are the means of the finding that was made at the time Checked.
	Since, Checked    time.Time
	Baseline, Current float64
}

// An OnsetState is what has become of an onset.
type OnsetState struct {
	// Finding is redacted, and describes the traces from the onset to its check. It is nil if those that showed the onset are gone.
	Finding *pb.ChangeFinding
	// Recovery is a sentence with the figures that show a recovery, or empty if there is none.
	Recovery string
}

// Follow returns the state of an onset at the end of the periods.
func (p *Periods) Follow(o OpenOnset) (OnsetState, error) {
	slices.SortFunc(p.Traces, BySession)
	m := p.measureOf(o)
	if m == nil {
		return OnsetState{}, nil
	}
	isOfTraceScores := m.name == lowScores && !o.OfSessions
	if isOfTraceScores && o.IsGroup != nil && p.Sources != nil {
		if err := p.readSources(m.rows); err != nil {
			return OnsetState{}, err
		}
	}
	var group *Factor
	if o.IsGroup != nil {
		at := slices.IndexFunc(p.factors, func(f *Factor) bool {
			return m.isGroup(f) && o.IsGroup(f.Kind, f.Name, f.Version)
		})
		if at < 0 {
			return OnsetState{}, nil
		}
		group = p.factors[at]
	}
	f := m.describeOnset(group, o.Since.UnixNano(), o.Checked.UnixNano())
	if f.Current.Traces == 0 || hasFallen(o.Baseline, o.Current, meanOf(f.Current)) {
		return OnsetState{Recovery: m.recovery(o, group, false)}, nil
	}
	return OnsetState{Finding: Redacted(f), Recovery: m.recovery(o, group, true)}, nil
}

// hasFallen reports whether a mean has lost enough of the rise from baseline to peak.
func hasFallen(baseline, peak, mean float64) bool {
	return mean-baseline <= maxRemainingRise*(peak-baseline)
}

// measureOf returns nil if no trace has a value of an onset's measure.
func (p *Periods) measureOf(o OpenOnset) *measure {
	if o.Measure == abandoned { // measures leaves it out once few traces are abandoned
		return p.ofTraces(abandoned, func(t *Trace) (float64, bool) { return indicator(t.Abandoned), true })
	}
	for _, m := range p.measures() {
		if o.isOf(m) {
			return m
		}
	}
	return nil
}

func (o OpenOnset) isOf(m *measure) bool {
	if m.name != o.Measure || m.score.OfSessions != o.OfSessions {
		return false
	}
	return m.name != lowScores || o.IsScore(m.score.Name)
}

// withoutRepaired returns the measure without the traces of its repaired onsets.
func (m *measure) withoutRepaired() *measure {
	repaired := slices.DeleteFunc(slices.Clone(m.periods.Repaired), func(o OpenOnset) bool { return !o.isOf(m) })
	if len(repaired) == 0 {
		return m
	}
	rest := *m
	rest.byStart = nil
	rest.rows = slices.DeleteFunc(slices.Clone(m.rows), func(r row) bool {
		return slices.ContainsFunc(repaired, func(o OpenOnset) bool { return r.Start >= o.Since.UnixNano() && r.Start < o.Checked.UnixNano() })
	})
	return &rest
}

// recovery tests the traces since the check, and each stretch of them, against those from the onset to the check. It
// describes the shortest that has recovered. The rest of the past is no baseline, because a lasting fault becomes part of it.
//
// isShown is false if the traces that showed the onset were deleted. The stored means then decide alone, or the alert
// could not end, and would hide the next fault.
func (m *measure) recovery(o OpenOnset, group *Factor, isShown bool) string {
	rows, checked := m.testedRows(), o.Checked.UnixNano()
	isOwn := func(t *Trace) bool { return group == nil || t.has(group) }
	isDuring := func(t *Trace) bool { return t.Start >= o.Since.UnixNano() && t.Start < checked }
	originLasts := m.originTest(o, func(t *Trace) side { return inGroupIf(isDuring(t) && isOwn(t)) })
	var starts []int64
	for stretch := range stretchHours {
		if start := m.periods.stretchStart(stretch); start > checked {
			starts = append(starts, start)
		}
	}
	for _, start := range append(starts, checked) {
		isTested, wording := isOwn, "Now %s."
		if group != nil && group.isWithdrawn(rows, isDuring, start) {
			isTested = group.isPeer
			wording = "It is no longer in use. Without it: %s."
		}
		sideOf := func(t *Trace) side { return sideIf(t.Start >= start && isTested(t), isDuring(t) && isOwn(t)) }
		recent, during := samples(limitSessions(rows, sideOf), sideOf, plain)
		figures := m.finding("", rows, sideOf).Current
		if recent.Clusters < minTraces || !hasFallen(o.Baseline, o.Current, meanOf(figures)) {
			continue
		}
		isComparable := isShown && during.Clusters >= minAffected
		isBetter := !isComparable || stats.Higher(during, recent) <= onsetLevel
		if isBetter && !originLasts(start) {
			return fmt.Sprintf(wording, m.text(figures))
		}
	}
	return ""
}

// originTest returns a function that reports whether the model or tool at which most of an onset's failures began is
// still as bad from an instant on. The onset's own rate also falls if that is merely used less.
func (m *measure) originTest(o OpenOnset, during func(*Trace) side) func(start int64) bool {
	origin := m.mainOrigin(during)
	if !m.isOutcome() || origin == nil {
		return func(int64) bool { return false }
	}
	own := m.describeOnset(origin, o.Since.UnixNano(), o.Checked.UnixNano())
	baseline := meanOf(own.Baseline)
	peak := meanOf(own.Current)
	return func(start int64) bool {
		recent := m.finding("", m.rows, func(t *Trace) side { return inGroupIf(t.Start >= start && t.has(origin)) }).Current
		return recent.Traces > 0 && peak > baseline && !hasFallen(baseline, peak, meanOf(recent))
	}
}

// isPeer reports whether a trace has a factor, or another that can replace it.
func (f *Factor) isPeer(t *Trace) bool { return f.Family == nil || t.has(f.Family) }

// isWithdrawn reports whether a version or source has no trace from start on, although its share during the onset
// predicts minTraces sessions. Models and tools are left out, because many are used only at certain hours.
func (f *Factor) isWithdrawn(rows []row, isDuring func(*Trace) bool, start int64) bool {
	isUsed := slices.ContainsFunc(rows, func(r row) bool { return r.Start >= start && r.has(f) })
	if isUsed || isOneOf(f.Kind, "model", "tool") {
		return false
	}
	own, _ := samples(rows, func(t *Trace) side { return inGroupIf(isDuring(t) && t.has(f)) }, plain)
	recent, during := samples(rows, func(t *Trace) side {
		return sideIf(f.isPeer(t) && t.Start >= start, f.isPeer(t) && isDuring(t))
	}, plain)
	return own.Clusters*recent.Clusters >= minTraces*max(1, during.Clusters)
}

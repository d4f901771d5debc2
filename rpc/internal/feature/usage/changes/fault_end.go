package changes

// This file follows an onset to its end.

import (
	"math"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
)

const (
	// A recovery leaves at most maxRemainingRise of a fault's rise.
	maxRemainingRise = 1.0 / 3
	// minUnused is how long a model or tool must be unused to count as withdrawn. Many are used only at certain hours.
	minUnused = 24 * time.Hour
)

// follow returns the fault that begins with an onset.
func (search *onsetSearch) follow(o *onset) *fault {
	f := &fault{onset: o, since: search.beginning(o)}
	search.findEnd(f)
	during := sumOf(o.timeline()[o.countBefore(f.since):o.countBefore(f.until)])
	f.evidence = search.evidence(during, o.past.Total)
	f.rise = search.riseOf(weightedMean(during), o.past.Total.Mean())
	return f
}

// findEnd sets until and ending. The fault's last trace is the peak of the cumulative sum above recoveredMean. It has
// ended at the first hour at which the later traces show that, so a later check finds the same end.
func (search *onsetSearch) findEnd(f *fault) {
	rows := f.timeline()
	next := f.countBefore(f.since)
	last := next
	limit := search.recoveredMean(f.past.Total.Mean(), weightedMean(sumOf(rows[next:f.counts[f.to]])))
	var excess, peak float64
	for hour := f.to; hour <= lastHour; hour++ {
		for ; next < f.counts[hour]; next++ {
			excess += rows[next].weight * (rows[next].value - limit)
			if excess >= peak {
				peak = excess
				last = next
			}
		}
		switch {
		case f.count(hour-1, hour) == 0:
			f.until = rows[next-1].Start + 1
			f.ending = search.withdrawal(f, hour)
		case next-1-last >= minTraces:
			f.until = rows[last].Start + 1
			f.ending = search.recovery(f, hour)
		}
		if f.ending != "" {
			return
		}
	}
	f.until = search.periods.End
}

// recoveredMean returns the highest mean of a series that has recovered. What remains of the rise must also be too
// little for an onset, however bad the fault began.
func (m *measure) recoveredMean(usual, atOnset float64) float64 {
	limit := usual + maxRemainingRise*(atOnset-usual)
	growth := onsetRules[m.name].growth
	if m.isAmount() {
		return min(limit, usual*math.Sqrt(math.Sqrt(growth)))
	}
	return min(limit, max(growth*usual, usual+severeRise/2))
}

// recovery returns a sentence if the traces from a fault's last to an hour are better beyond chance. Like an onset, it is
// tested at onsetLevel times its share of the week.
func (search *onsetSearch) recovery(f *fault, hour int) string {
	end := search.periods.instantOf(hour)
	sideOf := func(t *Trace) side { return sideIf(t.Start >= f.until && t.Start < end && f.has(t), f.includes(t)) }
	later, during := f.divide(sideOf)
	significance := onsetLevel * later.Total.N / f.between(hour-weekHours, hour).N
	if later.Clusters < minTraces || stats.Higher(during, later) > significance {
		return ""
	}
	return " Just after it ended: " + search.text(search.finding("", search.rowsJudging(f.factor), sideOf).Current) + "."
}

// withdrawal returns a sentence if a group has had no trace up to an hour, although its share predicts minTraces sessions.
func (search *onsetSearch) withdrawal(f *fault, hour int) string {
	end := search.periods.instantOf(hour)
	if f.factor == nil || isOneOf(f.factor.Kind, "model", "tool") && end-f.until < int64(minUnused) {
		return ""
	}
	family, whole := f.factor.Family, search.whole
	ownDuring := f.countBefore(f.until) - f.countBefore(f.since)
	allDuring := whole.countBefore(f.until) - whole.countBefore(f.since)
	allLater := whole.counts[hour] - whole.countBefore(f.until)
	if family == nil && ownDuring*allLater < minTraces*allDuring { // this saves the passes below
		return ""
	}
	sideOf := func(t *Trace) side {
		isPeer := family == nil || t.has(family)
		return sideIf(isPeer && t.Start >= f.until && t.Start < end, isPeer && f.isDuring(t))
	}
	own, _ := samples(f.rows, func(t *Trace) side { return inGroupIf(f.isDuring(t)) }, plain)
	later, during := samples(whole.rows, sideOf, plain)
	if own.Clusters*later.Clusters < minTraces*max(1, during.Clusters) {
		return ""
	}
	return " It was then no longer used. The other traces after that: " + search.text(search.finding("", search.rows, sideOf).Current) + "."
}

func sumOf(rows []row) (sum stats.Cluster) {
	for _, r := range rows {
		sum.Add(r.value, r.weight)
	}
	return sum
}

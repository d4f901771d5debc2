package changes

// This file compares two groups of traces, with sessions as the unit.

import (
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
)

// maxSessionWeight is how many scores of one session count in the second test of compareWithPeers.
const maxSessionWeight = 2

// A side says where a trace counts in a comparison.
type side int

const (
	inRest side = iota
	inGroup
	inNeither
)

// sideIf returns the side of a trace. If both conditions hold, the group wins.
func sideIf(isInGroup, isInRest bool) side {
	switch {
	case isInGroup:
		return inGroup
	case isInRest:
		return inRest
	}
	return inNeither
}

// inGroupIf and inRestIf put a trace on one side if a condition holds, and otherwise on neither.
func inGroupIf(holds bool) side { return sideIf(holds, false) }
func inRestIf(holds bool) side  { return sideIf(false, holds) }

// byPeriod puts the current traces in the group, and the previous traces in the rest.
func byPeriod(t *Trace) side { return sideIf(t.IsCurrent, true) }

// inUse divides the traces into those of this period that have the factor, and all others.
func (f *Factor) inUse(t *Trace) side { return sideIf(t.IsCurrent && t.has(f), true) }

// A contrast is the result of comparing a group with the rest.
type contrast struct {
	group, rest stats.Sample
	p           float64
	isLarge     bool
}

func (c *contrast) isWorse(level float64) bool { return c.isLarge && c.p <= level }

func (c *contrast) difference() float64 { return c.group.Total.Mean() - c.rest.Total.Mean() }

// samples sums a value by side and session.
func samples(rows []row, sideOf func(*Trace) side, value func(row) float64) (group, rest stats.Sample) {
	var session [inNeither + 1]stats.Cluster
	for i, r := range rows {
		session[sideOf(r.Trace)].Add(value(r), r.weight)
		if i+1 == len(rows) || rows[i+1].Session != r.Session {
			group.Add(session[inGroup])
			rest.Add(session[inRest])
			clear(session[:])
		}
	}
	return group, rest
}

func plain(r row) float64 { return r.value }

// fourthRoot shortens the long tail of an amount. Unlike a logarithm, it accepts 0.
func fourthRoot(r row) float64 { return math.Sqrt(math.Sqrt(r.value)) }

func (m *measure) compare(rows []row, sideOf func(*Trace) side) contrast {
	group, rest := samples(rows, sideOf, plain)
	c := contrast{group: group, rest: rest, p: 1, isLarge: m.isLarge(group.Total, rest.Total)}
	if min(group.Clusters, rest.Clusters) < minAffected {
		return c
	}
	c.p = stats.Higher(group, rest)
	if !m.isAmount() {
		return c
	}
	// A few extreme traces can hide a rise of all others, so an amount gets a second test. Of a cost, only the sum matters.
	group, rest = samples(rows, sideOf, fourthRoot)
	c.p = min(1, 2*c.p, 2*stats.Higher(group, rest))
	if m.name == latency && math.Pow(group.Total.Mean()/rest.Total.Mean(), 4) > minGrowth {
		c.isLarge = true
	}
	return c
}

// compareWithPeers is like compare, but tests scores again with a limit on the weight of a session. Without the limit,
// one user who rates many answers has most of a small group's weight, and the group counts as few sessions. The lower
// p-value is taken without a correction, because the two tests share most of their errors.
func (m *measure) compareWithPeers(rows []row, sideOf func(*Trace) side) contrast {
	c := m.compare(rows, sideOf)
	isTestable := min(c.group.Clusters, c.rest.Clusters) >= minAffected
	if m.score.Name != "" && isTestable && m.differs(c.group.Total, c.rest.Total) {
		c.p = min(c.p, stats.Higher(samples(limitSessions(rows, sideOf), sideOf, plain)))
	}
	return c
}

// limitSessions returns the rows with weights that add up to at most maxSessionWeight for each side of a session.
func limitSessions(rows []row, sideOf func(*Trace) side) []row {
	limited := slices.Clone(rows)
	var sizes [inNeither + 1]float64
	first := 0
	for i, r := range rows {
		sizes[sideOf(r.Trace)]++
		if i+1 < len(rows) && rows[i+1].Session == r.Session {
			continue
		}
		for ; first <= i; first++ {
			limited[first].weight = min(1, maxSessionWeight/sizes[sideOf(rows[first].Trace)])
		}
		clear(sizes[:])
	}
	return limited
}

// isLarge reports whether a group is worse by enough to matter.
func (m *measure) isLarge(group, rest stats.Cluster) bool {
	affectsFew := m.isRate() && (group.Mean()-rest.Mean())*group.N < minAffected
	return !affectsFew && m.differs(group, rest)
}

// differs is like isLarge for a group of any size.
func (m *measure) differs(group, rest stats.Cluster) bool {
	switch {
	case m.name == meanScore:
		return group.Mean()-rest.Mean() >= minScoreDrop
	case m.isRate() && 1-rest.Mean() > minGrowth*(1-group.Mean()): // a rate near 1 cannot grow by much
		return true
	}
	return group.Mean() > minGrowth*rest.Mean()
}

// An adjustment is what remains of a difference if traces are compared only within their stratum.
type adjustment struct {
	// remainder is the remaining share of the difference, and p its p-value. Both are 1 if too few traces share a
	// stratum with the other side.
	remainder, p float64
}

// vanishes reports whether the strata explain the difference: little remains, or less than half remains and that could
// be chance.
func (a adjustment) vanishes() bool {
	couldBeChance := a.remainder < 0.5 && a.p > causeLevel
	return couldBeChance || a.remainder < 0.1
}

// adjust weights the strata as Mantel and Haenszel do, and tests the distances of the values from the mean of their stratum.
func adjust(rows []row, sideOf func(*Trace) side, stratumOf func(*Trace) int) adjustment {
	var strata [][inNeither + 1]stats.Cluster
	var all [inNeither + 1]stats.Cluster
	for _, r := range rows {
		at, s := stratumOf(r.Trace), sideOf(r.Trace)
		for at >= len(strata) {
			strata = append(strata, [inNeither + 1]stats.Cluster{})
		}
		strata[at][s].Add(r.value, r.weight)
		all[s].Add(r.value, r.weight)
	}
	var sum, weights float64
	for _, s := range strata {
		weight := s[inGroup].N * s[inRest].N / max(1, s[inGroup].N+s[inRest].N)
		sum += weight * (s[inGroup].Mean() - s[inRest].Mean())
		weights += weight
	}
	ifShared := func(t *Trace) side {
		if s := &strata[stratumOf(t)]; min(s[inGroup].N, s[inRest].N) == 0 {
			return inNeither
		}
		return sideOf(t)
	}
	group, rest := samples(rows, ifShared, func(r row) float64 {
		s := &strata[stratumOf(r.Trace)]
		pooled := s[inGroup].Plus(s[inRest])
		return roundTo(r.value-pooled.Mean(), 1e9)
	})
	difference := all[inGroup].Mean() - all[inRest].Mean()
	if min(group.Clusters, rest.Clusters) < minAffected || difference <= 0 {
		return adjustment{remainder: 1, p: 1}
	}
	return adjustment{remainder: sum / weights / difference, p: stats.Higher(group, rest)}
}

// strataOf gives each combination of some factors a number.
func strataOf(factors []candidate) func(*Trace) int {
	return func(t *Trace) (stratum int) {
		for i, f := range factors {
			if t.has(f.Factor) {
				stratum |= 1 << i
			}
		}
		return stratum
	}
}

// explains reports whether other accounts for the effect of f: f makes no difference among traces that agree in other,
// while other still makes one among traces that agree in f.
func (m *measure) explains(other, f *Factor) bool {
	given := func(a, b *Factor) adjustment {
		return adjust(m.rowsFor(a, b), a.inUse, func(t *Trace) int { return int(b.inUse(t)) })
	}
	return given(f, other).vanishes() && given(other, f).p <= causeLevel
}

package changes

// This file tests each known model or source against its own past.

import pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"

// regressions returns the known factors that got worse while the rest did not, unless one of the named factors explains that.
func (m *measure) regressions(level float64, named []candidate) (findings []*pb.ChangeFinding) {
	tests := map[bool]float64{} // by isSuspect; each kind gets half of the level
	ranked := m.rank(screeningZScore, func(f *Factor, g *periodSums) float64 {
		if !m.isKnown(f, g) {
			return 0
		}
		tests[m.isSuspect(f)]++
		return indicator(m.isLarge(g.current, g.previous) && m.standsOut(g)) * zScore(g.current, g.previous)
	})
	for _, f := range ranked {
		rows := m.rowsFor(f.Factor)
		c := m.compare(rows, f.byOwnPeriod)
		ownLevel := level / 2 / tests[m.isSuspect(f.Factor)]
		if !c.isWorse(ownLevel) || m.followsTheRest(f.Factor, ownLevel) || m.failedElsewhere(f) {
			continue
		}
		if m.isExplained(f.Factor, named) || adjust(rows, f.byOwnPeriod, strataOf(m.features())).vanishes() {
			continue
		}
		named = append(named, f)
		findings = append(findings, m.describeRegression(f.Factor, c.p))
	}
	return findings
}

// byOwnPeriod divides the traces that have the factor by their period.
func (f *Factor) byOwnPeriod(t *Trace) side {
	if !t.has(f) {
		return inNeither
	}
	return byPeriod(t)
}

// isKnown reports whether a model or source has a past to compare with. One that all traces have is tested with the total.
func (m *measure) isKnown(f *Factor, g *periodSums) bool {
	isTested := f.Kind == "model" || f.Kind == "source" && f.canBeCause() && !m.isAmount()
	others := m.all.current.N - g.current.N
	return isTested && min(g.previous.N, g.current.N, others) >= minAffected && !m.isFirstPeriod() && !m.isNew(f, g)
}

// isSuspect is true for models, and for the few sources that are worse than the rest over both periods together. These share
// their part of the level with no others. The choice ignores the periods, so it does not bias the test between them.
func (m *measure) isSuspect(f *Factor) bool {
	g := &m.groups[f.index]
	own := g.previous.Plus(g.current)
	all := m.all.previous.Plus(m.all.current)
	return f.Kind == "model" || zScore(own, all.Minus(own)) >= minZScore
}

// followsTheRest reports whether the other traces got worse too, and those of a factor are not clearly worse than they are now.
func (m *measure) followsTheRest(f *Factor, level float64) bool {
	rest := m.all.minus(&m.groups[f.index])
	if !m.isLarge(rest.current, rest.previous) {
		return false
	}
	c := m.compare(m.rowsFor(f), func(t *Trace) side { return sideIf(t.IsCurrent && t.has(f), t.IsCurrent) })
	return !c.isWorse(level)
}

// failedElsewhere reports whether most of the additional failures in a model's traces began at another step.
func (m *measure) failedElsewhere(f candidate) bool {
	if !m.countsOrigins(f.Factor) {
		return false
	}
	growth := func(c *pb.RiseCause) float64 { return meanOf(c.Current) - meanOf(c.Previous) }
	return growth(m.cause(f, true)) < growth(m.cause(f, false))/2
}

package changes

// This file tests each known model or source against its own past, and the scores of a known source against those of its peers.

import pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"

// maxEarlierGap is the share of a source's distance from its peers that it may have had in the period before.
const maxEarlierGap = 0.25

// regressions returns the known factors that got worse while the rest did not, unless one of the named factors explains that.
func (m *measure) regressions(level float64) (findings []*pb.ChangeFinding) {
	// Suspects and other factors each get half of the significance level. Each half is divided by the number of
	// testable factors of its kind, which the screening counts.
	var suspectTests, otherTests float64
	ranked := m.rank(screeningZScore, func(f *Factor, g *periodSums) float64 {
		if !m.isKnown(f, g) {
			return 0
		}
		if m.isSuspect(f) {
			suspectTests++
		} else {
			otherTests++
		}
		if !m.isLarge(g.current, g.previous) || !m.standsOut(g) {
			return 0
		}
		return zScore(g.current, g.previous)
	})
	for _, f := range ranked {
		rows := m.rowsFor(f.Factor)
		c := m.compare(rows, f.byOwnPeriod)
		tests := otherTests
		if m.isSuspect(f.Factor) {
			tests = suspectTests
		}
		ownLevel := level / 2 / tests
		if !c.isWorse(ownLevel) || m.followsTheRest(f.Factor, ownLevel) || m.failedElsewhere(f) {
			continue
		}
		if m.hasOtherCause(f.Factor, rows, f.byOwnPeriod) {
			continue
		}
		m.named = append(m.named, f)
		findings = append(findings, m.describeRegression(f.Factor, c.p))
	}
	return findings
}

// sourcesBelowPeers returns the known sources whose scores were like the others, and now are worse. The few scores that a source
// had before often cannot show that by themselves.
func (m *measure) sourcesBelowPeers(level float64) (findings []*pb.ChangeFinding) {
	if m.score.Name == "" || m.isFirstPeriod() {
		return nil
	}
	tests := 0.0
	ranked := m.rank(screeningZScore, func(f *Factor, g *periodSums) float64 {
		isSource := f.Kind == "source" && f.canBeCause()
		if !isSource || g.current.N < minAffected || m.isNew(f, g) {
			return 0
		}
		tests++
		peers, _ := m.peers(f)
		if !m.differs(g.current, peers) || !m.wasLikePeers(f) {
			return 0
		}
		return zScore(g.current, peers)
	})
	for _, f := range ranked {
		_, sideOf := m.peers(f.Factor)
		c := m.compareWithPeers(m.sample, sideOf)
		if c.p > level/tests || m.hasOtherCause(f.Factor, m.sample, sideOf) {
			continue
		}
		m.named = append(m.named, f)
		findings = append(findings, m.describeBelowPeers(f.Factor, sideOf, c.p))
	}
	return findings
}

// wasLikePeers reports whether a source got worse, and was close to the other sources before.
func (m *measure) wasLikePeers(f *Factor) bool {
	own := &m.groups[f.index]
	others := m.groups[f.Family.index].minus(own)
	if others.current.N < minTraces {
		return false
	}
	before := own.previous.Mean() - others.previous.Mean()
	now := own.current.Mean() - others.current.Mean()
	return m.differs(own.current, own.previous) && before <= maxEarlierGap*now
}

// byOwnPeriod divides the traces that have the factor by their period.
func (f *Factor) byOwnPeriod(t *Trace) side {
	if !t.has(f) {
		return inNeither
	}
	return byPeriod(t)
}

// isKnown reports whether a model or source has a past to compare with. A factor that nearly all traces have is left
// out, because the test of the total covers it.
func (m *measure) isKnown(f *Factor, g *periodSums) bool {
	isTestedSource := f.Kind == "source" && f.canBeCause() && !m.isAmount()
	others := m.all.current.N - g.current.N
	isTestable := (f.Kind == "model" || isTestedSource) && min(g.previous.N, g.current.N, others) >= minAffected
	return isTestable && !m.isFirstPeriod() && !m.isNew(f, g)
}

// isSuspect is true for models, and for the few sources that are worse than the rest over both periods together.
// Suspects have their own part of the significance level. The choice ignores the periods, so it does not bias the test
// between them.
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

package changes

// This file tests each new version or source against the rest.

import (
	"math"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// A factor is new if its share of the traces has grown by newGrowth. One of several versions needs only rolloutGrowth.
	newGrowth, rolloutGrowth = 20, 3
	// screeningZScore is the z-score that a factor needs to get the costly full test. It is lower than the z-score of
	// any canary, so the screening loses none.
	screeningZScore = 1.5
)

// canaries returns the new factors that are worse than their peers, unless one of the named causes explains that.
// significance is the accepted probability of a false finding, over all tests.
func (m *measure) canaries(significance float64) (findings []*pb.ChangeFinding) {
	// Sources and versions each get half of the significance level, so that many new sources do not hide a version.
	// Each half is divided by the number of testable factors of its kind, which the screening counts.
	var sourceTests, versionTests float64
	ranked := m.rank(screeningZScore, func(f *Factor, g *periodSums) float64 {
		if !m.isNew(f, g) {
			return 0
		}
		peers, _ := m.peers(f)
		if peers.N < minAffected {
			return 0
		}
		if f.Kind == "source" {
			sourceTests++
		} else {
			versionTests++
		}
		if !m.isLarge(g.current, peers) {
			return 0
		}
		return zScore(g.current, peers)
	})
	for _, f := range ranked {
		_, sideOf := m.peers(f.Factor)
		rows := m.rowsFor(f.Factor)
		c := m.compareWithPeers(rows, sideOf)
		tests := versionTests
		if f.Kind == "source" {
			tests = sourceTests
		}
		if !c.isWorse(significance/2/tests) || m.isIncumbent(f.Factor, sideOf) || m.ranOnUsualBadDay(f.Factor) {
			continue
		}
		if m.hasOtherCause(f.Factor, rows, sideOf) {
			continue
		}
		m.named = append(m.named, f)
		findings = append(findings, m.describeCanary(f.Factor, sideOf, c.p))
	}
	return findings
}

// hasOtherCause reports whether a named cause, or the kinds of request, explain the difference between a factor's sides.
func (m *measure) hasOtherCause(f *Factor, rows []row, sideOf func(*Trace) side) bool {
	return m.isExplained(f, m.named) || adjust(rows, sideOf, strataOf(m.features())).vanishes()
}

// isFirstPeriod reports whether the previous period has too few traces to serve as a baseline.
func (m *measure) isFirstPeriod() bool { return m.all.previous.N < minTraces }

// isNew reports whether a release, prompt, model or source is tested as a canary. Enough traces must have it and lack
// it, and its share of the traffic must have grown. The first period has no earlier share, so growth is not required.
func (m *measure) isNew(f *Factor, g *periodSums) bool {
	switch {
	case !f.canBeCause() || min(g.current.N, m.all.current.N-g.current.N) < minAffected:
		return false
	case !isOneOf(f.Kind, "release", "prompt", "model", "source"):
		return false
	case m.isAmount() && f.Kind == "source":
		return false
	case m.isFirstPeriod():
		// All count as new, except models for an amount: models differ in price and speed by design.
		return !m.isAmount() || f.Kind != "model"
	}
	growth := newGrowth * m.volumeRatio()
	hasOtherVersions := f.Version != "" && len(f.Family.members) > 1
	if hasOtherVersions || f.Kind == "release" {
		growth = rolloutGrowth * m.volumeRatio()
	}
	return g.current.N > growth*g.previous.N && g.current.Sum > growth*g.previous.Sum
}

// peers returns the traces that a factor is compared with: the rest of its family in this period, or else in both
// periods. Without a large enough family, they are the rest of this period. The exception is a prompt, because the rest
// serves other tasks: it then has no peers for speed or cost, and none in the first period.
func (m *measure) peers(f *Factor) (stats.Cluster, func(*Trace) side) {
	own := &m.groups[f.index]
	among := func(isPeer func(*Trace) bool) func(*Trace) side {
		return func(t *Trace) side {
			if t.has(f) {
				return inGroupIf(t.IsCurrent)
			}
			return inRestIf(isPeer(t))
		}
	}
	if f.Family != nil {
		others := m.groups[f.Family.index].minus(own)
		if others.current.N >= minTraces {
			return others.current, among(func(t *Trace) bool { return t.IsCurrent && t.has(f.Family) })
		}
		if both := others.current.Plus(others.previous); both.N >= minAffected {
			return both, among(func(t *Trace) bool { return t.has(f.Family) })
		}
	}
	if f.Kind == "prompt" && (m.isAmount() || m.isFirstPeriod()) {
		return stats.Cluster{}, nil
	}
	return m.all.current.Minus(own.current), among(func(t *Trace) bool { return t.IsCurrent })
}

// isIncumbent reports whether, in the first period, a version is the one that its peers are replacing: many of its
// sessions precede theirs.
func (m *measure) isIncumbent(f *Factor, sideOf func(*Trace) side) bool {
	if !m.isFirstPeriod() || f.Kind == "source" {
		return false
	}
	firstPeer := int64(math.MaxInt64)
	for _, r := range m.rows {
		if sideOf(r.Trace) == inRest {
			firstPeer = min(firstPeer, r.Start)
		}
	}
	earlier, _ := samples(m.rows, func(t *Trace) side { return inGroupIf(t.Start < firstPeer && t.has(f)) }, plain)
	return earlier.Clusters >= 2*minAffected
}

// features returns the kinds of request that differ most from the others in this period.
func (m *measure) features() []candidate {
	return m.rank(screeningZScore, func(f *Factor, g *periodSums) float64 {
		if g.current.N < minTraces || !m.isFeature(f, g.current) {
			return 0
		}
		return math.Abs(zScore(g.current, m.all.current.Minus(g.current)))
	})
}

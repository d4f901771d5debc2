package changes

// This file finds what accounts for a rise.

import (
	"cmp"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// A cause must account for minShare of a rise. In a shift of traffic, each kind of traffic must account for
	// minShiftShare.
	minShare      = 1.0 / 3
	minShiftShare = 0.1
	minZScore     = 2.5
	// A factor with a higher rate than maxFeatureRate marks bad traces, as a tag "thumbs-down" does. It is not a kind
	// of traffic.
	maxFeatureRate = 0.9
)

// rise describes a mean that rose, and returns its causes too.
func (m *measure) rise() ([]*pb.ChangeFinding, []candidate) {
	kind := "shift"
	causes := m.shift()
	if len(causes) == 0 {
		kind = "rise"
		causes = m.causes()
	}
	f := m.describeRise(kind, causes)
	// Single ratings can get worse while the combined ones do not, for example if a stricter rater joins.
	if m.name == lowScores && meanOf(f.Current) <= meanOf(f.Baseline) {
		return nil, causes
	}
	return []*pb.ChangeFinding{f}, causes
}

// isFeature reports whether a factor stands for a kind of request, given some of its values.
func (m *measure) isFeature(f *Factor, values stats.Cluster) bool {
	if f.Kind == "tag" {
		return !m.isRate() || values.Mean() <= maxFeatureRate
	}
	return f.Version == "" && isOneOf(f.Kind, "prompt", "name", "agent", "environment", "service")
}

// shift returns the kinds of traffic that were already worse and have grown, if that explains the rise.
func (m *measure) shift() []candidate {
	for _, ofSources := range []bool{false, true} {
		grown := m.rank(minShiftShare, func(f *Factor, g *periodSums) float64 {
			isEligible := m.isFeature(f, g.previous) || f.Kind == "model"
			if ofSources {
				isEligible = f.Kind == "source" && f.Name != ""
			}
			others := m.all.previous.Minus(g.previous)
			growth := g.current.N/m.all.current.N - g.previous.N/m.all.previous.N
			if !isEligible || growth <= 0 || min(g.previous.N, others.N) < minAffected {
				return 0
			}
			return growth * (g.previous.Mean() - others.Mean()) / m.total.difference()
		})
		if len(grown) > 0 && adjust(m.rowsFor(grown[0].Factor), byPeriod, strataOf(grown)).vanishes() {
			return m.unexplained(grown)
		}
	}
	return nil
}

// causes returns the factors that account for a large share of the rise.
func (m *measure) causes() []candidate {
	origins := make([]periodSums, len(m.groups))
	for _, r := range m.rows {
		if r.Origin != nil {
			origins[r.Origin.index].add(r, r.value)
		}
	}
	ranked := m.rank(minShare, func(f *Factor, g *periodSums) float64 {
		switch {
		case m.countsOrigins(f):
			return min(1, m.shareOfOrigin(f, g, &origins[f.index]))
		case f.canBeCause() && m.standsOut(g):
			return min(1, m.excess(g)/m.excess(&m.all))
		}
		return 0
	})
	isInnocent := func(c candidate) bool {
		lacksEvidence := !m.isOrigin(c.Factor) && !m.gotWorse(c.Factor)
		return lacksEvidence || m.ranOnUsualBadDay(c.Factor)
	}
	return m.unexplained(slices.DeleteFunc(ranked, isInnocent))
}

// canBeCause is false for a family, whose members are named instead, and for a tag, which is often set after the outcome.
func (f *Factor) canBeCause() bool { return len(f.members) == 0 && f.Kind != "tag" }

// gotWorse reports whether a factor's current traces are worse than its earlier traces. If those were few, or worse
// than the earlier mean, the baseline is all earlier traces.
func (m *measure) gotWorse(f *Factor) bool {
	own := m.groups[f.index].previous
	useAll := own.N < minTraces || own.Mean() > m.all.previous.Mean()
	c := m.compare(m.rowsFor(f), func(t *Trace) side {
		if t.IsCurrent {
			return inGroupIf(t.has(f))
		}
		return inRestIf(useAll || t.has(f))
	})
	return c.p <= causeLevel
}

// unexplained returns the first candidates that no other explains.
func (m *measure) unexplained(ranked []candidate) []candidate {
	strength := func(c candidate) float64 {
		pooled, own := m.all.previous.Plus(m.all.current), m.groups[c.index].current
		return zScore(own, pooled.Minus(own))
	}
	var kept []candidate
	for _, c := range slices.SortedStableFunc(slices.Values(ranked), func(a, b candidate) int { return cmp.Compare(strength(b), strength(a)) }) {
		if m.isOrigin(c.Factor) || !m.isExplained(c.Factor, kept) {
			kept = append(kept, c)
		}
	}
	ranked = slices.DeleteFunc(ranked, func(c candidate) bool { return !slices.Contains(kept, c) })
	return ranked[:min(len(ranked), maxCauses)]
}

func (m *measure) isExplained(f *Factor, by []candidate) bool {
	return slices.ContainsFunc(by[:min(len(by), maxCauses)], func(other candidate) bool {
		return other.Factor == f || m.explains(other.Factor, f)
	})
}

// zScore returns the difference of two means in standard errors. It treats traces as independent, which they are not,
// so it serves only to rank and to screen.
func zScore(group, rest stats.Cluster) float64 {
	pooled := group.Plus(rest)
	return (group.Mean() - rest.Mean()) / math.Sqrt(pooled.Variance()*(1/group.N+1/rest.N))
}

// countsOrigins reports whether a factor is a step that can fail or hang by itself, and so is charged only with its own outcomes.
func (m *measure) countsOrigins(f *Factor) bool {
	return m.isOutcome() && isOneOf(f.Kind, "model", "tool", "step")
}

// isOrigin reports whether the failures that began at a factor are enough evidence against it. For a model they are
// not, because the failure of any request begins there.
func (m *measure) isOrigin(f *Factor) bool { return m.countsOrigins(f) && f.Kind != "model" }

// excess returns a group's part of the rise: how far it lies above the earlier mean of all traces, minus how far it lay
// above that mean before, scaled to the current volume. The parts of groups that partition the traces add up to the
// rise.
func (m *measure) excess(g *periodSums) float64 {
	base := m.all.previous.Mean()
	return g.current.Sum - g.current.N*base - (g.previous.Sum-g.previous.N*base)*m.volumeRatio()
}

// volumeRatio returns the number of current traces divided by the number of previous traces.
func (m *measure) volumeRatio() float64 { return m.all.current.N / m.all.previous.N }

// shareOfOrigin returns the share of the rise that began at a factor. It is 0 for a model if the traces without the
// model got worse to a similar degree.
func (m *measure) shareOfOrigin(f *Factor, g, begun *periodSums) float64 {
	share := (begun.current.Sum - begun.previous.Sum*m.volumeRatio()) / m.excess(&m.all)
	isRare := f.Kind != "step" && g.current.N < minAffected
	hasOthers := f.Kind == "model" && share < 0.95 && m.all.current.N-g.current.N >= minTraces
	if isRare || hasOthers && !m.standsOut(g) {
		return 0
	}
	return share
}

// standsOut reports whether a group's traces rose at least twice as much as the others. A factor that has just taken over has too
// few others for that test.
func (m *measure) standsOut(g *periodSums) bool {
	rest := m.all.minus(g)
	others := rest.current.N
	own := m.excess(g) / g.current.N
	theirs := m.excess(rest) / max(others, 1)
	hasTakenOver := g.previous.N < m.all.previous.N/2 && others < min(minTraces, g.current.N/4)
	grewInProportion := m.isAmount() && g.current.Sum*rest.previous.Sum < minGrowth*g.previous.Sum*rest.current.Sum
	switch {
	case g.current.N < minAffected || grewInProportion:
		return false
	case others < minAffected:
		return hasTakenOver
	case own < 2*theirs:
		return false
	}
	return hasTakenOver || own-theirs >= minZScore*math.Sqrt(m.all.current.Variance()*(1/g.current.N+1/others))
}

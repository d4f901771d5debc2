package changes

// This file finds what changes a total rather than a mean: the number of traces, and a few runaway ones.

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// Traffic that grows or shrinks evenly is a finding beyond the ratio trafficGrowth.
	trafficGrowth = 3
	trafficLevel  = 0.001
	// A runaway trace exceeds the 90th percentile by a ratio between these two. The ratio grows with the spread of the
	// other traces.
	minRunawayRatio, maxRunawayRatio = 10, 50
	// minRunawayShare is the part of the period's total that the runaway traces must have together.
	minRunawayShare = 0.1
	maxRunawayIDs   = 5
	// maxSorted bounds the values that a percentile is taken from.
	maxSorted = 500
)

// coversPrevious reports whether recording had begun by the first quarter of the period before.
func (p *Periods) coversPrevious() bool {
	return slices.ContainsFunc(p.Traces, func(t *Trace) bool { return t.Start < p.PreviousStart+(p.Start-p.PreviousStart)/4 })
}

func (p *Periods) traffic() []*pb.ChangeFinding {
	m := p.ofTraces("traces", func(*Trace) (float64, bool) { return 1, true })
	more, fewer := samples(m.rows, byPeriod, plain)
	title := "Far more traces"
	if more.Total.N < fewer.Total.N {
		title = "Far fewer traces"
		more, fewer = fewer, more
	} else if !p.coversPrevious() {
		return nil
	}
	probability := stats.HigherSum(more, fewer)
	if more.Total.N <= trafficGrowth*fewer.Total.N || probability > trafficLevel {
		return nil
	}
	f := m.finding("traffic", m.rows, byPeriod)
	f.Title = title
	f.Detail = fmt.Sprintf("%d traces, against %d before.", f.Current.Traces, f.Baseline.Traces)
	f.PValue = &probability
	return []*pb.ChangeFinding{f}
}

func (m *measure) billRose(level float64) bool {
	return m.name == cost && m.all.current.Sum > minGrowth*m.all.previous.Sum && stats.HigherSum(m.total.group, m.total.rest) <= level
}

// higherBill describes a cost that rose only with the number of traces, if one cause added them or if it multiplied.
func (m *measure) higherBill() []*pb.ChangeFinding {
	causes := m.rank(minShare, func(f *Factor, g *periodSums) float64 {
		others := m.all.minus(g)
		growth := others.current.Sum / others.previous.Sum
		othersAreLevel := growth > 1/minGrowth && growth < minGrowth
		hasGrown := g.current.N >= minAffected && g.current.Sum > 2*g.previous.Sum
		if !f.canBeCause() || !othersAreLevel || !hasGrown {
			return 0
		}
		return min(1, (g.current.Sum-g.previous.Sum)/(m.all.current.Sum-m.all.previous.Sum))
	})
	hasMultiplied := m.all.current.Sum > trafficGrowth*m.all.previous.Sum && m.periods.coversPrevious()
	if len(causes) == 0 && !hasMultiplied {
		return nil
	}
	f := m.describeRise("shift", causes[:min(len(causes), maxCauses)])
	if len(causes) == 0 {
		f.Kind = "traffic"
	}
	f.Title = "Higher cost, from more traffic"
	f.Detail = fmt.Sprintf("%s for %d traces, against %s for %d before.",
		m.amount(f.Current.Value), f.Current.Traces, m.amount(f.Baseline.Value), f.Baseline.Traces)
	f.PValue = new(stats.HigherSum(m.total.group, m.total.rest))
	return []*pb.ChangeFinding{f}
}

// percentiles returns the quantile function of the rows that match, whose number is size, at least 1.
func percentiles(rows []row, size float64, matches func(row) bool) func(share float64) float64 {
	var values []float64
	for _, r := range rows {
		if (values == nil || r.isAmong(maxSorted, size)) && matches(r) {
			values = append(values, r.value)
		}
	}
	slices.Sort(values)
	return func(share float64) float64 { return values[int(share*float64(len(values)))] }
}

// runaways names the traces that are far beyond the others, unless the period before had as much in such traces.
func (m *measure) runaways() ([]*pb.ChangeFinding, error) {
	if !m.isAmount() || len(m.rows) < minTraces {
		return nil, nil
	}
	at := percentiles(m.rows, float64(len(m.rows)), func(row) bool { return true })
	limit := at(0.9) * max(minRunawayRatio, min(math.Pow(at(0.9)/at(0.5), 3), maxRunawayRatio))
	var sums periodSums
	var runaways []row
	for _, r := range m.rows {
		if r.value > limit {
			sums.add(r, r.value)
			runaways = append(runaways, r)
		}
	}
	if sums.current.Sum <= max(minRunawayShare*m.all.current.Sum, trafficGrowth*sums.previous.Sum) {
		return nil, nil
	}
	runaways = slices.DeleteFunc(runaways, func(r row) bool { return !r.IsCurrent })
	slices.SortStableFunc(runaways, func(a, b row) int { return cmp.Compare(b.value, a.value) })
	f := &pb.ChangeFinding{
		Kind: "runaway", Measure: m.name, Title: "Runaway traces: " + m.name,
		Current: m.figures(sums.current), Baseline: m.figures(m.all.current.Minus(sums.current)),
		Detail: fmt.Sprintf("%d of %.0f traces took %.0f%% of the total. The largest took %s, and the median trace %s.",
			len(runaways), m.all.current.N, 100*sums.current.Sum/m.all.current.Sum, m.amount(runaways[0].value), m.amount(at(0.5))),
	}
	for _, r := range runaways[:min(len(runaways), maxRunawayIDs)] {
		id, err := m.periods.ID(r.Trace)
		if err != nil {
			return nil, err
		}
		f.TraceIds = append(f.TraceIds, id)
	}
	return []*pb.ChangeFinding{f}, nil
}

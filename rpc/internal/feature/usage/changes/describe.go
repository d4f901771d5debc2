package changes

// This file puts findings into figures and words.

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func roundTo(number, precision float64) float64 { return math.Round(number*precision) / precision }

func meanOf(m *pb.TraceMeasure) float64 { return m.Value / float64(max(m.Traces, 1)) }

func (m *measure) figures(of stats.Cluster) *pb.TraceMeasure {
	if m.isRate() {
		of.Sum = math.Round(of.Sum)
	}
	return &pb.TraceMeasure{Traces: int64(math.Round(of.N)), Value: roundTo(of.Sum, 1e9)}
}

// finding returns a finding with the figures of two sides.
func (m *measure) finding(kind string, rows []row, sideOf func(*Trace) side) *pb.ChangeFinding {
	group, rest := samples(rows, sideOf, func(r row) float64 { return r.shown })
	f := &pb.ChangeFinding{
		Kind: kind, Measure: m.name, Score: m.score.Name, OfSessions: m.score.OfSessions,
		Current: m.figures(group.Total), Baseline: m.figures(rest.Total),
		Title: map[string]string{
			failures: "More failures", abandoned: "More abandoned traces",
			latency: "Higher latency", cost: "Higher cost", tokens: "More tokens",
			lowScores: "More low scores: " + m.score.Condition, meanScore: "Worse mean score: " + m.score.Name,
		}[m.name],
	}
	if m.name == lowScores {
		f.Condition = m.score.Condition
	}
	if m.name == lowScores && !strings.Contains(f.Condition, "<") {
		f.Title = "More bad scores: " + f.Condition
	}
	return f
}

func (m *measure) describeRise(kind string, causes []candidate) *pb.ChangeFinding {
	f := m.finding(kind, m.rows, byPeriod)
	f.PValue = new(m.total.p)
	f.Detail = fmt.Sprintf("%s, against %s before.", m.text(f.Current), m.text(f.Baseline))
	for _, c := range causes {
		f.Causes = append(f.Causes, m.cause(c, m.countsOrigins(c.Factor)))
	}
	if m.name == latency {
		now := percentiles(m.rows, m.all.current.N, func(r row) bool { return r.IsCurrent })
		before := percentiles(m.rows, m.all.previous.N, func(r row) bool { return !r.IsCurrent })
		f.Detail += fmt.Sprintf(" The median went from about %s to %s.", m.amount(before(0.5)), m.amount(now(0.5)))
	}
	if kind == "shift" {
		f.Title += ", from a shift in traffic"
		f.Detail += fmt.Sprintf(" More of the traffic has %s, which did worse before too.", causeNames(f.Causes))
	}
	return f
}

func (m *measure) describeCanary(factor *Factor, sideOf func(*Trace) side, p float64) *pb.ChangeFinding {
	f := m.finding("canary", m.rowsFor(factor), sideOf)
	f.PValue = &p
	f.Causes = []*pb.RiseCause{m.cause(candidate{Factor: factor}, false)}
	f.Title += ", with the new " + causeNames(f.Causes)
	f.Detail = fmt.Sprintf("%s, against %s without it.", m.text(f.Current), m.text(f.Baseline))
	return f
}

func (m *measure) describeRegression(factor *Factor, p float64) *pb.ChangeFinding {
	f := m.finding("regression", m.rowsFor(factor), factor.byOwnPeriod)
	f.PValue = &p
	f.Causes = []*pb.RiseCause{m.cause(candidate{Factor: factor}, false)}
	f.Title += ", with the " + causeNames(f.Causes)
	f.Detail = fmt.Sprintf("%s, against %s with it before.", m.text(f.Current), m.text(f.Baseline))
	return f
}

func (m *measure) describeBelowPeers(factor *Factor, sideOf func(*Trace) side, p float64) *pb.ChangeFinding {
	f := m.describeRegression(factor, p)
	f.Detail += fmt.Sprintf(" Without it: %s.", m.text(m.finding(f.Kind, m.sample, sideOf).Baseline))
	return f
}

// cause returns a factor's figures. With asOrigin, they count only the outcomes that began there.
func (m *measure) cause(c candidate, asOrigin bool) *pb.RiseCause {
	var sums periodSums
	rows := m.rowsFor(c.Factor)
	for _, r := range rows {
		switch {
		case c.Kind != "step" && !r.has(c.Factor): // a step is known only where it failed, so it has all traces
		case asOrigin:
			sums.add(r, r.shown*indicator(r.Origin == c.Factor))
		default:
			sums.add(r, r.shown)
		}
	}
	key := c.Key
	if len(c.members) == 1 {
		key = c.members[0].Key
	}
	return &pb.RiseCause{
		Kind: key.Kind, Name: key.Name, Version: key.Version, Current: m.figures(sums.current), Previous: m.figures(sums.previous),
		Share: min(c.share, 1), Estimated: len(rows) < len(m.rows), Requested: key.Requested,
	}
}

func causeNames(causes []*pb.RiseCause) string {
	var names []string
	for _, c := range causes {
		names = append(names, strings.TrimSpace(c.Kind+" "+c.Name+" "+c.Version))
	}
	slices.Sort(names)
	return strings.Join(names, " or ")
}

func (m *measure) text(figures *pb.TraceMeasure) string {
	unit := "traces"
	if m.score.OfSessions {
		unit = "sessions"
	}
	if m.isRate() {
		return fmt.Sprintf("%.0f of %d %s (%.3g%%)", figures.Value, figures.Traces, unit, 100*meanOf(figures))
	}
	return fmt.Sprintf("%s on average in %d %s", m.amount(meanOf(figures)), figures.Traces, unit)
}

func (m *measure) amount(value float64) string {
	switch m.name {
	case latency:
		return (time.Duration(math.Round(value)) * time.Millisecond).String()
	case cost:
		decimals := 4
		if value < 0.001 {
			decimals = 6
		}
		return fmt.Sprintf("%.*f %s", decimals, value, m.periods.Currency)
	case tokens:
		return fmt.Sprintf("%.0f tokens", value)
	}
	return fmt.Sprint(roundTo(value, 1e3))
}

func samplingWarning(measures []string) string {
	return fmt.Sprintf("for %s, sources were read for a sample of the traces, so a source in few traces can be missed; "+
		"select at most %d traces in the two periods to have all read", strings.Join(measures, " and "), maxUnsampled)
}

func (m *measure) untested() *pb.UntestedMeasure {
	name := m.name
	if m.score.Name != "" {
		name = strings.ReplaceAll(name, "_", " ") + " of " + m.score.Name
	}
	return &pb.UntestedMeasure{
		Measure: m.name, Score: m.score.Name,
		Detail: fmt.Sprintf("%s: needs %d sessions in each period, has %d before and %d now",
			name, minTraces, m.total.rest.Clusters, m.total.group.Clusters),
	}
}

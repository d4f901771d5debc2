package console

// This file lays out the charts of the health page.

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	maxScoreTrends = 7
	// scoreChart precedes the name of a score in the key of its chart.
	scoreChart = "score:"
	// minAbandonedTraces is the least number that gets a chart. A finding needs as many.
	minAbandonedTraces = 5
)

// A trend is the chart of one figure. Its coordinates are shares of its size, from the top left.
type trend struct {
	Name, Class string
	// Key is that of [healthView.ChartOf].
	Key        string
	HasFinding bool
	Marks      []trendMark
	// IsSum draws columns instead of a line.
	IsSum bool
	// value returns false for a point without one.
	value  func(*pb.HealthPoint) (float64, bool)
	format func(float64) string
	// filter narrows the traces that a point opens.
	filter []string

	Total, Detail, Link string
	Previous, Change    string
	// ReviewLink and JudgeLink are set if the period has no scores.
	ReviewLink, JudgeLink string
	// Ticks is empty if no point has a value.
	Ticks              []string
	Points             []trendPoint
	Line, PreviousLine []trendSegment
}

// A trendPoint has no Link if it has no value.
type trendPoint struct {
	column
	Y, Height float64
}

type trendSegment struct{ X1, Y1, X2, Y2 float64 }

func (h *healthView) trends() []*trend {
	whole := metricNamed("calls").format
	total, usage := h.Total, h.Total.Usage
	all := []*trend{{
		Name: "Traces", Key: "traces", IsSum: true, format: whole, Detail: plural(usage.Calls, "model call"),
		value: func(p *pb.HealthPoint) (float64, bool) { return float64(p.Traces), p.Traces > 0 },
	}, {
		Name: "Failures", Key: "failures", Class: "series-5", format: rate, filter: []string{"failed", "1"},
		Detail: count(total.FailedTraces) + " of " + plural(total.Traces, "trace"),
		value:  func(p *pb.HealthPoint) (float64, bool) { return ratio(p.FailedTraces, p.Traces), p.Traces > 0 },
	}, {
		Name: "Latency, p95", Key: "latency", Class: "series-2", format: millis, Detail: "median " + millis(total.Latency.GetP50Ms()),
		value: func(p *pb.HealthPoint) (float64, bool) { return p.Latency.GetP95Ms(), p.Latency != nil },
	}, {
		Name: "Cost", Key: "cost", Class: "series-4", IsSum: true, format: amount, Total: cost(usage),
		Detail: amount(ratio(usage.GetCost(), float64(total.Traces))) + " a trace",
		value:  func(p *pb.HealthPoint) (float64, bool) { return p.Usage.GetCost(), p.Usage.Cost != nil },
	}, {
		Name: "Tokens", Key: "tokens", Class: "series-3", IsSum: true, format: whole,
		Detail: compact(usage.PromptTokens) + " in · " + compact(usage.CompletionTokens) + " out",
		value:  func(p *pb.HealthPoint) (float64, bool) { return float64(p.Usage.TotalTokens), p.Usage.TotalTokens > 0 },
	}}
	if total.AbandonedTraces >= minAbandonedTraces {
		all = append(all, abandonedTrend(total))
	}
	names := slices.DeleteFunc(byFrequency(usage.Scores), func(name string) bool { return isTextScore(usage.Scores[name]) })
	names = matchesFirst(names, func(name string) bool { return h.hasFinding(scoreChart + name) })
	if len(names) > maxScoreTrends {
		h.v.noteCut("Only %d scores have a chart: those with a finding, then the most frequent.", maxScoreTrends)
	}
	for _, name := range names[:min(len(names), maxScoreTrends)] {
		all = append(all, scoreTrend(name, usage.Scores[name]))
	}
	if len(names) == 0 {
		all = append(all, &trend{
			Name: "Scores", Key: scoreChart, value: func(*pb.HealthPoint) (float64, bool) { return 0, false },
			ReviewLink: h.Whole().To("review"), JudgeLink: h.Whole().To("scores"),
		})
	}
	for _, t := range all {
		t.HasFinding = h.hasFinding(t.Key)
		t.Marks = h.Marks
		h.summarize(t)
		h.plot(t)
	}
	return matchesFirst(all, func(t *trend) bool { return t.HasFinding })
}

func abandonedTrend(total *pb.HealthPoint) *trend {
	return &trend{
		Name: "Abandoned", Key: "abandoned", Class: "series-5", format: rate, filter: []string{"outcome", "abandoned"},
		Detail: count(total.AbandonedTraces) + " of " + plural(total.Traces, "trace"),
		value:  func(p *pb.HealthPoint) (float64, bool) { return ratio(p.AbandonedTraces, p.Traces), p.Traces > 0 },
	}
}

func (h *healthView) hasFinding(chart string) bool {
	all := slices.Concat(h.Changes.GetOnsets(), h.Changes.GetFindings())
	return slices.ContainsFunc(all, func(f *pb.ChangeFinding) bool { return h.ChartOf(f) == chart })
}

// matchesFirst moves the matching elements to the front, and otherwise keeps the order.
func matchesFirst[T any](all []T, matches func(T) bool) []T {
	others := slices.DeleteFunc(slices.Clone(all), matches)
	return append(slices.DeleteFunc(all, func(element T) bool { return !matches(element) }), others...)
}

func isTextScore(s *pb.ScoreSummary) bool { return s.Mean == nil && len(s.Labels) == 0 }

// scoreTrend charts the mean of a score, or else the share of its most frequent label.
func scoreTrend(name string, total *pb.ScoreSummary) *trend {
	t := &trend{
		Name: "Score: " + name, Key: scoreChart + name, Class: "series-1", filter: []string{"score", scoring.Quote(name)},
		Detail: "mean of " + plural(total.Count, "score"), format: func(mean float64) string { return fmt.Sprintf("%.3g", mean) },
		value: func(p *pb.HealthPoint) (float64, bool) {
			s := p.Usage.Scores[name]
			return s.GetMean(), s != nil && s.Mean != nil
		},
	}
	if total.Mean == nil {
		label := slices.MaxFunc(slices.Sorted(maps.Keys(total.Labels)), func(a, b string) int { return cmp.Compare(total.Labels[a], total.Labels[b]) })
		t.Name += " = " + label
		t.Detail = "of " + plural(total.Count, "score")
		t.format = rate
		t.value = func(p *pb.HealthPoint) (float64, bool) {
			s := p.Usage.Scores[name]
			return ratio(s.GetLabels()[label], s.GetCount()), s != nil
		}
	}
	return t
}

func (h *healthView) summarize(t *trend) {
	now, known := t.value(h.Total)
	before, wasKnown := t.value(h.PreviousTotal)
	if wasKnown {
		t.Previous = t.format(before)
	}
	if !known {
		t.Total = absent
		t.Detail = ""
		return
	}
	t.Total = cmp.Or(t.Total, t.format(now))
	t.Link = h.Whole().To("traces", t.filter...)
	if !wasKnown || t.format(now) == t.Previous {
		return
	}
	t.Change = "↓"
	if now > before {
		t.Change = "↑"
	}
	if before > 0 {
		t.Change += " " + share(math.Abs(now-before)/before)
	}
}

// axis returns the lowest and the highest value of a chart, which are equal if it has no point.
func (t *trend) axis(points []*pb.HealthPoint) (bottom, top float64) {
	hasPoint := false
	for _, p := range points {
		value, known := t.value(p)
		hasPoint = hasPoint || known
		bottom = min(bottom, value)
		top = max(top, value)
	}
	if bottom < 0 {
		bottom = -roundUp(-bottom)
	}
	fitsUnitAxis := top == 0 || top == 1 && !t.IsSum
	if hasPoint && fitsUnitAxis {
		return bottom, 1
	}
	if hasPoint {
		top = roundUp(top)
	}
	return bottom, top
}

func (h *healthView) when(p *pb.HealthPoint) string {
	layout := cmp.Or(map[string]string{"minute": "15:04", "hour": "Mon 15:04", "month": "Jan 2006"}[h.Interval], "Jan 2")
	return h.v.moment(p.After, layout).Short
}

func (h *healthView) plot(t *trend) {
	n := len(h.Points)
	previous := h.PreviousPoints[:min(n, len(h.PreviousPoints))]
	bottom, top := t.axis(slices.Concat(h.Points, previous))
	if bottom == top {
		return
	}
	t.Ticks = []string{t.format(top), t.format((top + bottom) / 2), t.format(bottom)}
	x := func(i int) float64 { return (float64(i) + 0.5) / float64(n) }
	y := func(value float64) float64 { return (top - value) / (top - bottom) }
	line := func(points []*pb.HealthPoint) (segments []trendSegment) {
		for i, p := range points {
			if value, known := t.value(p); known || t.IsSum {
				s := trendSegment{x(i), y(value), x(i), y(value)}
				if last := len(segments) - 1; last >= 0 {
					s.X1, s.Y1 = segments[last].X2, segments[last].Y2
				}
				segments = append(segments, s)
			}
		}
		return segments
	}
	t.Line = line(h.Points)
	if t.Previous != "" {
		t.PreviousLine = line(previous)
	}
	every := (n + 2) / 3
	for i, p := range h.Points {
		when := h.when(p)
		value, known := t.value(p)
		point := trendPoint{column{X: x(i) - 0.4/float64(n), Width: 0.8 / float64(n), Middle: x(i)}, y(value), 1 - y(value)}
		if i%every == every/2 {
			point.Label = when
		}
		if known {
			point.Title = strings.Join([]string{when, t.Name, t.format(value)}, " · ")
			point.Link = h.between(p.After, p.Before).To("traces", t.filter...)
		}
		t.Points = append(t.Points, point)
	}
}

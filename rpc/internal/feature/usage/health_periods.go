package usage

// This file reports the totals of a period over time, beside those of the period before.

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	defaultPeriod  = 7 * day
	maxPeriod      = 3660 * day
	maxNewReleases = 10
)

// A comparison reads the selected traces of two adjacent periods.
type comparison struct {
	traceSearch
	request *pb.PeriodRequest
	// query is the selection, grouped by the interval of the points.
	query             *Query
	previous, current span
	// releases has the start of the first point of each release that report has seen.
	releases map[string]int64
	// sample has the traces that ListChanges compares.
	sample traceSample
}

// compare validates a request, and calls fn within one snapshot.
func (u *Service) compare(ctx context.Context, req *pb.PeriodRequest, fn func(*comparison) error) error {
	filters := &pb.UsageRequest{ExcludeAsides: true}
	selection.Copy(filters, req)
	filters.Before = cmp.Or(filters.Before, timestamppb.Now())
	filters.After = cmp.Or(filters.After, timestamppb.New(filters.Before.AsTime().Add(-time.Duration(defaultPeriod))))
	length := filters.Before.AsTime().Sub(filters.After.AsTime())
	filters.GroupBy = []string{intervalFor(int64(length))}
	query, err := NewQuery(filters)
	if err != nil {
		return err
	}
	query.followsTraces = true
	if int64(length) > maxPeriod {
		return graph.Invalidf("after", "must be at most %d days earlier than before", maxPeriod/day)
	}
	both := &pb.ListTracesRequest{}
	selection.Copy(both, filters)
	both.After = timestamppb.New(filters.After.AsTime().Add(-length))
	return u.read(ctx, func(st *txn.Snapshot, r *Reader) error {
		c := &comparison{traceSearch: traceSearch{Reader: r, ctx: ctx}, request: req, query: query, current: query.span}
		if err := c.begin(st, both, nil); err != nil {
			return err
		}
		if err := c.listIfCheaper(wholeRange); err != nil {
			return err
		}
		c.previous = span{c.Time.From, c.current.from}
		return fn(c)
	})
}

// traceWarnings says what the traces of the two periods lack.
func (c *comparison) traceWarnings() ([]string, error) {
	warnings, err := c.warnings(c.ctx, c.SessionID, c.Metadata, c.previous.from)
	if err != nil || c.SessionID != "" {
		return warnings, err
	}
	err = c.eachDailyTotal(span{c.previous.from, c.current.to}, func(*pb.DailyTotal, span) (bool, error) {
		warnings = append(warnings, "the figures of traces lack expired sessions: their daily totals count only calls and scores")
		return false, nil
	})
	return warnings, err
}

// intervalFor returns an interval that divides a period into at most about 120 points.
func intervalFor(length int64) string {
	switch {
	case length < 2*hour:
		return "minute"
	case length < 3*day:
		return "hour"
	case length < 64*day:
		return "day"
	case length < 500*day:
		return "week"
	}
	return "month"
}

// GetHealth returns the totals of two periods over time.
func (u *Service) GetHealth(ctx context.Context, req *pb.PeriodRequest) (*pb.HealthReport, error) {
	reply := &pb.HealthReport{}
	return reply, u.compare(ctx, req, func(c *comparison) error {
		c.releases = map[string]int64{}
		current, err := c.report(c.current)
		if err != nil {
			return err
		}
		previous, err := c.report(c.previous)
		if err != nil {
			return err
		}
		c.markReleases(current.Points)
		reply.Interval = c.query.period
		reply.Total = current.Total
		reply.Points = current.Points
		reply.PreviousTotal = previous.Total
		reply.PreviousPoints = previous.Points
		warnings, err := c.traceWarnings()
		reply.Warnings = slices.Compact(slices.Sorted(slices.Values(slices.Concat(warnings, current.Warnings, previous.Warnings))))
		return err
	})
}

func (c *comparison) markReleases(points []*pb.HealthPoint) {
	byStart := map[int64][]string{}
	for _, release := range slices.Sorted(maps.Keys(c.releases)) {
		if start := c.releases[release]; release != "" && len(byStart[start]) < maxNewReleases {
			byStart[start] = append(byStart[start], release)
		}
	}
	for _, p := range points {
		p.NewReleases = byStart[p.After.AsTime().UnixNano()]
	}
}

// report returns the total, the points and the warnings of one period.
func (c *comparison) report(period span) (*pb.HealthReport, error) {
	query := *c.query
	query.span = period
	usage, err := c.Usage(c.ctx, &query)
	if err != nil {
		return nil, err
	}
	rows := map[string]*pb.UsageRow{}
	for _, row := range usage.Rows {
		rows[row.Group[query.period]] = row
	}
	bounds := query.bounds()
	sums := make([]totals, len(bounds)-1)
	err = c.sumTraces(bounds, func(i int, of traceGroup, t *totals) {
		sums[i].add(t, 1)
		if first, known := c.releases[of.release]; !known || bounds[i] < first {
			c.releases[of.release] = bounds[i]
		}
	})
	report := &pb.HealthReport{Warnings: usage.Warnings}
	var total totals
	for i := range sums {
		total.add(&sums[i], 1)
		row := cmp.Or(rows[query.formatPeriod(query.periodOf(bounds[i]))], &pb.UsageRow{})
		report.Points = append(report.Points, healthPoint(span{bounds[i], bounds[i+1]}, &sums[i], row))
	}
	report.Total = healthPoint(period, &total, usage.Total)
	return report, err
}

// bounds returns the start of the query's span, the start of each further period in it, and the end of the span. It
// finds them by a binary search over periodOf, so they agree with periodOf even if the zone's clocks change.
func (q *Query) bounds() []int64 {
	const second = int64(time.Second)
	bounds := []int64{q.span.from}
	for at := q.span.from; at < q.span.to; {
		first, period := bucketOf(at, second), q.periodOf(at)
		seconds := sort.Search(int(32*day/second), func(i int) bool { return q.periodOf(bucketStart(first+int64(i), second)) != period })
		at = min(q.span.to, bucketStart(first+int64(seconds), second))
		bounds = append(bounds, at)
	}
	return bounds
}

func healthPoint(s span, traces *totals, usage *pb.UsageRow) *pb.HealthPoint {
	return &pb.HealthPoint{
		After: graph.Timestamp(s.from), Before: graph.Timestamp(s.to), Usage: usage,
		Traces: traces.counters[count], FailedTraces: traces.counters[failures],
		AbandonedTraces: traces.counters[abandonments], PausedTraces: traces.counters[pauses],
		Latency: latency(traces.durations, traces.counters[durationSum]),
	}
}

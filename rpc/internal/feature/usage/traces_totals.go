package usage

// This file reads the totals of traces by the hour of their start.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// hasRollups reports whether the search selects only by time and labels.
func (s *traceSearch) hasRollups() bool {
	return s.traces == nil && s.SessionID == "" && len(s.Metadata) == 0
}

// eachTrace visits the selected traces that start in a span.
func (s *traceSearch) eachTrace(within span, visit func(*traceRow) error) error {
	ifSelected := func(row *traceRow) error {
		if !within.contains(row.Time) {
			return nil
		}
		if ok, err := s.hasLabels(row); err != nil || !ok {
			return err
		}
		if session, err := s.selectedSession(row); err != nil || session == 0 {
			return err
		}
		return visit(row)
	}
	if s.traces != nil {
		return s.eachListed(ifSelected)
	}
	var row traceRow
	rows := derived.Range{Kind: kindTraceTime, From: placeKey(graph.Place{Time: within.from}), To: placeKey(graph.Place{Time: within.to})}
	return s.Rows.Scan(rows, func(_, value []byte) (_ bool, err error) {
		row, err = decodeTraceRow(value)
		if err := cmp.Or(err, s.ctx.Err()); err != nil {
			return false, err
		}
		return true, ifSelected(&row)
	})
}

// A traceGroup is what the traces of one total have in common. They start within an hour from start.
type traceGroup struct {
	start                          int64
	environment, release, services string
}

func (t *traceRow) group() traceGroup {
	return traceGroup{start: t.Time, environment: t.environment, release: t.release, services: t.services}
}

// sumTraces passes on the totals of the selected traces, each with the index of the last bound that is not after their start.
// It reads single traces only for the hours that a bound divides, and for the services of unmarked traces.
func (s *traceSearch) sumTraces(bounds []int64, add func(interval int, of traceGroup, t *totals)) error {
	intervalOf := func(instant int64) int {
		next, _ := slices.BinarySearch(bounds, instant+1)
		return next - 1
	}
	addRow := func(row *traceRow) error {
		add(intervalOf(row.Time), row.group(), row.totals())
		return nil
	}
	all := span{bounds[0], bounds[len(bounds)-1]}
	if !s.hasRollups() {
		return s.eachTrace(all, addRow)
	}
	var divided, unmarked []span
	var t totals
	rows := derived.Range{
		Kind: kindTraceHour, From: appendOrdered(nil, bucketOf(all.from, hour)), To: appendOrdered(nil, bucketOf(all.to-1, hour)+1),
	}
	err := s.Rows.Scan(rows, func(key, value []byte) (bool, error) {
		d := decoder{rest: key}
		bucket := d.ordered()
		labels := d.cell()
		from, to := bucketStart(bucket, hour), bucketStart(bucket+1, hour)
		if err := cmp.Or(d.err, s.ctx.Err()); err != nil {
			return false, err
		}
		if err := t.decode(value); err != nil {
			return false, err
		}
		switch {
		case intervalOf(from) != intervalOf(to-1):
			divided = append(divided, span{max(from, all.from), min(to, all.to)})
		case !s.Labels.Match(labels.environment, labels.release, labels.tagList()):
		case s.Labels.Service != nil && !labels.isMarked:
			unmarked = append(unmarked, span{from, to})
		case s.Labels.Service == nil || s.hasService(decodeServices(labels.service)):
			add(intervalOf(from), traceGroup{from, labels.environment, labels.release, labels.service}, &t)
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	for _, part := range slices.Compact(divided) {
		if err := s.eachTrace(part, addRow); err != nil {
			return err
		}
	}
	addUnmarked := func(row *traceRow) error {
		if row.services != "" {
			return nil
		}
		return addRow(row)
	}
	for _, part := range slices.Compact(unmarked) {
		if err := s.eachTrace(part, addUnmarked); err != nil {
			return err
		}
	}
	return nil
}

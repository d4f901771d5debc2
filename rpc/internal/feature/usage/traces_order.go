package usage

// This file orders traces by duration or cost. Prices change, so no index has that order: a page reads the selected rows.

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// maxUnpriced bounds the memory of the traces that wait for their cost.
	maxUnpriced = 1 << 17
	// scanAdvantage is how many traces a scan prices in the time of one seek.
	scanAdvantage = 5
	// minScannedTraces is the fewest matches for which a scan is worthwhile.
	minScannedTraces = 1000
)

// A rankedTrace is a match of a list by duration or cost.
type rankedTrace struct {
	key   traceKey
	start graph.Place
}

// findRanked is find for an order other than time. The Time of the places that it finds is their rank.
func (l *traceListing) findRanked() error {
	prefersScan, err := l.prefersCostScan()
	if err != nil {
		return err
	}
	if prefersScan {
		if err := l.scanCosts(); err != nil || len(l.found) > l.offset+l.limit {
			return err
		}
		l.found = nil // the page reaches the traces without a cost
	}
	var unpriced []rankedTrace
	err = l.eachTrace(span{l.from.Time, l.to.Time}, func(row *traceRow) error {
		ok, err := l.matches(row)
		if err != nil || !ok {
			return err
		}
		l.count()
		if l.req.OrderBy == "duration" {
			return l.rankByDuration(row)
		}
		unpriced = append(unpriced, rankedTrace{key: row.trace, start: row.Place})
		if len(unpriced) == maxUnpriced {
			err = l.rankByCost(unpriced)
			unpriced = unpriced[:0]
		}
		return err
	})
	if err != nil {
		return err
	}
	return l.rankByCost(unpriced)
}

// prefersCostScan reports whether scanCosts is faster than pricing each match. That needs a search for only a page by
// cost, which matches a large share of the tenant's traces.
func (l *traceListing) prefersCostScan() (bool, error) {
	needsAllMatches := l.total != nil || l.neighbors != nil
	if l.req.OrderBy != "cost" || needsAllMatches || !l.canSum() {
		return false, nil
	}
	matches, err := l.sumMatches()
	if err != nil || matches < minScannedTraces {
		return false, err
	}
	all, err := l.countTraces(derived.Range{Kind: kindTraceHour}, scanAdvantage*matches)
	return all < scanAdvantage*matches, err
}

// scanCosts ranks the matches that have a cost. It prices all traces of the tenant in one scan, and reads the row of a trace
// only if its cost is high enough for the page.
func (l *traceListing) scanCosts() error {
	var trace traceKey
	var sum subtotal
	var t totals
	lines := map[string]line{}
	err := byTrace(kindTraceTotal).ScanAll(l.Rows, func(key, value []byte) error {
		if next := traceKey(key); next != trace {
			if err := l.offerCost(trace, &sum); err != nil {
				return err
			}
			trace = next
			sum.sum = 0
			sum.priced = 0
		}
		d := decoder{rest: key[len(trace):]}
		of, isKnown := lines[string(d.rest)]
		if !isKnown {
			if len(lines) == maxCachedSeries {
				clear(lines)
			}
			dayBucket := d.ordered()
			of = l.prices().line(d.cell(), dayBucket)
			lines[string(key[len(trace):])] = of
		}
		if of.rate == nil && !of.stated {
			return d.err
		}
		err := t.decode(value)
		sum.addCost(of, &t)
		return cmp.Or(d.err, err)
	})
	if err != nil {
		return err
	}
	return l.offerCost(trace, &sum)
}

// offerCost ranks a trace if its cost belongs on the page, and it matches the filters.
func (l *traceListing) offerCost(trace traceKey, sum *subtotal) error {
	rank := costRank(sum.sum, sum.priced > 0)
	isOnEarlierPage := l.cursor != nil && rank > l.cursor.Time
	isOnLaterPage := l.lowest != nil && rank < l.lowest.Time
	if sum.priced <= 0 || isOnEarlierPage || isOnLaterPage {
		return nil
	}
	row, err := l.traceRow(trace)
	isInRange := row.Position != 0 && span{l.from.Time, l.to.Time}.contains(row.Time)
	if err != nil || !isInRange {
		return err
	}
	ok, err := l.matches(&row)
	if ok {
		l.addRanked(row.Place, rank)
	}
	return err
}

func (l *traceListing) rankByDuration(row *traceRow) error {
	if l.lowest != nil && row.durationMs() < l.lowest.Time { // too short for the page even with its pauses
		return nil
	}
	duration, err := l.duration(row)
	l.addRanked(row.Place, duration.Milliseconds())
	return err
}

// rankByCost prices traces in the order of their keys, so that each read continues where the previous one ended.
func (l *traceListing) rankByCost(traces []rankedTrace) error {
	slices.SortFunc(traces, func(a, b rankedTrace) int { return bytes.Compare(a.key[:], b.key[:]) })
	for _, trace := range traces {
		rank, err := l.traceCostRank(trace.key)
		if err := cmp.Or(err, l.ctx.Err()); err != nil {
			return err
		}
		l.addRanked(trace.start, rank)
	}
	return nil
}

func (r *Reader) traceCostRank(trace traceKey) (int64, error) {
	var sum subtotal
	err := r.eachTraceTotal(trace, sum.addCost)
	return costRank(sum.sum, sum.priced > 0), err
}

// addRanked keeps a trace for as long as it can be on the page.
func (l *traceListing) addRanked(start graph.Place, rank int64) {
	place := graph.Place{Time: rank, Position: start.Position}
	if l.neighbors != nil {
		l.neighbors.add(place)
		return
	}
	isOnEarlierPage := l.cursor != nil && txn.ComparePlaces(place, *l.cursor) >= 0
	isOnLaterPage := l.lowest != nil && txn.ComparePlaces(place, *l.lowest) < 0
	if isOnEarlierPage || isOnLaterPage {
		return
	}
	l.found = append(l.found, place)
	l.starts[start.Position] = start.Time
	needed := l.offset + l.limit + 1
	if len(l.found) <= 2*needed {
		return
	}
	slices.SortFunc(l.found, func(a, b graph.Place) int { return txn.ComparePlaces(b, a) })
	for _, dropped := range l.found[needed:] {
		delete(l.starts, dropped.Position)
	}
	l.found = l.found[:needed]
	l.lowest = new(l.found[needed-1])
}

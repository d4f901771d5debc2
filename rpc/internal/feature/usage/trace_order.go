package usage

// This file orders traces by duration or cost. Prices change, so no index has that order: a page reads the selected rows.

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxUnpriced bounds the memory of the traces that wait for their cost.
const maxUnpriced = 1 << 17

// A rankedTrace is a match of a list by duration or cost.
type rankedTrace struct {
	key   traceKey
	start graph.Place
}

// findRanked is find for an order other than time. The Time of the places that it finds is their rank.
func (l *traceListing) findRanked() error {
	var unpriced []rankedTrace
	err := l.eachTrace(span{l.from.Time, l.to.Time}, func(row *traceRow) error {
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
	err := r.eachTraceTotal(trace, func(of line, t *totals) {
		cost, priced := of.cost(t)
		sum.sum += cost
		sum.priced += priced
	})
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

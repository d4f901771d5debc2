package usage

// This file orders traces by duration or cost. Prices change, so no index has that order: a page reads the selected rows.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// findRanked is find for an order other than time. The Time of the places that it finds is their rank.
func (l *traceListing) findRanked() error {
	needed := l.offset + l.limit + 1
	return l.eachTrace(span{l.from.Time, l.to.Time}, func(row *traceRow) error {
		ok, err := l.matches(row)
		if err != nil || !ok {
			return err
		}
		l.count()
		place := graph.Place{Position: row.Position}
		place.Time, err = l.rankOf(row)
		if l.cursor == nil || txn.ComparePlaces(place, *l.cursor) < 0 {
			l.found = append(l.found, place)
			l.starts[row.Position] = row.Time
		}
		if len(l.found) > 2*needed {
			slices.SortFunc(l.found, func(a, b graph.Place) int { return txn.ComparePlaces(b, a) })
			for _, dropped := range l.found[needed:] {
				delete(l.starts, dropped.Position)
			}
			l.found = l.found[:needed]
		}
		return cmp.Or(err, l.ctx.Err())
	})
}

func (l *traceListing) rankOf(row *traceRow) (int64, error) {
	if l.req.OrderBy == "duration" {
		return row.durationMs(), nil
	}
	var sum subtotal
	err := l.eachTraceTotal(row.trace, func(of line, t *totals) {
		cost, priced := of.cost(t)
		sum.sum += cost
		sum.priced += priced
	})
	return costRank(sum.sum, sum.priced > 0), err
}

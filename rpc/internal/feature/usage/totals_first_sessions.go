package usage

// A query by session returns a limited number of rows, so this file reads only the sessions that can be among them.
//
// Take the ten most expensive sessions of May. A session's whole cost is an upper bound of its cost in May. So the query goes
// down the ranking by whole cost, and stops once ten sessions cost more in May than the next one cost at all. The total of
// the reply then comes from the rollups.

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/names"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// byID is the order of a query without order_by. The others are indexes of sessionOrders.
	byID = -1
	// minIDBatch is the fewest sessions whose ids are read at once.
	minIDBatch = 256
	// Each refill of a sessionQueue takes queueGrowth times as many sessions as the previous one.
	queueGrowth = 4
	// A query that has read n sessions reads at least n/checkShare more before it checks again whether it can stop.
	checkShare = 8
)

// ordersOfSessions has the order for each supported value of order_by.
var ordersOfSessions = map[string]int{"": byID, "cost": 0, "total_tokens": 1, "calls": 2}

// A sessionRow is the sort key of a session's row, or an upper bound of that.
type sessionRow struct {
	value int64
	id    string
	at    graph.Position
}

// compare is negative if s comes first in the reply.
func (s sessionRow) compare(other sessionRow) int {
	return cmp.Or(cmp.Compare(other.value, s.value), strings.Compare(s.id, other.id))
}

// canSelectSessions reports whether a query has one row for each session, in an order that a sessionQueue knows, and a total
// that the rollups have.
func (q *Query) canSelectSessions() bool {
	_, hasOrder := ordersOfSessions[q.req.OrderBy]
	selectsAll := q.selected.SessionID == "" && len(q.metadataKeys) == 0 && !q.usesService()
	return hasOrder && selectsAll && slices.Equal(q.groupBy, []string{"session"})
}

// readFirstSessions reads sessions until it has the rows of the reply and one more, and no unread session can precede them.
func (a *aggregation) readFirstSessions(ctx context.Context) error {
	queue, err := a.newSessionQueue()
	if err != nil {
		return err
	}
	if queue == nil {
		return a.readSessions(ctx)
	}
	// A row is final if no unread session can precede it. tentative has the others.
	var tentative []sessionRow
	var read, found int
	for {
		final := found - len(tentative)
		missing := a.rowLimit() + 1 - final
		if missing <= 0 {
			return a.readWholeTotal(ctx)
		}
		next, err := queue.take(ctx, max(missing, read/checkShare))
		if err != nil || len(next) == 0 {
			return err
		}
		lowestBound := next[len(next)-1] // readSessionRows reorders next
		rows, err := a.readSessionRows(ctx, next, queue.order)
		if err != nil {
			return err
		}
		read += len(next)
		found += len(rows)
		isFinal := func(row sessionRow) bool { return row.compare(lowestBound) <= 0 }
		tentative = slices.DeleteFunc(append(tentative, rows...), isFinal)
	}
}

// readSessionRows adds some sessions to the query, and returns the sort keys of those that have a row.
func (a *aggregation) readSessionRows(ctx context.Context, sessions []sessionRow, order int) (rows []sessionRow, err error) {
	slices.SortFunc(sessions, func(a, b sessionRow) int { return cmp.Compare(a.at, b.at) })
	for _, s := range sessions {
		if err := a.readSession(ctx, s.at, &pb.Session{Id: s.id}); err != nil {
			return nil, err
		}
		found := a.series[string(appendText(nil, s.id))]
		if found == nil {
			continue
		}
		if order != byID {
			s.value = ranksOf(found.periods[0].row(a.prices().currency))[order]
		}
		rows = append(rows, s)
	}
	return rows, nil
}

// readWholeTotal reads the total of all sessions from the rollups.
func (a *aggregation) readWholeTotal(ctx context.Context) error {
	ungrouped := *a.Query
	ungrouped.groupBy = nil
	all := a.newAggregation(&ungrouped)
	if err := all.readRollups(ctx); err != nil {
		return err
	}
	if _, err := all.readExpired(); err != nil {
		return err
	}
	a.wholeTotal = tally{}
	for _, s := range all.series {
		a.wholeTotal.add(s.periods[0])
	}
	return nil
}

// A sessionQueue hands out sessions in the order of their bounds. It keeps only the first ones in memory.
type sessionQueue struct {
	*Reader
	order int
	index *names.Index
	// active, unless it is nil, has the sorted positions of the only sessions that can have a row.
	active []graph.Position

	waiting []sessionRow
	// last is the last session of the previous refill, or nil.
	last *sessionRow
	// size is how many sessions the next refill takes. It is 0 once none is left.
	size int
}

// newSessionQueue returns nil if the query needs ranks, and the prices have just changed.
func (a *aggregation) newSessionQueue() (_ *sessionQueue, err error) {
	q := &sessionQueue{Reader: a.Reader, order: ordersOfSessions[a.req.OrderBy], size: 2 * (a.rowLimit() + 1)}
	if q.order != byID {
		if ok, err := a.hasCurrentRanks(); err != nil || !ok {
			return nil, err
		}
	}
	q.index, err = names.Open(a.state)
	if err != nil || a.span == allTime {
		return q, err
	}
	q.active = []graph.Position{}
	err = a.Rows.Scan(dayTerms(a.span), func(key, _ []byte) (bool, error) {
		q.active = append(q.active, ^lastPosition(key))
		return true, nil
	})
	slices.Sort(q.active)
	q.active = slices.Compact(q.active)
	if len(q.active) <= a.rowLimit() { // each is read, so no order is needed
		q.order = byID
	}
	return q, err
}

// take returns up to n sessions, or none at the end.
func (q *sessionQueue) take(ctx context.Context, n int) ([]sessionRow, error) {
	if len(q.waiting) == 0 && q.size > 0 {
		if err := q.refill(ctx); err != nil {
			return nil, err
		}
		if len(q.waiting) < q.size {
			q.size = 0
		} else {
			q.last = new(q.waiting[q.size-1])
			q.size = min(queueGrowth*q.size, 2*maxGroups)
		}
	}
	next := q.waiting[:min(n, len(q.waiting))]
	q.waiting = q.waiting[len(next):]
	return next, nil
}

// refill finds the sessions that follow q.last.
func (q *sessionQueue) refill(ctx context.Context) error {
	bounds := map[graph.Position]int64{}
	err := q.eachBound(func(at graph.Position, bound int64) (bool, error) {
		if len(q.waiting) == q.size && bound < q.waiting[q.size-1].value {
			return false, nil
		}
		bounds[at] = bound
		if len(bounds) < max(q.size, minIDBatch) {
			return true, nil
		}
		defer clear(bounds)
		return true, q.add(ctx, bounds)
	})
	if err != nil {
		return err
	}
	return q.add(ctx, bounds)
}

// add reads the ids of some sessions, and keeps the first of these and the waiting ones.
func (q *sessionQueue) add(ctx context.Context, bounds map[graph.Position]int64) error {
	isFull := len(q.waiting) == q.size
	err := q.index.EachSession(ctx, slices.Sorted(maps.Keys(bounds)), func(at graph.Position, session *pb.Session) {
		row := sessionRow{bounds[at], session.Id, at}
		wasQueued := q.last != nil && row.compare(*q.last) <= 0
		isBeyondQueue := isFull && row.compare(q.waiting[q.size-1]) > 0
		if !wasQueued && !isBeyondQueue {
			q.waiting = append(q.waiting, row)
		}
	})
	slices.SortFunc(q.waiting, sessionRow.compare)
	q.waiting = q.waiting[:min(len(q.waiting), q.size)]
	return err
}

// eachBound visits the sessions that can have a row, the highest bound first.
func (q *sessionQueue) eachBound(visit func(at graph.Position, bound int64) (more bool, err error)) error {
	if q.order == byID && q.active == nil {
		return q.Rows.Scan(derived.Range{Kind: kindSession}, func(key, _ []byte) (bool, error) { return visit(lastPosition(key), 0) })
	}
	if q.order == byID {
		for _, at := range q.active {
			if more, err := visit(at, 0); err != nil || !more {
				return err
			}
		}
		return nil
	}
	ranks := derived.Range{Kind: kindSessionRank, Prefix: append([]byte(q.pricesDigest), byte(q.order)), Reverse: true}
	if q.last != nil {
		ranks.To = sessionRankKey(q.pricesDigest, q.order, graph.Place{Time: q.last.value, Position: math.MaxInt64})
	}
	return q.Rows.Scan(ranks, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(ranks.Prefix):]}
		bound, at := d.ordered(), lastPosition(key)
		_, isActive := slices.BinarySearch(q.active, at)
		canHaveRow := q.active == nil || isActive
		if d.err != nil || !canHaveRow {
			return true, d.err
		}
		return visit(at, bound)
	})
}

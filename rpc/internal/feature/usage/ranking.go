package usage

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// A ranked item has a sort key, which consists of the value that orders the list (as Time) and the item's node.
type ranked struct {
	graph.Place
	session graph.Position
}

// A top keeps the highest items below a cursor: a page, and one more to know whether another page follows.
type top struct {
	limit  int
	cursor *graph.Place
	items  []ranked
	// stop, unless it is nil, is where a budget ended the search. No match at or above it is missing.
	stop *graph.Place
}

// isFullAbove reports whether neither a sort key nor any lower one can enter.
func (t *top) isFullAbove(p graph.Place) bool {
	return len(t.items) > t.limit && txn.ComparePlaces(p, t.items[t.limit].Place) < 0
}

func (t *top) admits(p graph.Place) bool {
	return !t.isFullAbove(p) && (t.cursor == nil || txn.ComparePlaces(p, *t.cursor) < 0)
}

func (t *top) add(item ranked) {
	i, _ := slices.BinarySearchFunc(t.items, item, func(a, b ranked) int { return txn.ComparePlaces(b.Place, a.Place) })
	t.items = slices.Insert(t.items, i, item)
	t.items = t.items[:min(len(t.items), t.limit+1)]
}

// continuesBelow charges a candidate to the budget, and reports whether the search may go on. The search must have seen
// every sort key at or above p. If the budget is spent, the page ends at p, unless the next page would make no progress.
func (t *top) continuesBelow(p graph.Place, budget *paging.Budget) bool {
	if budget.Next() || !t.admits(p) {
		return true
	}
	t.items = slices.DeleteFunc(t.items, func(item ranked) bool { return txn.ComparePlaces(item.Place, p) < 0 })
	t.stop = new(p)
	return false
}

// stoppedEarly reports whether the cursor that pageOf returned is that of the budget.
func (t *top) stoppedEarly(next *graph.Place) bool { return next != nil && next == t.stop }

// pageOf describes as many items as fit into a reply, and returns the cursor of the next page if there is one.
func pageOf[M proto.Message](ctx context.Context, t *top, describe func(ranked) (M, error)) ([]M, *graph.Place, error) {
	page := txn.NewPage[M](ctx, t.limit)
	for _, item := range t.items {
		m, err := describe(item)
		if err != nil {
			return nil, nil, err
		}
		if added, err := page.Add(m, item.Place); !added {
			return page.Items, page.Next, err
		}
	}
	return page.Items, t.stop, nil
}

// checkPage returns the page size and the order of a list, which is by time or by one of others.
func checkPage(limit int32, orderBy string, others ...string) (size int, order string, err error) {
	order = cmp.Or(orderBy, "time")
	size, err = txn.Limit(limit)
	if order != "time" && !slices.Contains(others, order) {
		err = graph.Invalidf("order_by", "%.64q is unknown; use one of time, %s", order, strings.Join(others, ", "))
	}
	return size, order, err
}

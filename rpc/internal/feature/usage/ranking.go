package usage

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A ranked item has a sort key: the value that orders the list as Time, and its node.
type ranked struct {
	graph.Place
	session graph.Position
}

// A top keeps the highest items below a cursor: a page, and one more to know whether another page follows.
type top struct {
	limit  int
	cursor *graph.Place
	items  []ranked
}

func comparePlaces(a, b graph.Place) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Position, b.Position))
}

// isFullAbove reports whether neither a sort key nor any lower one can enter.
func (t *top) isFullAbove(p graph.Place) bool {
	return len(t.items) > t.limit && comparePlaces(p, t.items[t.limit].Place) < 0
}

func (t *top) admits(p graph.Place) bool {
	return !t.isFullAbove(p) && (t.cursor == nil || comparePlaces(p, *t.cursor) < 0)
}

func (t *top) add(item ranked) {
	i, _ := slices.BinarySearchFunc(t.items, item, func(a, b ranked) int { return comparePlaces(b.Place, a.Place) })
	t.items = slices.Insert(t.items, i, item)
	t.items = t.items[:min(len(t.items), t.limit+1)]
}

// pageOf describes as many items as fit into a reply, and returns the cursor of the next page if there is one.
func pageOf[M proto.Message](t *top, describe func(ranked) (M, error)) (page []M, next *graph.Place, err error) {
	size := 0
	for _, item := range t.items[:min(len(t.items), t.limit)] {
		m, err := describe(item)
		if err != nil {
			return nil, nil, err
		}
		size += proto.Size(m) + framingBytes
		if size > maxReplyBytes && len(page) > 0 {
			break
		}
		page = append(page, m)
	}
	if len(page) < len(t.items) {
		next = &t.items[len(page)-1].Place
	}
	return page, next, nil
}

// costRank sorts as a cost does, with an unknown one below 0.
func costRank(cost float64, known bool) int64 {
	if !known {
		return -1
	}
	return int64(math.Float64bits(math.Abs(cost)))
}

// checkPage returns the page size and the order of a list, which is by time or by one of others.
func checkPage(limit int32, orderBy string, others ...string) (size int, order string, err error) {
	order = cmp.Or(orderBy, "time")
	switch {
	case limit < 0 || limit > maxPage:
		err = graph.Invalidf("limit", "is %d, must be 0 to %d", limit, maxPage)
	case order != "time" && !slices.Contains(others, order):
		err = graph.Invalidf("order_by", "%.64q is unknown; use one of time, %s", order, strings.Join(others, ", "))
	}
	return cmp.Or(int(limit), defaultPage), order, err
}

// pageTokens leaves the times out of the tokens: a client that computes them from the clock sends others with each page.
func pageTokens(st *txn.Snapshot, req proto.Message) txn.Tokens {
	m := proto.Clone(req).ProtoReflect()
	for _, name := range []protoreflect.Name{"limit", "page_token", "after", "before", "active_after", "active_before"} {
		if field := m.Descriptor().Fields().ByName(name); field != nil {
			m.Clear(field)
		}
	}
	return st.PageTokens(m.Interface())
}

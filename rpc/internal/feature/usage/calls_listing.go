package usage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A listRequest is a ListCallsRequest or a ListToolInvocationsRequest.
type listRequest interface {
	proto.Message
	GetLimit() int32
	GetOrderBy() string
	GetPageToken() string
}

// A listing finds one page of calls or tool invocations.
type listing struct {
	callFilter
	top
	resume remnants.Cursor
	class  class
	order  string
	// accept applies the filters that Usage lacks.
	accept func(*entry) (bool, error)
	// contains is the text to look for, and narrowed, if not nil, the query that plugins have made of the request.
	contains string
	narrowed *graph.Query
	// skippedArchived is set if the text was looked for in an archived node.
	skippedArchived bool
	// isStopped is set if the budget has ended the page.
	isStopped bool
}

// newListing validates a request, whose filters have the names that they have in UsageRequest.
func newListing(req listRequest, c class, orders ...string) (*listing, error) {
	filters := &pb.UsageRequest{}
	selection.Copy(filters, req)
	filters.OrderBy = ""
	filters.Limit = 0
	query, err := NewQuery(filters)
	limit, order, otherErr := checkPage(req.GetLimit(), req.GetOrderBy(), orders...)
	return &listing{callFilter: callFilter{Query: query}, top: top{limit: limit}, class: c, order: order}, cmp.Or(err, otherErr)
}

// runHooks shows the request to plugins as a query, which they may refuse or narrow.
func (l *listing) runHooks(ctx context.Context, g Graph) (finish func(nodes int), err error) {
	if err := g.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	query := &pb.QueryRequest{After: l.req.After, Before: l.req.Before}
	if l.class == toolClass {
		query.NodeType = new(toolType)
	}
	if l.selected.SessionID != "" {
		query.SessionId = &l.selected.SessionID
	}
	if l.contains != "" {
		query.Filters = map[string]string{"content": l.contains}
	}
	hooked := proto.CloneOf(query)
	finish, err = g.RunQueryHooks(ctx, hooked)
	if err != nil || proto.Equal(query, hooked) {
		return finish, err
	}
	query = proto.CloneOf(hooked)
	if l.contains != "" {
		l.contains = query.Filters["content"]
		delete(query.Filters, "content")
	}
	l.narrowed, err = graph.NewQuery(query)
	return finish, err
}

// explainTimeout also names search, which has an index, if the scan looked for a text.
func (l *listing) explainTimeout(err error) error {
	if l.contains == "" || !errors.Is(err, context.DeadlineExceeded) {
		return explainTimeout(err)
	}
	return fmt.Errorf("the scan for the text did not finish in time; select a shorter period with after and before "+
		"(--after 7d), or find whole words with search (memory-graph search TEXT): %w", err)
}

// list returns a page and the token of the next.
func list[M proto.Message](ctx context.Context, u *Service, req listRequest, l *listing,
	describe func(context.Context, *entry, *pb.Node) (M, error),
) (page []M, token string, warnings []string, err error) {
	defer u.Graph.TimeRead()()
	finish, err := l.runHooks(ctx, u.Graph)
	if err != nil {
		return nil, "", nil, err
	}
	err = u.ReadLocal(ctx, func(st *txn.Snapshot, r *Reader) (err error) {
		l.Reader = r
		r.startBudget(ctx)
		l.resume, err = remnants.ReadCursor(st.PageTokens(req), req.GetPageToken())
		if err != nil {
			return err
		}
		l.cursor = l.resume.Place
		var next *graph.Place
		page, next, err = readPage(ctx, l, describe)
		if err != nil {
			return l.explainTimeout(err)
		}
		token = l.resume.Token(next)
		l.isStopped = l.stoppedEarly(next)
		warnings, err = r.warnings(ctx, l.selected.SessionID, l.selected.Metadata, l.span.from)
		if l.skippedArchived {
			warnings = append(warnings, "the parameters and results of archived tool invocations were not searched")
		}
		expired, expiredErr := r.expiredWarnings(req, pageSpan(l.order, l.cursor, next), len(page))
		warnings = slices.Concat(warnings, l.resume.Warnings(), expired)
		return cmp.Or(err, expiredErr)
	})
	if err == nil && finish != nil {
		finish(len(page))
	}
	return page, token, warnings, err
}

func readPage[M proto.Message](ctx context.Context, l *listing, describe func(context.Context, *entry, *pb.Node) (M, error),
) ([]M, *graph.Place, error) {
	if err := l.find(ctx); err != nil {
		return nil, nil, err
	}
	return pageOf(ctx, &l.top, func(item ranked) (none M, err error) {
		var e entry
		n, _, err := nodeAt(l.View, item.Position)
		if err != nil {
			return none, err
		}
		if err := l.getEntry(&e, kindContribution, nodeKey(item.session, item.Position)); err != nil {
			return none, err
		}
		return describe(ctx, &e, n)
	})
}

// find fills the top from the cheapest index.
func (l *listing) find(ctx context.Context) error {
	if err := l.findScope(ctx); err != nil {
		return err
	}
	hasRanking := !l.scoped && l.class == callClass
	switch {
	case hasRanking && l.order == "latency":
		return l.findRanked(ctx, latencyRanking)
	case hasRanking && l.order == "lost_tokens" && isRanked(l.req.GetCacheCause()):
		return l.findRanked(ctx, l.req.GetCacheCause())
	}
	within, err := l.remainingSpan(ctx)
	if err != nil {
		return err
	}
	if l.order == "time" && !l.scoped {
		return l.findLatest(ctx, within)
	}
	scan := func() error {
		return l.eachCandidate(ctx, []class{l.class}, within, func(e *entry) (bool, error) { return true, l.consider(ctx, e) })
	}
	if l.contains != "" && l.Rows.Budget != nil {
		return l.findByText(scan)
	}
	return scan()
}

// findLatest visits entries by their end, latest first, and ranks them by their start. No entry starts after its end, so
// those that follow an entry rank below its end.
func (l *listing) findLatest(ctx context.Context, within span) error {
	return l.eachByTime(ctx, []class{l.class}, within, func(e *entry) (bool, error) {
		done := l.isFullAbove(graph.Place{Time: e.time, Position: math.MaxInt64})
		if err := l.consider(ctx, e); err != nil || done {
			return false, err
		}
		return l.continuesBelow(graph.Place{Time: e.time, Position: e.node}, l.Rows.Budget), nil
	})
}

// remainingSpan returns the span that holds the end times of all entries after the cursor.
func (l *listing) remainingSpan(ctx context.Context) (s span, err error) {
	s = l.span
	earliest, err := l.earliestStart(l.selected.Arrival)
	if err != nil {
		return s, err
	}
	s.from = max(s.from, min(earliest, s.to))
	if l.order != "time" || l.cursor == nil || l.scoped {
		return s, nil
	}
	var longest int64
	if l.class == callClass {
		later := span{max(s.from, l.cursor.Time), s.to} // only these calls can span the cursor
		err = l.eachRanked(ctx, latencyRanking, later, func(rank graph.Place, _ int64) (bool, error) {
			longest = max(longest, rank.Time)
			return false, nil
		})
	}
	if to := l.cursor.Time + (longest+1)*millisecond + 1; to > l.cursor.Time {
		s.to = min(s.to, to)
	}
	return s, err
}

func (l *listing) findRanked(ctx context.Context, ranking string) error {
	var e entry
	return l.eachRanked(ctx, ranking, l.span, func(rank graph.Place, time int64) (bool, error) {
		l.resume.Observe(rank)
		if !l.admits(rank) || !l.span.contains(time) {
			return !l.isFullAbove(rank), nil
		}
		if err := l.getEntry(&e, kindTime, appendOrdered(timeKey(callClass, time), int64(rank.Position))); err != nil {
			return false, err
		}
		return true, l.consider(ctx, &e)
	})
}

// consider adds an entry to the top if it ranks high enough and matches.
func (l *listing) consider(ctx context.Context, e *entry) error {
	rank := graph.Place{Time: l.sortValue(e), Position: e.node}
	l.resume.Observe(rank)
	if !l.admits(rank) || !l.selected.HasArrival(e.arrived) {
		return nil
	}
	ok, err := l.matches(ctx, e)
	if ok {
		ok, err = l.accept(e)
	}
	if ok && err == nil && l.narrowed != nil {
		var n *pb.Node
		n, _, err = nodeAt(l.View, e.node)
		ok = n != nil && l.narrowed.Selects(n)
	}
	if ok {
		l.add(ranked{rank, e.session})
	}
	return err
}

func (l *listing) sortValue(e *entry) int64 {
	switch l.order {
	case "latency":
		return e.latency()
	case "tokens":
		return e.tokens()
	case "lost_tokens":
		return e.counters[lostTokens]
	case "cost":
		cost, priced := l.prices().lineOf(&e.contribution).cost(&e.totals)
		return costRank(cost, priced > 0)
	}
	return e.start
}

// tokens returns the total token count. Some embedding calls state none; it is then the sum of input and output.
func (f *contribution) tokens() int64 {
	return cmp.Or(f.counters[totalTokens], f.counters[promptTokens]+f.counters[completionTokens])
}

func (f *contribution) statedLatency() *int64 {
	if f.latency() < 0 {
		return nil
	}
	return new(f.latency())
}

package langfuse

// This file turns the pages of our lists into a page of Langfuse's.

import (
	"context"
	"fmt"
	"iter"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
)

const (
	// maxFiltered is how many items a filtered list reads beyond its page to count the matches. A list with cursors also ends
	// its page after so many that do not match.
	maxFiltered = 1000
	// minBatch is the fewest items that are read at once to be filtered.
	minBatch = 200
	// maxNumberBytes distinguishes a page number from a page token.
	maxNumberBytes = 20
)

// A window is the part of our list that a call asks for.
type window struct {
	token         string
	offset, limit int32
	withTotal     bool
}

// A batch is a page of our list.
type batch[T any] struct {
	items []T
	next  string
	total count
}

// A count is the number of matches, or a lower bound.
type count struct {
	matches      int
	isLowerBound bool
}

type countedReply interface {
	GetTotal() int64
	GetTotalIsLowerBound() bool
}

// batches ranges over the pages of a call. items returns one item for each entry of a reply.
func batches[Q paging.Request, R paging.Reply, T any](
	r *request, call func(context.Context, Q, ...grpc.CallOption) (R, error), req Q, items func(R) ([]T, error),
) iter.Seq2[batch[T], error] {
	return func(yield func(batch[T], error) bool) {
		for reply, err := range paging.Pages(r.ctx, call, req) {
			b := batch[T]{next: reply.GetNextPageToken()}
			if counted, ok := any(reply).(countedReply); ok {
				b.total = count{int(counted.GetTotal()), counted.GetTotalIsLowerBound()}
			}
			if warned, ok := any(reply).(interface{ GetWarnings() []string }); ok {
				r.warnings = append(r.warnings, warned.GetWarnings()...)
			}
			if err == nil {
				b.items, err = items(reply)
			}
			if !yield(b, err) {
				return
			}
		}
	}
}

// A list is one of Langfuse's lists.
type list[T any] struct {
	read func(window) iter.Seq2[batch[T], error]
	// accepts applies the conditions that our list lacks. If it is nil, our list also skips to the page and counts.
	accepts func(T) (bool, error)
	// count, if not nil, receives from read the number of items that pass accepts.
	count   *paging.Count
	present func(T) (object, error)
	// hasCursors makes the cursors our page tokens, which writes do not shift. Otherwise they are page numbers.
	hasCursors bool
}

// A scan is the progress of a list towards a page.
type scan struct {
	page
	items []object
	// matched counts the matches so far.
	matched int
	// upToLast is a window that ends with the last of the items.
	upToLast window
	// stopped is true if our list has items that were not read.
	stopped bool
	// resume, unless it is empty, is the token at which the page ended before it was full.
	resume string
}

// reply returns the page that a request asks for.
func (l list[T]) reply(r *request) (any, error) {
	var token string
	if cursor := r.query.Get("cursor"); l.hasCursors && len(cursor) > maxNumberBytes {
		token = cursor
		r.query.Del("cursor")
		r.query.Del("page")
	}
	p, err := r.page()
	if err != nil {
		return nil, err
	}
	s := &scan{page: p, items: []object{}}
	if l.accepts == nil {
		err = l.readIndexed(s, token)
	} else {
		err = l.readFiltered(s, token)
	}
	if l.accepts != nil && gateway.IsTimeout(err) {
		return nil, fmt.Errorf("this filter has no index, and its page was not full in time; give a shorter time range: %w", err)
	}
	if err != nil {
		return nil, err
	}
	if s.resume != "" {
		return object{"data": s.items, "meta": object{"limit": p.limit, "cursor": s.resume, "stoppedEarly": true}}, nil
	}
	var next string
	if l.hasCursors && (s.stopped || s.matched > p.end()) {
		next, err = l.tokenAfter(s.upToLast)
	}
	meta := object{"limit": p.limit}
	if token == "" && err == nil {
		meta, err = l.metaWithTotal(r, s)
	}
	if err != nil {
		return nil, err
	}
	if next != "" {
		meta["cursor"] = next
	}
	return object{"data": s.items, "meta": meta}, nil
}

// metaWithTotal describes a finished page. If the matches are too many to count, its total is a lower bound that still
// announces the next page.
func (l list[T]) metaWithTotal(r *request, s *scan) (object, error) {
	isIndexed := l.accepts == nil
	mayBePastEnd := isIndexed && len(s.items) == 0 && s.offset() > 0
	if !s.stopped && !mayBePastEnd {
		return s.meta(s.matched), nil
	}
	var total count
	if isIndexed || l.count != nil {
		var err error
		total, err = l.countMatches(r)
		if !total.isLowerBound && !gateway.IsTimeout(err) {
			return s.meta(total.matches), err
		}
	}
	atLeast := total.matches
	if !mayBePastEnd {
		atLeast = max(atLeast, s.matched, s.end()+1)
	}
	meta := s.meta(atLeast)
	meta["totalIsLowerBound"] = true
	return meta, nil
}

// countMatches asks our list for its total, within the usual budget. It leaves a tenth of the request's remaining time for the reply.
func (l list[T]) countMatches(r *request) (count, error) {
	whole := r.ctx
	defer func() { r.ctx = whole }()
	r.ctx = paging.WithBudget(whole, paging.DefaultBudget)
	if deadline, ok := whole.Deadline(); ok {
		limited, cancel := context.WithDeadline(r.ctx, deadline.Add(-time.Until(deadline)/10))
		defer cancel()
		r.ctx = limited
	}
	if l.count != nil {
		r.ctx = paging.WithCount(r.ctx, l.count)
	}
	for b, err := range l.read(window{limit: 1, withTotal: true}) {
		if l.count != nil {
			return count{l.count.Total, l.count.IsLowerBound}, err
		}
		return b.total, err
	}
	return count{}, nil
}

func (l list[T]) readIndexed(s *scan, token string) error {
	w := window{token: token, offset: int32(s.offset()), limit: int32(s.limit)} // #nosec G115 -- a page is bounded
	s.matched = s.offset()
	for b, err := range l.read(w) {
		if err == nil {
			err = l.add(s, w, b, func() bool { return false })
		}
		s.stopped = b.next != ""
		if err != nil || len(s.items) == s.limit {
			return err
		}
		w.token = b.next
	}
	return nil
}

// readFiltered reads until it knows whether another page follows. Without a token or a faster count, it then counts on.
func (l list[T]) readFiltered(s *scan, token string) error {
	beyondPage := 0
	isDone := func() bool {
		if s.matched <= s.end() {
			return false
		}
		beyondPage++
		return token != "" || l.count != nil || beyondPage > maxFiltered
	}
	read := 0
	w := window{token: token, limit: int32(max(s.limit, minBatch))} // #nosec G115 -- a page is bounded
	for b, err := range l.read(w) {
		if err == nil {
			err = l.add(s, w, b, isDone)
		}
		if err != nil || s.stopped {
			return err
		}
		read += len(b.items)
		isWithinPage := s.matched >= s.offset() && s.matched <= s.end()
		if l.hasCursors && isWithinPage && read-s.matched >= maxFiltered {
			s.resume = b.next
			return nil
		}
		w.token = b.next
	}
	return nil
}

// add counts the matches in the batch of a window, and presents those that are on the page.
func (l list[T]) add(s *scan, w window, b batch[T], isDone func() bool) error {
	upToItem := window{token: w.token, offset: w.offset}
	for _, item := range b.items {
		upToItem.limit++
		if isDone() {
			s.stopped = true
			return nil
		}
		if l.accepts != nil {
			if ok, err := l.accepts(item); err != nil {
				return err
			} else if !ok {
				continue
			}
		}
		s.matched++
		if s.matched > s.offset() && s.matched <= s.end() {
			shown, err := l.present(item)
			if err != nil {
				return err
			}
			s.items = append(s.items, shown)
			s.upToLast = upToItem
		}
	}
	return nil
}

// tokenAfter returns the token that follows a window. The request has one snapshot, so the window has the same items again.
func (l list[T]) tokenAfter(w window) (string, error) {
	for b, err := range l.read(w) {
		return b.next, err
	}
	return "", nil
}

// all presents every match.
func (l list[T]) all() ([]object, error) {
	s := &scan{page: page{number: 1, limit: math.MaxInt}, items: []object{}}
	for b, err := range l.read(window{limit: maxLimit}) {
		if err == nil {
			err = l.add(s, window{}, b, func() bool { return false })
		}
		if err != nil {
			return nil, err
		}
	}
	return s.items, nil
}

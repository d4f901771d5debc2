package langfuse

// This file turns the pages of our lists into a page of Langfuse's.

import (
	"context"
	"iter"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

const (
	// countTime is how long a request with a complete page continues to count the matches that no index can count.
	countTime = 2 * time.Second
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
	total int
}

// batches ranges over the pages of a call. items returns one item for each entry of a reply.
func batches[Q paging.Request, R paging.Reply, T any](
	r *request, call func(context.Context, Q, ...grpc.CallOption) (R, error), req Q, items func(R) ([]T, error),
) iter.Seq2[batch[T], error] {
	return func(yield func(batch[T], error) bool) {
		for reply, err := range paging.Pages(r.ctx, call, req) {
			b := batch[T]{next: reply.GetNextPageToken()}
			if counted, ok := any(reply).(interface{ GetTotal() int64 }); ok {
				b.total = int(counted.GetTotal())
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
	present func(T) (object, error)
	// hasCursors makes the cursors our page tokens, which writes do not shift. Otherwise they are page numbers.
	hasCursors bool
}

// A scan is the progress of a list towards a page.
type scan struct {
	page
	items []object
	// matched counts the matches so far, and total is the count of our list if that has one.
	matched, total int
	// upToLast is a window that ends with the last of the items.
	upToLast window
	// stopped is true if our list has items that were not read.
	stopped bool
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
		err = l.readFiltered(s, token, r.clock)
	}
	if err != nil {
		return nil, err
	}
	meta := p.meta(s.total)
	if token != "" {
		meta = object{"limit": p.limit}
	} else if s.stopped && l.accepts != nil {
		meta["totalIsLowerBound"] = true
	}
	if l.hasCursors && (s.stopped || s.matched > p.end()) {
		meta["cursor"], err = l.tokenAfter(s.upToLast)
	}
	return object{"data": s.items, "meta": meta}, err
}

func (l list[T]) readIndexed(s *scan, token string) error {
	w := window{token: token, offset: int32(s.offset()), limit: int32(s.limit), withTotal: true} // #nosec G115 -- a page is bounded
	s.matched = s.offset()
	for b, err := range l.read(w) {
		if err == nil {
			err = l.add(s, w, b, func() bool { return false })
		}
		s.total = max(s.total, b.total)
		s.stopped = b.next != ""
		if err != nil || len(s.items) == s.limit {
			return err
		}
		w.token = b.next
	}
	return nil
}

// readFiltered reads until it knows whether another page follows. Without a token it then counts for countTime.
func (l list[T]) readFiltered(s *scan, token string, clock func() time.Time) error {
	var deadline time.Time
	isDone := func() bool {
		if s.matched <= s.end() {
			return false
		}
		if deadline.IsZero() {
			deadline = clock().Add(countTime)
		}
		return token != "" || clock().After(deadline)
	}
	w := window{token: token, limit: int32(max(s.limit, minBatch))} // #nosec G115 -- a page is bounded
	for b, err := range l.read(w) {
		if err == nil {
			err = l.add(s, w, b, isDone)
		}
		s.total = s.matched
		if err != nil || s.stopped {
			return err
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

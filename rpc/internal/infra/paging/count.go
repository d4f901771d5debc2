package paging

import "context"

// A Count asks a list of scores or sessions for the number of its matches instead of a page. It is passed in the context, so it
// works only within the server's process, where the call still passes the request chain. A list of sessions counts their different
// keys, and applies only `after` and `before`.
type Count struct {
	// OnlyOfTraces leaves out the scores that have no listed trace.
	OnlyOfTraces bool
	// Total is set by the list. After an error it is a lower bound.
	Total int
	// IsLowerBound is set if the count ended at its [Budget].
	IsLowerBound bool
}

type countKey struct{}

// WithCount returns the context for a call that counts.
func WithCount(ctx context.Context, count *Count) context.Context {
	return context.WithValue(ctx, countKey{}, count)
}

// CountOf returns nil if the call asks for a page.
func CountOf(ctx context.Context) *Count {
	count, _ := ctx.Value(countKey{}).(*Count)
	return count
}

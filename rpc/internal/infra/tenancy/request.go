package tenancy

import (
	"context"
	"sync"
	"time"
)

type requestKey struct{}

// WithRequest returns the context of a request that the server translates into several calls. They count as one.
func WithRequest(ctx context.Context) context.Context {
	return context.WithValue(ctx, requestKey{}, new(sync.Map)) // the set of the loads that have counted it
}

// InRequest reports whether a context derives from one of [WithRequest].
func InRequest(ctx context.Context) bool { return ctx.Value(requestKey{}) != nil }

// Admit counts a unary call, unless an earlier call of its request was counted, or refuses it.
func (l *Load) Admit(ctx context.Context, c Caller, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	counted, ok := ctx.Value(requestKey{}).(*sync.Map)
	if !ok {
		return l.admitLocked(c, now)
	}
	if _, ok := counted.Load(l); ok {
		return c.Refusal(l.row)
	}
	err := l.admitLocked(c, now)
	if err == nil {
		counted.Store(l, true)
	}
	return err
}

// A RateError is a refusal by the quota of requests.
type RateError struct {
	error
	// RetryAfter is the time within which the quota admits another request.
	RetryAfter time.Duration
}

func (e *RateError) Unwrap() error { return e.error }

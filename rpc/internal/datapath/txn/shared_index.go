package txn

import (
	"context"
	"sync/atomic"
)

// A sharedIndex lets the calls of one request reuse the read index of the first call. That index covers all that was
// acknowledged before the request, and this node applies the request's own writes before they return.
type sharedIndex struct {
	applied atomic.Bool
	// request ends the sharing, in case a derived context outlives it.
	request context.Context
}

type sharedIndexKey struct{}

// ShareReadIndex returns a context whose calls take one read index between them, until it ends. Unlike those of
// [ShareRead], they may write and run concurrently.
func ShareReadIndex(ctx context.Context) context.Context {
	return context.WithValue(ctx, sharedIndexKey{}, &sharedIndex{request: ctx})
}

// requestBarrier is [Engine.Barrier], unless an earlier call of the same request has passed one.
func (e *Engine) requestBarrier(ctx context.Context) error {
	shared, _ := ctx.Value(sharedIndexKey{}).(*sharedIndex)
	if shared != nil && shared.applied.Load() && shared.request.Err() == nil {
		return nil
	}
	err := e.Barrier(ctx)
	if shared != nil && err == nil {
		shared.applied.Store(true)
	}
	return err
}

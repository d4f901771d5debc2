package txn

import (
	"context"
	"errors"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// BeginStreamRead is BeginRead for a stream.
func (e *Engine) BeginStreamRead(ctx context.Context) (*Snapshot, error) {
	if err := e.WithRequestTimeout(ctx, e.AwaitConsistency); err != nil {
		return nil, err
	}
	return e.OpenSnapshot(ctx)
}

// WithRequestTimeout runs the wait that precedes a stream's first read. Only this part of a stream is bounded by
// RequestTimeout, and it ends shortly before the caller's deadline.
func (e *Engine) WithRequestTimeout(ctx context.Context, wait func(context.Context) error) error {
	timeout := e.RequestTimeout
	if left, set := admission.TimeLeft(ctx); set {
		timeout = min(timeout, left)
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return wait(limited)
}

// WithCancelCause replaces context.Canceled by the cause with which ctx was cancelled. It keeps the NotProposed flag of
// the original error, because that says whether a write may still take effect.
func WithCancelCause(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	if !errors.Is(err, context.Canceled) || ctx.Err() == nil || errors.Is(cause, context.Canceled) {
		return err
	}
	var before, now *LogError
	if errors.As(err, &before) && errors.As(cause, &now) {
		return &LogError{Kind: now.Kind, NotProposed: before.NotProposed, Err: now.Err}
	}
	return cause
}

// A StreamCursor is the position from which the reader of a stream can resume after it was cut off.
type StreamCursor struct {
	mu sync.Mutex
	// tokens is nil until the first record has been sent.
	tokens *Tokens
	place  graph.Place
}

// Advance records the sort key of a record that was sent, and the codec of its token. A nil cursor ignores it.
func (c *StreamCursor) Advance(tokens *Tokens, place graph.Place) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tokens = tokens
	c.place = place
}

// WithResumeToken adds to an error the page token from which the stream can be resumed.
func (c *StreamCursor) WithResumeToken(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tokens == nil {
		return err
	}
	return &MetadataError{Err: err, Metadata: map[string]string{"page_token": c.tokens.Token(&c.place)}}
}

package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// maxRunning limits the concurrent hooks of one plugin. A hook that has timed out keeps its slot until it returns.
const maxRunning = 256

// An instance is an initialized plugin. Its Shutdown is called once, after the last hook has returned.
type instance struct {
	plugin sdk.Plugin
	meta   sdk.Metadata
	digest string
	config json.RawMessage
	// punctual: see [Punctual].
	punctual bool
	// slots is a semaphore with one entry per running hook. Holding all of them guarantees that none is running.
	slots chan struct{}
	// retired is closed when the instance is obsolete. Callers that wait for a slot then look up the current instance.
	retired chan struct{}
	// Before-hooks and after-hooks have separate circuit breakers, so that a failing observer cannot block writes.
	before, after breaker
}

func newInstance(p sdk.Plugin, meta sdk.Metadata, digest string, config json.RawMessage) *instance {
	_, punctual := p.(Punctual)
	return &instance{
		plugin: p, meta: meta, digest: digest, config: config, punctual: punctual,
		slots: make(chan struct{}, maxRunning), retired: make(chan struct{}),
	}
}

// errRetired: the instance was replaced, and has not been called.
var errRetired = errors.New("replaced concurrently")

// hook calls the plugin. It returns when ctx is done, even if the plugin has not returned.
func (i *instance) hook(ctx context.Context, c *sdk.Call) error {
	select {
	case i.slots <- struct{}{}:
	default:
		select {
		case i.slots <- struct{}{}:
		case <-i.retired:
			return errRetired
		case <-ctx.Done():
			return fmt.Errorf("%w: %d of its hooks are already running", ErrTimeout, maxRunning)
		}
	}
	if i.punctual {
		defer func() { <-i.slots }()
		return contained(ctx, func(ctx context.Context) error { return i.plugin.Hook(ctx, c) })
	}
	return limited(ctx, func(ctx context.Context) error { return i.plugin.Hook(ctx, c) }, func() { <-i.slots })
}

// drain waits for the last hook, after which none can begin. It reports false when ctx ends first.
func (i *instance) drain(ctx context.Context) bool {
	for range maxRunning {
		select {
		case i.slots <- struct{}{}:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// limited runs f and does not wait for it beyond the end of ctx; ended is called when f has returned.
func limited(ctx context.Context, f func(context.Context) error, ended func()) error {
	done := make(chan error, 1)
	go func() {
		err := errGoexit
		defer func() {
			ended()
			done <- err
		}()
		err = contained(ctx, f)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done: // f returned just as ctx ended
		return err
	default:
		return fmt.Errorf("%w: %w", ErrTimeout, ctx.Err())
	}
}

// contained runs f and converts a panic to an error.
func contained(ctx context.Context, f func(context.Context) error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &trap{panics.From(p)}
		}
	}()
	return f(ctx)
}

var errGoexit = fmt.Errorf("%w: it ended its goroutine", ErrTrap)

// A trap is a recovered panic.
type trap struct{ cause *panics.Error }

func (t *trap) Error() string { return ErrTrap.Error() + ": " + t.cause.Error() }
func (t *trap) Unwrap() error { return ErrTrap }

// Circuit breaker settings. The first suspension is short, because simultaneous timeouts may only indicate a busy
// machine. It doubles after each failed retry.
const (
	failuresInARow    = 5
	firstSuspension   = time.Second
	longestSuspension = 30 * time.Second
)

// A breaker is a circuit breaker that suspends a plugin which keeps failing. After a suspension, one call probes it.
type breaker struct {
	failures atomic.Int64
	// until is when it may be tried again, in Unix nanoseconds; pause is the length of the current suspension.
	until, pause atomic.Int64
}

// closed reports whether the plugin may be called.
func (b *breaker) closed(now func() time.Time) bool {
	if b.failures.Load() < failuresInARow {
		return true
	}
	until, at := b.until.Load(), now().UnixNano()
	next := min(2*b.pause.Load(), int64(longestSuspension))
	if at < until || !b.until.CompareAndSwap(until, at+next) {
		return false
	}
	b.pause.Store(next)
	return true
}

// open reports whether the plugin is suspended.
func (b *breaker) open(now func() time.Time) bool {
	return b.failures.Load() >= failuresInARow && now().UnixNano() < b.until.Load()
}

// recordResult updates the breaker. first is true for the first of consecutive failures, and suspended for the one that
// opened the breaker.
func (b *breaker) recordResult(failed bool, now func() time.Time) (first, suspended bool) {
	if !failed {
		if b.failures.Load() != 0 {
			b.failures.Store(0)
		}
		return false, false
	}
	n := b.failures.Add(1)
	if n == failuresInARow {
		b.pause.Store(int64(firstSuspension))
		b.until.Store(now().Add(firstSuspension).UnixNano())
	}
	return n == 1, n == failuresInARow
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// lifecycle is the part of a Node that tracks whether it is starting, running, failed or closed, and owns its
// background goroutines and open resources.
type lifecycle struct {
	startedAt time.Time
	// running is set once Open has checked the storage. Before that, Open returns errors and none is fatal.
	running atomic.Bool
	// corruption is what the store reported before running was set. It becomes fatal at that point.
	corruption atomic.Pointer[error]

	// failure is the first fatal error. signalFailure then cancels untilFailure.
	failure       atomic.Pointer[error]
	untilFailure  context.Context
	signalFailure context.CancelFunc

	// stopping is set when shutdown begins. Peers see it in the node's status.
	stopping atomic.Bool
	// stopLoops stops the goroutines in background.
	stopLoops  context.CancelFunc
	background sync.WaitGroup
	// ctx is cancelled, and done closed, at the end of shutdown, when no pending call can complete any more.
	ctx    context.Context
	done   <-chan struct{}
	cancel context.CancelFunc
	// closers release files and ports after that.
	closers closers

	// closeTimeout is how long Close waits for a node that has failed.
	closeTimeout time.Duration
	closeOnce    sync.Once
	closeErr     error
}

func newLifecycle() *lifecycle {
	l := &lifecycle{startedAt: time.Now(), closeTimeout: failedCloseTimeout}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.done = l.ctx.Done()
	l.untilFailure, l.signalFailure = context.WithCancel(context.Background())
	return l
}

// fail records a fatal error. It reports false, and does nothing, if the node is not running yet or has failed before.
func (l *lifecycle) fail(err error) bool {
	if !l.running.Load() || !l.failure.CompareAndSwap(nil, &err) {
		return false
	}
	l.signalFailure()
	return true
}

// failed returns the fatal error, or nil.
func (l *lifecycle) failed() error {
	if err := l.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// close runs shutdown once and returns its result to every caller. If the node has failed its disk may hang, so close
// then waits for at most closeTimeout.
func (l *lifecycle) close(shutdown func() error) error {
	l.closeOnce.Do(func() {
		closed := make(chan error, 1)
		go func() { closed <- shutdown() }()
		select {
		case l.closeErr = <-closed:
			return
		case <-l.untilFailure.Done():
		}
		select {
		case l.closeErr = <-closed:
		case <-time.After(l.closeTimeout):
			l.closeErr = fmt.Errorf("close node: timed out: %w", l.failed())
		}
	})
	return l.closeErr
}

// closers run in reverse order.
type closers []func() error

func (c *closers) add(f func() error) { *c = append(*c, f) }

func (c closers) close() error {
	var errs []error
	for i := len(c) - 1; i >= 0; i-- {
		errs = append(errs, c[i]())
	}
	return errors.Join(errs...)
}

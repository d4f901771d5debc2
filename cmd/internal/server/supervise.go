package server

import (
	"context"
	"fmt"
	"time"
)

// A failure is that a server cannot go on. The first report counts.
type failure struct {
	ctx    context.Context
	report context.CancelCauseFunc
}

// cause is what was reported, nil so far.
func (f *failure) cause() error { return context.Cause(f.ctx) }

// supervise runs a server and says how it did. The context that it hands on ends when the server is asked to stop, and
// when it has failed. A server that has failed and does not end is left behind: the process is about to.
func supervise(ctx context.Context, run func(context.Context, *failure) error) error {
	failed := &failure{}
	failed.ctx, failed.report = context.WithCancelCause(context.Background())
	defer failed.report(nil)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	context.AfterFunc(failed.ctx, stop)
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, failed) }()
	select {
	case err := <-ended:
		if cause := failed.cause(); cause != nil {
			return cause
		}
		return err
	case <-failed.ctx.Done():
	}
	select {
	case <-ended:
		return failed.cause()
	case <-time.After(failedCloseTimeout):
		return fmt.Errorf("%w; it did not close within %v", failed.cause(), failedCloseTimeout)
	}
}

package server

import (
	"context"
	"fmt"
	"time"
)

// A failure records the first fatal error of a server. ctx is cancelled when one is reported.
type failure struct {
	ctx    context.Context
	report context.CancelCauseFunc
}

// cause returns the reported error, or nil.
func (f *failure) cause() error { return context.Cause(f.ctx) }

// supervise calls run and returns its error, or the reported failure, which takes precedence. The context of run is
// cancelled on a request to stop and on a failure. If run does not return within failedCloseTimeout of a failure,
// supervise abandons it: the process is about to exit.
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

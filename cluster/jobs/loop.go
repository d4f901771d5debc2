package jobs

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

const (
	// repeatLogInterval is how often a loop logs a failure that does not change, once its backoff has stopped growing.
	repeatLogInterval = time.Minute
	// never is a wait without a timeout.
	never = time.Duration(math.MaxInt64)
)

// A Loop schedules the steps of a background job, retries them, and reports their results. As the Run of a [Duty] it
// runs on the leader and can be paused. A job of every node calls Run itself, and cannot be paused.
//
// It needs Step, Logger, Message, and one of Interval and Backoff.
type Loop struct {
	// Step does some work, and reports whether more is due at once. It returns soon after ctx is done. A panic is
	// its error.
	Step func(ctx context.Context) (more bool, err error)

	// Delay is the wait before the first step, and Interval that after a step without more work. If Interval is 0, only
	// Wake and Changed end the wait.
	Delay, Interval time.Duration
	// Wake starts the next step at once.
	Wake <-chan struct{}
	// Changed returns a channel that is closed when the job's input changes. The next step starts Debounce later.
	Changed  func() <-chan struct{}
	Debounce time.Duration
	// Backoff is the wait after a failure, by default Interval. It doubles up to MaxBackoff, if that is longer. Neither
	// Wake nor Changed shortens it.
	Backoff, MaxBackoff time.Duration
	// Reschedule replaces the planned wait after a step, for a job whose data decides when it is due.
	Reschedule func(planned time.Duration, err error) time.Duration

	// OnResult receives each failure, and nil after each success. A step that ctx interrupted has no result.
	OnResult func(error)
	// Recovered reports whether a step without an error is a success. It is not if it skipped the work that fails.
	Recovered func(more bool) bool
	// Logger logs failures with Message, at Level or else as warnings.
	Logger  hclog.Logger
	Level   hclog.Level
	Message string
}

// Run runs one step at a time until ctx is done.
func (l Loop) Run(ctx context.Context) {
	if l.Delay > 0 {
		sleep(ctx, l.Delay, nil, nil)
	}
	var backoff time.Duration
	var logged loggedFailure
	for ctx.Err() == nil {
		var changed <-chan struct{}
		if l.Changed != nil {
			changed = l.Changed() // before the step, so that no change is missed
		}
		more, err := panics.Call(func() (bool, error) { return l.Step(ctx) })
		if ctx.Err() != nil {
			panics.Log(l.Logger, err)
			return
		}
		if err != nil {
			backoff = max(min(2*backoff, l.MaxBackoff), cmp.Or(l.Backoff, l.Interval))
			wait := l.reschedule(backoff, err)
			backoff = min(backoff, wait)
			if logged.update(err, backoff) {
				l.Logger.Log(cmp.Or(l.Level, hclog.Warn), l.Message, "error", err, "retry_in", wait.String())
				panics.Log(l.Logger, err)
			}
			l.report(err)
			sleep(ctx, wait, nil, nil)
			continue
		}
		backoff = 0
		if l.Recovered == nil || l.Recovered(more) {
			logged = loggedFailure{}
			l.report(nil)
		}
		if !more && sleep(ctx, l.reschedule(cmp.Or(l.Interval, never), nil), l.Wake, changed) && l.Debounce > 0 {
			sleep(ctx, l.Debounce, l.Wake, nil)
		}
	}
}

func (l Loop) reschedule(planned time.Duration, err error) time.Duration {
	if l.Reschedule == nil {
		return planned
	}
	if errors.Is(err, panics.ErrPanic) { // the step may have left its own schedule overdue
		return max(l.Reschedule(planned, err), min(planned, firstPause))
	}
	return l.Reschedule(planned, err)
}

func (l Loop) report(err error) {
	if l.OnResult != nil {
		l.OnResult(err)
	}
}

// sleep waits for any of its arguments, and reports whether the changed channel ended the wait.
func sleep(ctx context.Context, timeout time.Duration, wake, changed <-chan struct{}) bool {
	var expired <-chan time.Time
	if timeout != never {
		expired = time.After(timeout)
	}
	select {
	case <-changed:
		return true
	case <-wake:
	case <-expired:
	case <-ctx.Done():
	}
	return false
}

// loggedFailure is the failure that a loop logged last.
type loggedFailure struct {
	text    string
	backoff time.Duration
	at      time.Time
}

// update reports whether err is to be logged, and records it if so.
func (f *loggedFailure) update(err error, backoff time.Duration) bool {
	if err.Error() == f.text && backoff <= f.backoff && time.Since(f.at) < repeatLogInterval {
		return false
	}
	*f = loggedFailure{err.Error(), backoff, time.Now()}
	return true
}

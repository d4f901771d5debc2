package archival

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// asFailure returns err, or nil if it needs no operator: archive deletion is paused, or a session was written to,
// deleted or put on hold meanwhile.
func asFailure(err error) error {
	refusal, refused := errors.AsType[*graph.Error](err)
	deletionBlocked := refused && (refusal.Reason == graph.ReasonArchivesKept || refusal.Reason == graph.ReasonHeld)
	lostRace := errors.Is(err, graph.Stale) || errors.Is(err, graph.NotFound) || errors.Is(err, errConcurrentArchival)
	if deletionBlocked || lostRace {
		return nil
	}
	return err
}

// runSweeps runs loop with sweep as its step, shortly after it starts and then once per interval. It retries sooner if
// a sweep stopped early, and once after any other failure, which may be transient.
func runSweeps(ctx context.Context, loop jobs.Loop, sweep func() (stopped, failure error)) {
	var retry, failedBefore bool
	loop.Delay = min(firstSweepDelay, loop.Interval)
	loop.Step = func(context.Context) (bool, error) {
		stopped, failure := sweep()
		retry = stopped != nil || failure != nil && !failedBefore
		failedBefore = failure != nil
		return false, failure
	}
	loop.Reschedule = func(time.Duration, error) time.Duration {
		if retry {
			return min(retryDelay, loop.Interval)
		}
		return loop.Interval
	}
	loop.Run(ctx)
}

// sweepEach sweeps every tenant. sweep returns why it stopped early, and the first failure of a single session. failure
// covers both, and names the tenants.
func sweepEach(ctx context.Context, tenants Tenants, sweep func(context.Context) (stopped, ofSession error)) (stopped, failure error) {
	began := false
	failure = tenants.EachTenant(ctx, func(ctx context.Context) error {
		err, ofSession := sweep(ctx)
		began, stopped = true, errors.Join(stopped, err)
		return errors.Join(ofSession, asFailure(err))
	})
	if !began {
		stopped = failure
	}
	return stopped, failure
}

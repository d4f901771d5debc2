//go:build !wasip1

package cluster

import (
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
)

// scrubDelay is the wait before the first scrub of a process, and after one that failed. It is short, so that a node
// that restarts daily is scrubbed too.
const scrubDelay = time.Minute

// runScrub verifies the store's files periodically, to find corruption while other copies are still intact.
func (r *storeRepair) runScrub(ctx context.Context) {
	interval := r.config.ScrubInterval
	if r.config.InMemory || interval < 0 {
		return
	}
	jobs.Loop{
		Step:  func(ctx context.Context) (bool, error) { return false, r.scrub(ctx) },
		Delay: min(scrubDelay, interval), Interval: interval, Backoff: min(scrubDelay, interval), MaxBackoff: interval,
		OnResult: func(err error) { r.config.Events.maintained("scrub", err) },
		Logger:   r.logger, Message: "store scrub failed",
	}.Run(ctx)
}

// scrub makes one pass over the store.
func (r *storeRepair) scrub(ctx context.Context) error {
	if err := r.health.serving.suspended(); err != nil {
		return err
	}
	epoch := r.machine.Store().Epoch()
	known := r.latent.Load()
	limit := rateLimit{bytesPerSecond: r.config.ScrubRate}
	err := r.machine.Store().Scrub(func(bytes int) error {
		r.scrubbedBytes.Add(uint64(bytes))
		return limit.wait(ctx, bytes)
	})
	if err != nil {
		r.onVerifyError(epoch, err)
		return err
	}
	r.latent.CompareAndSwap(known, nil) // the file has been deleted or restored
	r.scrubbedAt.Store(r.config.Clock().Unix())
	return nil
}

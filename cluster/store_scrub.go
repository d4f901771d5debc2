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
func (n *Node) runScrub(ctx context.Context) {
	interval := n.config.ScrubInterval
	if n.config.InMemory || interval < 0 {
		return
	}
	jobs.Loop{
		Step:  func(ctx context.Context) (bool, error) { return false, n.scrub(ctx) },
		Delay: min(scrubDelay, interval), Interval: interval, Backoff: min(scrubDelay, interval), MaxBackoff: interval,
		OnResult: func(err error) { n.config.Events.maintained("scrub", err) },
		Logger:   n.logger, Message: "store scrub failed",
	}.Run(ctx)
}

// scrub makes one pass over the store.
func (n *Node) scrub(ctx context.Context) error {
	if err := n.health.serving.suspended(); err != nil {
		return err
	}
	epoch := n.machine.Store().Epoch()
	known := n.repair.latent.Load()
	limit := rateLimit{bytesPerSecond: n.config.ScrubRate}
	err := n.machine.Store().Scrub(func(bytes int) error {
		n.repair.scrubbedBytes.Add(uint64(bytes))
		return limit.wait(ctx, bytes)
	})
	if err != nil {
		n.onVerifyError(epoch, err)
		return err
	}
	n.repair.latent.CompareAndSwap(known, nil) // the file has been deleted or restored
	n.repair.scrubbedAt.Store(n.config.Clock().Unix())
	return nil
}

package server

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
)

// refillPoll is how often a starting server checks whether its corrupt store has been refilled.
const refillPoll = 50 * time.Millisecond

// A refillWaiter is a readinessWaiter that treats the refill of a corrupt store as part of the start.
type refillWaiter struct{ *cluster.Node }

// isRefill reports whether err is a quarantine that ends by itself.
func (w refillWaiter) isRefill(err error) bool {
	return errors.Is(err, cluster.Quarantined) && w.Quarantine() == nil
}

func (w refillWaiter) WaitReady(ctx context.Context) error {
	for {
		err := w.Node.WaitReady(ctx)
		if !w.isRefill(err) {
			return err
		}
		select {
		case <-time.After(refillPoll):
		case <-ctx.Done():
			return err
		}
	}
}

func (w refillWaiter) Unfit() error {
	if err := w.Node.Unfit(); !w.isRefill(err) {
		return err
	}
	return nil
}

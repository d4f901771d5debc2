package server

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
)

// refillPoll is how often a starting server checks whether its corrupt store has been refilled.
const refillPoll = 50 * time.Millisecond

// A refillWaiter is a readinessWaiter that treats the refill of a corrupt store, and a hung write, as part of the start.
type refillWaiter struct{ *cluster.Node }

// isTemporary reports whether err is a hung disk, or a quarantine that ends by itself.
func (w refillWaiter) isTemporary(err error) bool {
	isRefill := errors.Is(err, cluster.Quarantined) && w.Quarantine() == nil
	return isRefill || errors.Is(err, cluster.DiskHung)
}

func (w refillWaiter) WaitReady(ctx context.Context) error {
	for {
		err := w.Node.WaitReady(ctx)
		if !w.isTemporary(err) {
			return err
		}
		select {
		case <-time.After(refillPoll):
		case <-ctx.Done():
			return err
		}
	}
}

func (w refillWaiter) Fenced() error {
	if err := w.Node.Fenced(); !w.isTemporary(err) {
		return err
	}
	return nil
}

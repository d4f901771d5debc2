package cluster

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
)

// health is the part of a Node that decides whether it may serve. A node serves nothing once it has failed, is
// shutting down, is quarantined or was removed, and commits no writes while its disk is full.
type health struct {
	*raftNode
	life *lifecycle
	// queue is the write path's queue. health only checks whether it is closed, which marks the start of shutdown.
	queue *queue

	// space watches the free disk space. It is nil in memory; its methods accept a nil receiver.
	space      *reserve.Guard
	quarantine *quarantine
	serving    *servingState
	contact    *leaderContact
	joinCheck  joinCheck
	// service is nil until the API server has started.
	service atomic.Pointer[ServiceChecks]
}

func newHealth(base *raftNode, life *lifecycle, queue *queue) *health {
	q := newQuarantine()
	return &health{
		raftNode: base, life: life, queue: queue,
		quarantine: q, serving: newServingState(q), contact: newLeaderContact(),
	}
}

// checkRunning returns an error if the node has failed or is shutting down.
func (h *health) checkRunning() error {
	if err := h.life.failed(); err != nil {
		return definite(Failed, err)
	}
	if _, closed := h.queue.state(); closed {
		return definite(Stopping, errClosed)
	}
	return nil
}

// checkServing returns an error if the node is not running, is quarantined or was removed.
func (h *health) checkServing() error {
	if err := h.checkRunning(); err != nil {
		return err
	}
	return h.notServing()
}

// whileServing derives a context that is also cancelled when the node closes, fails, is quarantined or is removed.
func (h *health) whileServing(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	closed := context.AfterFunc(h.life.ctx, cancel)
	failed := context.AfterFunc(h.life.untilFailure, cancel)
	notServing := context.AfterFunc(h.servingContext(), cancel)
	return ctx, func() {
		notServing()
		closed()
		failed()
		cancel()
	}
}

// await waits until event is closed, and reports false if a context of whileServing would have ended first. It allocates
// nothing, whereas such a context takes a tenth of the CPU time of a small read.
func (h *health) await(ctx context.Context, event <-chan struct{}) bool {
	select {
	case <-event:
		return true
	case <-ctx.Done():
	case <-h.life.done:
	case <-h.life.untilFailure.Done():
	case <-h.servingContext().Done():
	}
	return false
}

// noLeaderError returns a NoLeader error. If the disk is full it names that as the likely cause.
func (h *health) noLeaderError() error { return definite(NoLeader, h.space.Refusal()) }

// leaderWaitError is like noLeaderError, for a caller whose context ended while it waited for a leader.
func (h *health) leaderWaitError(ended error) error {
	if full := h.space.Refusal(); full != nil {
		return fmt.Errorf("%w: %w: %w", ErrLeaderWait, full, ended)
	}
	return fmt.Errorf("%w: %w", ErrLeaderWait, ended)
}

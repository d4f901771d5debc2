package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
)

// A node whose state has diverged from the others' is quarantined (docs/internals/decisions.md, D21). It serves no reads, write
// results or snapshots, and does not stay leader. Its log is intact, so it keeps appending entries and voting.
type quarantine struct {
	// ctx is cancelled on quarantine, with the reason as its cause.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// entered is set by the first call of enterQuarantine.
	entered atomic.Bool
}

func newQuarantine() *quarantine {
	q := &quarantine{}
	q.ctx, q.cancel = context.WithCancelCause(context.Background())
	return q
}

// quarantineRemedy is appended to the reason for a quarantine.
const quarantineRemedy = "stop this node, move its data directory away (keep it for a bug report), and restart it with an empty one: it joins as a new node and replaces this one"

// Quarantine returns why this node is quarantined, as an [*Error] of the kind Quarantined, or nil. A quarantine lasts
// as long as the node keeps its data directory.
func (n *Node) Quarantine() error { return context.Cause(n.health.quarantine.ctx) }

// quarantined is like [Node.Quarantine], but also returns an error while a corrupt store is being refilled.
func (h *health) quarantined() error {
	if h.quarantine.ctx.Err() == nil {
		return h.serving.suspended()
	}
	return context.Cause(h.quarantine.ctx)
}

// loadQuarantine restores a quarantine from before the restart.
func (n *Node) loadQuarantine() error {
	if n.config.InMemory {
		return nil
	}
	noted, err := identity.Folder(n.config.Folder).Quarantine()
	if err != nil || noted == "" {
		return err
	}
	n.enterQuarantine(errors.New(noted))
	return nil
}

// enterQuarantine quarantines this node.
func (n *Node) enterQuarantine(cause error) {
	cause = fmt.Errorf("%w: %s", cause, quarantineRemedy)
	if !n.health.quarantine.entered.CompareAndSwap(false, true) {
		return
	}
	n.health.quarantine.cancel(definite(Quarantined, cause))
	n.logger.Error("this node is quarantined: it serves no requests and cannot be the leader", "error", cause)
	n.leaderReady.set(0)
	n.config.Events.quarantined(cause)
	n.writes.failAllQuarantined(cause)
}

// saveQuarantine persists the reason for the next start.
func (h *health) saveQuarantine(cause error) {
	if h.config.InMemory {
		return
	}
	text := h.config.Clock().UTC().Format(time.RFC3339) + " " + cause.Error()
	if err := identity.Folder(h.config.Folder).NoteQuarantine(text); err != nil {
		h.logger.Error("saving the quarantine failed: after a restart this node will serve until the next consistency check",
			"error", err)
	}
}

// failAllQuarantined fails all queued and in-flight commands, whose results would come from diverged state.
func (w *writePath) failAllQuarantined(cause error) {
	for batch := w.queue.takeBatch(); len(batch) > 0; batch = w.queue.takeBatch() {
		for _, p := range batch {
			w.inflight.remove(p)
			p.reject(Quarantined, cause)
		}
	}
	for _, p := range w.inflight.all() {
		w.inflight.remove(p)
		p.complete(proposalResult{err: indeterminate(Quarantined, cause)})
	}
}

// stepDownQuarantined keeps trying to transfer leadership away from a quarantined leader.
func (l *leadership) stepDownQuarantined(ctx context.Context) {
	warned := false
	for l.raft.State() == raft.Leader && l.life.failed() == nil && l.health.quarantined() != nil {
		if err := l.transferWithRetries(ctx, ""); err != nil && !warned {
			warned = true
			l.logger.Warn("this node is quarantined and could not transfer leadership", "error", err)
		}
		select {
		case <-time.After(takeoverPause):
		case <-ctx.Done():
			return
		}
	}
}

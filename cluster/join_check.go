package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// Every restore or recovery creates a new cluster. Restoring one backup on three machines and starting them with each
// other in --join would therefore give three leaders whose data diverges. So a restored node that is still the only
// member of its cluster blocks writes until it has tried its --join addresses once, and refuses them if one belongs to
// another cluster. The refusal lasts until a second member joins or the node restarts, because an address that stops
// responding may only be partitioned.

// joinCheck holds the result of that check. The zero value allows writes.
type joinCheck struct {
	mu sync.Mutex
	// pending is open until the addresses have been tried once. It is nil if the check does not apply.
	pending chan struct{}
	// mismatch is why writes are refused, or nil.
	mismatch error
	// foreign is set, on any node, while a join address answers for another cluster.
	foreign error
}

// begin blocks writes until update has a result.
func (c *joinCheck) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = make(chan struct{})
}

// update evaluates the check from the number of members and the result of [Gossip.Unjoined]. It returns a mismatch only
// when it first detects it.
func (c *joinCheck) update(members int, unjoined error) (mismatch error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pending := c.pending
	var untried interface{ Untried() bool }
	var other interface{ OtherCluster() bool }
	c.foreign = nil
	if errors.As(unjoined, &other) {
		c.foreign = fmt.Errorf("--join reaches another cluster (%w): if they should be one, export what only one of them has, "+
			"and restart its nodes with empty data directories; otherwise remove that address from --join", unjoined)
	}
	switch {
	case pending == nil:
		return nil
	case members > 1:
		c.pending, c.mismatch = nil, nil
	case errors.As(unjoined, &untried):
		return nil
	case c.mismatch == nil && c.foreign != nil:
		c.mismatch = definite(ClusterMismatch, fmt.Errorf("this node was restored or recovered as a new cluster, "+
			"but --join reaches another (%v), so it accepts no writes. Restore on one node only: choose the cluster to keep, "+
			"stop all nodes outside it, move their data directories away, and start them empty with --join. "+
			"To run this node as a separate cluster, restart it without --join", unjoined))
		mismatch = c.mismatch
	}
	select {
	case <-pending:
	default:
		close(pending)
	}
	return mismatch
}

// refusal returns why writes are refused, or nil. It does not wait.
func (c *joinCheck) refusal() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mismatch
}

// foreignCluster returns an error while a join address answers for another cluster.
func (c *joinCheck) foreignCluster() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.foreign
}

// wait is like refusal, but first waits for the check to have a result.
func (c *joinCheck) wait(ctx context.Context, closed <-chan struct{}) error {
	c.mu.Lock()
	pending := c.pending
	c.mu.Unlock()
	if pending == nil {
		return nil
	}
	select {
	case <-pending:
		return c.refusal()
	case <-ctx.Done():
		return interrupted(ctx, true)
	case <-closed:
		return definite(Stopping, errClosed)
	}
}

// beginJoinCheck starts the check on a node to which it applies. Only a restore or a recovery sets a base revision.
func (w *memberRunner) beginJoinCheck() {
	if n := w.node; w.config.Joins && n.machine.Store().System().Base > 0 && n.isSoleMember() {
		n.health.joinCheck.begin()
	}
}

// updateJoinCheck updates the check from gossip, and logs a mismatch once.
func (w *memberRunner) updateJoinCheck() {
	if err := w.node.health.joinCheck.update(len(w.node.members().Servers), w.gossip.Unjoined()); err != nil {
		w.node.logger.Error("refusing writes", "error", err)
	}
}

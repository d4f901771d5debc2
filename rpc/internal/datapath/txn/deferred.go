package txn

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// This file commits plans after the reply to their request. A later plan that misses such a write, on any node, waits
// for it through [Txn.RequireDeferred].

const (
	// maxDeferred bounds the deferred writes of a node. Further plans are committed before their reply.
	maxDeferred = 1024
	// deferredTimeout outlasts an election.
	deferredTimeout = 30 * time.Second
	// maxDeferredWait is how long a plan waits for a member that does not answer.
	maxDeferredWait = 2 * time.Second
)

type deferredWrites struct {
	mu      sync.Mutex
	running map[lockName]deferredWrite
	// failedAt is the time of the latest failure.
	failedAt time.Time
}

type deferredWrite struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func (d *deferredWrites) list() []deferredWrite {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.running))
}

func (e *Engine) defersWrites() bool { return e.Cluster != nil }

// commitLater starts to commit a plan in the background, and reports whether it did. It declines a write that is likely
// to fail, so that the caller gets the error.
func (t *Txn) commitLater(p *Plan) bool {
	e := t.engine
	isDeferrable := p.DeferAs != "" && len(p.Steps) > 0 && t.current
	if !isDeferrable || !e.defersWrites() {
		return false
	}
	isUnavailable := e.Stop.Err() != nil || e.Log.Ready() != nil
	if isUnavailable || e.Limit != nil && e.Limit() != nil {
		return false
	}
	d := &e.deferred
	d.mu.Lock()
	defer d.mu.Unlock()
	name := lockName{TenantOf(t.ctx), p.DeferAs}
	if _, running := d.running[name]; running || len(d.running) >= maxDeferred || time.Since(d.failedAt) < deferredTimeout {
		return running
	}
	if d.running == nil {
		d.running = map[lockName]deferredWrite{}
	}
	ctx, cancel := context.WithTimeout(ForTenant(context.Background(), name.tenant), deferredTimeout)
	done := make(chan struct{})
	d.running[name] = deferredWrite{cancel, done}
	go func() {
		defer close(done)
		defer cancel()
		later := &Txn{engine: e, ctx: ctx}
		_, err := panics.Call(func() (fsm.Result, error) { return later.commit(p) })
		if err != nil {
			panics.Log(e.Logger, err)
			e.Logger.Warn("a receipt was not stored, so a call may lack its link to recalled memories", "error", err)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.running, name)
		if err != nil {
			d.failedAt = time.Now()
		}
	}()
	return true
}

// AwaitDeferred waits for the writes that this node has deferred so far.
func (e *Engine) AwaitDeferred(ctx context.Context) error {
	for _, w := range e.deferred.list() {
		select {
		case <-w.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// CancelDeferred ends the deferred writes. Call it when no handler is running any more.
func (e *Engine) CancelDeferred() {
	for _, w := range e.deferred.list() {
		w.cancel()
		<-w.done
	}
}

var errAwaitDeferred = errors.New("the plan needs the deferred writes")

// RequireDeferred is for a plan that misses a record which a member may have deferred. If it returns an error, the plan
// must fail with that, and is made again once those writes are visible. That happens once in a transaction.
func (t *Txn) RequireDeferred() error {
	if t.sawDeferred || !t.engine.defersWrites() {
		return nil
	}
	return errAwaitDeferred
}

func (t *Txn) awaitDeferred() error {
	defer admission.Yield(t.ctx)()
	ctx, cancel := context.WithTimeout(t.ctx, maxDeferredWait)
	defer cancel()
	t.engine.Cluster.AwaitDeferred(ctx)
	_ = t.engine.AwaitDeferred(ctx) // after a timeout, the plan does without them
	t.sawDeferred = true
	err := t.engine.Barrier(t.ctx)
	t.current = err == nil
	return err
}

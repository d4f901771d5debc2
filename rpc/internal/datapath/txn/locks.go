package txn

import (
	"context"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A lockName stands for records of a tenant that concurrent plans are likely to conflict on.
type lockName struct {
	tenant graph.Tenant
	name   string
}

// locks makes the plans for one name take turns on this node. Correctness does not depend on it: it saves plans that
// would be refused as stale, and the plugin hooks that they run.
type locks struct {
	// held maps a lockName to a channel that is closed when it is unlocked.
	held sync.Map
}

// Lock waits until no other transaction on this node holds one of the names. It ignores empty names.
func (t *Txn) Lock(names ...string) (unlock func(), err error) {
	var all []lockName
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) { // in one order, so that two cannot deadlock
		if name != "" {
			all = append(all, lockName{TenantOf(t.ctx), name})
		}
	}
	return t.engine.locks.lock(t.ctx, all)
}

func (l *locks) lock(ctx context.Context, all []lockName) (unlock func(), err error) {
	released, locked := make(chan struct{}), 0
	unlock = func() {
		for _, c := range all[:locked] {
			l.held.Delete(c)
		}
		close(released)
	}
	for locked < len(all) {
		other, taken := l.held.LoadOrStore(all[locked], released)
		if !taken {
			locked++
			continue
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			unlock()
			return nil, ctx.Err()
		}
	}
	return unlock, nil
}

package txn

import (
	"context"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// A lockName stands for records of a tenant that concurrent plans are likely to conflict on.
type lockName struct {
	tenant graph.Tenant
	name   string
}

// locks makes the plans for one name take turns on this node. Correctness does not depend on it: it saves plans that
// would be refused as stale, and the plugin hooks that they run.
type locks struct {
	mu sync.Mutex
	// last has, for each name, the channel that the last transaction in its queue closes when it unlocks.
	last map[lockName]chan struct{}
}

// Lock waits until no other transaction on this node holds one of the names. It ignores empty names.
func (t *Txn) Lock(names ...string) (unlock func(), err error) {
	var all []lockName
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if name != "" {
			all = append(all, lockName{TenantOf(t.ctx), name})
		}
	}
	t.locked = all
	unlock, err = t.engine.locks.lock(t.ctx, all)
	if err == nil && t.engine.contended.hasAny(all) && t.redirect() {
		unlock()
		return nil, errRedirected
	}
	return unlock, err
}

// lock joins the queues of all names at once, so transactions get their turns in the order of arrival and cannot deadlock.
func (l *locks) lock(ctx context.Context, all []lockName) (unlock func(), err error) {
	released := make(chan struct{})
	ahead := l.enqueue(all, released)
	unlock = func() {
		for _, other := range ahead {
			<-other
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, name := range all {
			if l.last[name] == released {
				delete(l.last, name)
			}
		}
		close(released)
	}
	if len(ahead) > 0 {
		defer admission.Yield(ctx)()
	}
	for _, other := range ahead {
		select {
		case <-other:
		case <-ctx.Done():
			go unlock() // those behind it must still wait for those ahead
			return nil, ctx.Err()
		}
	}
	return unlock, nil
}

// enqueue returns the channels of the transactions that are directly ahead.
func (l *locks) enqueue(all []lockName, released chan struct{}) (ahead []chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last == nil {
		l.last = map[lockName]chan struct{}{}
	}
	for _, name := range all {
		if other := l.last[name]; other != nil {
			ahead = append(ahead, other)
		}
		l.last[name] = released
	}
	return ahead
}

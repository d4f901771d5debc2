package store

import (
	"context"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxRecent is the minimum number of recent events kept for feed consumers that are caught up. Each takes 40 bytes.
const maxRecent = 1 << 13

// EventTypes is a set of event types. The union of two sets is a | b.
type EventTypes uint64

// EventTypesOf returns the set of one type. Types whose numbers differ by a multiple of 64 are not told apart.
func EventTypesOf(t pb.EventType) EventTypes { return 1 << (uint32(t) % 64) }

// An EventFilter selects events of one tenant.
type EventFilter struct {
	Tenant  graph.Tenant
	Session graph.Position // 0 for all
	Types   EventTypes
}

// A mark summarizes a recent event with the fields that feed consumers filter on.
type mark struct {
	key     EventKey
	tenant  graph.Tenant
	session graph.Position // session of the event's node, or 0
	typ     pb.EventType
}

func (f EventFilter) matches(m mark) bool {
	inSession := f.Session == 0 || f.Session == m.session
	return f.Tenant == m.tenant && inSession && f.Types&EventTypesOf(m.typ) != 0
}

// An eventScope is a session, or with session 0 a whole tenant.
type eventScope struct {
	tenant  graph.Tenant
	session graph.Position
}

// waiters is the group of consumers that wait with one filter.
type waiters struct {
	members int // guarded by recent.mu
	woken   chan struct{}
	// quietThrough is the last revision without an event for the group. It is set before woken is closed.
	quietThrough graph.Revision
}

// recent holds the latest events of all tenants, and the consumers that wait for the next. A commit looks its events up
// in waiting, so a consumer that they do not concern costs it nothing.
type recent struct {
	mu      sync.RWMutex
	from    EventKey       // guarded by mu: marks has all events after it
	marks   []mark         // guarded by mu: in order
	upTo    graph.Revision // guarded by mu
	version uint64         // guarded by mu: see RecentEvents.Version
	// waiting has no empty map and no empty group. Guarded by mu.
	waiting map[eventScope]map[EventTypes]*waiters
}

// add records the events of a commit, and wakes the consumers that they concern.
func (r *recent) add(marks []mark, revision graph.Revision, changesEarlier bool) {
	var due []*waiters
	r.mu.Lock()
	r.marks = append(r.marks, marks...)
	r.upTo = revision
	if changesEarlier {
		r.version++
	}
	if over := len(r.marks) - maxRecent; over > maxRecent {
		r.from = r.marks[over-1].key
		r.marks = append(r.marks[:0], r.marks[over:]...)
	}
	for _, m := range marks {
		due = r.takeWaitingLocked(due, eventScope{m.tenant, 0}, m)
		due = r.takeWaitingLocked(due, eventScope{m.tenant, m.session}, m)
	}
	r.mu.Unlock()
	for _, g := range due {
		close(g.woken)
	}
}

// takeWaitingLocked moves the groups of a scope that wait for an event's type to due.
func (r *recent) takeWaitingLocked(due []*waiters, scope eventScope, m mark) []*waiters {
	for types, g := range r.waiting[scope] {
		if types&EventTypesOf(m.typ) != 0 {
			g.quietThrough = m.key.Revision - 1
			due = append(due, g)
			r.removeLocked(scope, types)
		}
	}
	return due
}

func (r *recent) removeLocked(scope eventScope, types EventTypes) {
	delete(r.waiting[scope], types)
	if len(r.waiting[scope]) == 0 {
		delete(r.waiting, scope)
	}
}

// restart clears the events after the state has been replaced, and wakes all consumers.
func (r *recent) restart(sys System) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, groups := range r.waiting {
		for _, g := range groups {
			g.quietThrough = r.upTo
			close(g.woken)
		}
	}
	r.waiting = map[eventScope]map[EventTypes]*waiters{}
	r.from = sys.LastEvent
	r.marks = nil
	r.upTo = sys.revision()
	r.version++
}

// afterLocked returns the marks after a key.
func (r *recent) afterLocked(key EventKey) []mark {
	next, _ := slices.BinarySearchFunc(r.marks, key, func(m mark, k EventKey) int {
		if k.Less(m.key) {
			return 1
		}
		return -1
	})
	return r.marks[next:]
}

// changesEarlierEvents reports whether a write can change what a reader gets for an event of an earlier batch: it
// redacts or trims the event, or it is of a tombstone, under which events are redacted when they are read.
func (b *Batch) changesEarlierEvents(w *write) bool {
	if w.key[0] == spaceFeed {
		return len(b.events) == 0 || parseEventKey(w.key).Less(b.events[0].key)
	}
	return w.key[0] == spaceTombstone
}

// RecentEvents lists the events of a filter after a key.
type RecentEvents struct {
	// Known is false if the recent events do not reach back to the key. Keys is then empty.
	Known bool
	// Keys are in order. Unless they reach the limit, they are all through revision UpTo.
	Keys []EventKey
	UpTo graph.Revision
	// Version increases when an event may have been redacted or trimmed, or the state replaced, before Commit or
	// Install returns. An event from a snapshot that is taken after this call stays current as long as Version does.
	Version uint64
}

// RecentEvents returns up to limit events of a filter after a key. It reads no row.
func (s *Store) RecentEvents(f EventFilter, after EventKey, limit int) RecentEvents {
	r := &s.recent
	r.mu.RLock()
	defer r.mu.RUnlock()
	found := RecentEvents{Known: !after.Less(r.from), UpTo: r.upTo, Version: r.version}
	if !found.Known {
		return found
	}
	for _, m := range r.afterLocked(after) {
		if len(found.Keys) == limit {
			break
		}
		if f.matches(m) {
			found.Keys = append(found.Keys, m.key)
		}
	}
	return found
}

// AwaitEvent returns when the filter may have an event after a key, or with the cause of ctx when that ends. The filter
// has no event between the key and the end of revision quietThrough, so a consumer that has waited for long continues
// from there, even if its key has been trimmed.
func (s *Store) AwaitEvent(ctx context.Context, f EventFilter, after EventKey) (quietThrough graph.Revision, err error) {
	g := s.recent.join(f, after)
	if g == nil {
		return 0, nil
	}
	select {
	case <-g.woken:
		return g.quietThrough, nil
	case <-ctx.Done():
		s.recent.leave(f, g)
		return 0, context.Cause(ctx)
	}
}

// join adds a consumer to the group of its filter. It returns nil if there may be an event after the key already.
func (r *recent) join(f EventFilter, after EventKey) *waiters {
	r.mu.Lock()
	defer r.mu.Unlock()
	if after.Less(r.from) || slices.ContainsFunc(r.afterLocked(after), f.matches) {
		return nil
	}
	scope := eventScope{f.Tenant, f.Session}
	if r.waiting[scope] == nil {
		r.waiting[scope] = map[EventTypes]*waiters{}
	}
	g := r.waiting[scope][f.Types]
	if g == nil {
		g = &waiters{woken: make(chan struct{})}
		r.waiting[scope][f.Types] = g
	}
	g.members++
	return g
}

// leave removes a consumer from its group, which may have been woken meanwhile.
func (r *recent) leave(f EventFilter, g *waiters) {
	r.mu.Lock()
	defer r.mu.Unlock()
	scope := eventScope{f.Tenant, f.Session}
	g.members--
	if g.members == 0 && r.waiting[scope][f.Types] == g {
		r.removeLocked(scope, f.Types)
	}
}

func (s System) revision() graph.Revision { return graph.Revision(s.Applied + s.Base) }

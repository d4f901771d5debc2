package tenancy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A Directory caches the rows of tenants. It is safe for concurrent use.
type Directory struct {
	store   *store.Store
	current atomic.Pointer[Tenants]
	// loading serializes reloads.
	loading sync.Mutex
}

// NewDirectory returns a directory of the tenants in a store.
func NewDirectory(s *store.Store) *Directory { return &Directory{store: s} }

// An Entry is a tenant that is not deleted. Its row must not be modified. Its load outlives changes of the row.
type Entry struct {
	Row *logpb.Tenant
	*Load
}

// Tenants is an immutable set of the tenants that are not deleted, including `default`.
type Tenants struct {
	byID   map[graph.Tenant]*Entry
	byName map[string]*Entry
	// audited holds the ids of the tenants whose reads are recorded, in ascending order.
	audited []uint32
	// stale is closed when the rows have changed.
	stale <-chan struct{}
}

// ByID returns a tenant, or nil.
func (t *Tenants) ByID(id graph.Tenant) *Entry { return t.byID[id] }

// ByName returns a tenant, or nil.
func (t *Tenants) ByName(name string) *Entry { return t.byName[name] }

// AuditsReads reports whether a tenant has read auditing on.
func (t *Tenants) AuditsReads(id graph.Tenant) bool {
	_, on := slices.BinarySearch(t.audited, uint32(id))
	return on
}

// OnlyDefault reports whether `default` is the only tenant.
func (t *Tenants) OnlyDefault() bool { return len(t.byID) == 1 }

// All returns `default` and then the other tenants by name.
func (t *Tenants) All() []*Entry {
	first := t.byID[graph.DefaultTenant]
	rest := slices.DeleteFunc(slices.Collect(maps.Values(t.byID)), func(e *Entry) bool { return e == first })
	slices.SortFunc(rest, func(a, b *Entry) int { return strings.Compare(a.Row.Name, b.Row.Name) })
	return append([]*Entry{first}, rest...)
}

func (t *Tenants) isCurrent() bool {
	if t == nil {
		return false
	}
	select {
	case <-t.stale:
		return false
	default:
		return true
	}
}

// Get returns the tenants as of the last command that this node has applied. It takes no lock unless they have changed.
func (d *Directory) Get() (*Tenants, error) {
	if t := d.current.Load(); t.isCurrent() {
		return t, nil
	}
	d.loading.Lock()
	defer d.loading.Unlock()
	old := d.current.Load()
	if old.isCurrent() {
		return old, nil
	}
	if old == nil {
		old = &Tenants{}
	}
	next := &Tenants{byID: map[graph.Tenant]*Entry{}, byName: map[string]*Entry{}, stale: d.store.TenantsChanged()}
	snap := d.store.Snapshot()
	defer snap.Close()
	rows, err := snap.Tenants()
	if err != nil {
		return nil, fmt.Errorf("read tenants: %w", err)
	}
	audited, err := snap.AuditedTenants()
	if err != nil {
		return nil, fmt.Errorf("read tenants: %w", err)
	}
	next.audited = audited.Ids
	for _, row := range append(rows, Default()) {
		id := graph.Tenant(row.Id)
		e := &Entry{Row: row, Load: &Load{}}
		if before := old.byID[id]; before != nil {
			e.Load = before.Load
		}
		e.update(row)
		if row.State != Deleted {
			next.byID[id] = e
			next.byName[row.Name] = e
		}
	}
	d.current.Store(next)
	return next, nil
}

// Run reloads the directory whenever the rows change, which ends the streams of tenants that were suspended or deleted.
// It returns when ctx is done.
func (d *Directory) Run(ctx context.Context) {
	for {
		changed := d.store.TenantsChanged()
		_, _ = d.Get() // the next call gets the same error, and reports it
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

package txn

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// FindTenant calls find on this node's tenants. This node may be behind, so it tries again after a read index before it
// returns an error, unless the call reads local state.
func (e *Engine) FindTenant(ctx context.Context, find func(*tenancy.Tenants) (*tenancy.Entry, error)) (*tenancy.Entry, error) {
	all, err := e.Tenants.Get()
	if err != nil {
		return nil, err
	}
	if t, err := find(all); err == nil || CallOf(ctx).Consistency == Local {
		return t, err
	}
	if err := e.Barrier(ctx); err != nil {
		return nil, err
	}
	all, err = e.Tenants.Get()
	if err != nil {
		return nil, err
	}
	return find(all)
}

// TenantNamed is FindTenant for the name in a field of a request.
func (e *Engine) TenantNamed(ctx context.Context, field, name string) (*tenancy.Entry, error) {
	return e.FindTenant(ctx, func(all *tenancy.Tenants) (*tenancy.Entry, error) { return all.Named(field, name) })
}

// AuditsReads reports whether a tenant has read auditing on, as far as this node has applied the log. If the switch
// cannot be read it counts as on.
func (e *Engine) AuditsReads(t graph.Tenant) bool {
	all, err := e.Tenants.Get()
	if err != nil {
		return true
	}
	return all.AuditsReads(t)
}

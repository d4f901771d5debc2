package rpc

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

// errOtherTenant does not name the tenant, so that it is the same whether or not that exists.
var errOtherTenant = &graph.Error{Kind: graph.Precondition, Reason: tenancy.ReasonDenied,
	Message: "acting for another tenant needs the role operator"}

// enterTenant sets the tenant of a call, and enforces that tenant's state and its quotas of requests and streams.
func (s *Server) enterTenant(ctx context.Context, c *call, next chain) error {
	if methodRoles[c.fullMethod] == auth.None {
		return next.run(ctx, c)
	}
	t, err := s.resolveTenant(ctx, c)
	if err != nil {
		return err
	}
	c.Tenant, c.TenantName = graph.Tenant(t.Row.Id), t.Row.Name
	if c.Tenant != graph.DefaultTenant {
		ctx = tenantctx.With(ctx, c.Tenant)
	}
	switch {
	case !isLoad(c.fullMethod): // reflection is not load
	case c.stream == nil:
		err = t.Admit(ctx, c.Caller(), time.Now())
	default:
		var done func()
		if done, err = t.AdmitStream(c.Caller(), time.Now(), c.stream.cancel); err == nil {
			defer done()
		}
	}
	if err != nil {
		return err
	}
	return next.run(ctx, c)
}

// resolveTenant returns the tenant of the call's credential, or the one that an operator names. It completes the
// tenant's id and name in the identity.
func (s *Server) resolveTenant(ctx context.Context, c *call) (*tenancy.Entry, error) {
	own, err := s.findTenant(ctx, func(all *tenancy.Tenants) (*tenancy.Entry, error) {
		t := all.ByID(c.Identity.TenantID)
		if c.Identity.TenantID == 0 {
			t = all.ByName(c.Identity.TenantName)
		}
		if t == nil {
			return nil, tenancy.Caller{}.Refusal(nil)
		}
		return t, tenancy.Caller{}.Refusal(t.Row)
	})
	if err != nil {
		return nil, err
	}
	c.Identity.TenantID, c.Identity.TenantName = graph.Tenant(own.Row.Id), own.Row.Name
	c.Tenant, c.TenantName = c.Identity.TenantID, c.Identity.TenantName
	names := metadata.ValueFromIncomingContext(ctx, keyTenant)
	switch c.namesTenant = len(names) > 0; {
	case len(names) > 1:
		return nil, graph.Invalidf(keyTenant, "was given %d times", len(names))
	case len(names) == 0 || names[0] == own.Row.Name:
		return own, nil
	case c.Identity.Role < auth.Operator:
		return nil, errOtherTenant
	}
	return s.findTenant(ctx, tenantNamed(keyTenant, names[0]))
}

// findTenant calls find on this node's tenants. This node may be behind, so it tries again after a read index before it
// returns an error, unless the call reads local state.
func (s *Server) findTenant(ctx context.Context, find func(*tenancy.Tenants) (*tenancy.Entry, error)) (*tenancy.Entry, error) {
	all, err := s.tenants.Get()
	if err != nil {
		return nil, err
	}
	if t, err := find(all); err == nil || callOf(ctx).Consistency == txn.Local {
		return t, err
	}
	if err := s.engine.Barrier(ctx); err != nil {
		return nil, err
	}
	if all, err = s.tenants.Get(); err != nil {
		return nil, err
	}
	return find(all)
}

// tenantNamed returns the search for the tenant whose name is in a field of a request.
func tenantNamed(field, name string) func(*tenancy.Tenants) (*tenancy.Entry, error) {
	return func(all *tenancy.Tenants) (*tenancy.Entry, error) {
		if name == "" {
			return nil, graph.Invalidf(field, "is empty")
		}
		if t := all.ByName(name); t != nil {
			return t, nil
		}
		return nil, &graph.Error{Kind: graph.NotFound, ResourceType: "tenant", ResourceName: name,
			Message: fmt.Sprintf("tenant %.80q not found", name)}
	}
}

// tenantByName returns the row of a tenant as this node has applied it, or NOT_FOUND if there is none or it is deleted.
// The tenant may be suspended or being deleted. The caller must not modify the row.
func (s *Server) tenantByName(name string) (*logpb.Tenant, error) {
	all, err := s.tenants.Get()
	if err != nil {
		return nil, err
	}
	t, err := tenantNamed("tenant", name)(all)
	if err != nil {
		return nil, err
	}
	return t.Row, nil
}

// tenantByID is like tenantByName.
func (s *Server) tenantByID(id graph.Tenant) (*logpb.Tenant, error) {
	all, err := s.tenants.Get()
	if err != nil {
		return nil, err
	}
	if t := all.ByID(id); t != nil {
		return t.Row, nil
	}
	return nil, &graph.Error{Kind: graph.NotFound, ResourceType: "tenant", Message: fmt.Sprintf("tenant %d not found", id)}
}

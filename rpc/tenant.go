package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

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
	_, isJob := jobIdentity(ctx)
	switch {
	case isJob: // it must not use up the request quota that recording needs
	case !isLoad(c.fullMethod): // reflection is not load
	case c.stream == nil:
		if err := t.Admit(ctx, c.Caller(), time.Now()); err != nil {
			return err
		}
	default:
		done, err := t.AdmitStream(c.Caller(), time.Now(), c.stream.cancel)
		if err != nil {
			return err
		}
		defer done()
	}
	return next.run(ctx, c)
}

// resolveTenant returns the tenant of the call's credential, or the one that an operator names. It completes the
// tenant's id and name in the identity.
func (s *Server) resolveTenant(ctx context.Context, c *call) (*tenancy.Entry, error) {
	own, err := s.engine.FindTenant(ctx, func(all *tenancy.Tenants) (*tenancy.Entry, error) {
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
	c.NamesTenant = len(names) > 0
	switch {
	case len(names) > 1:
		return nil, graph.Invalidf(keyTenant, "was given %d times", len(names))
	case len(names) == 0 || names[0] == own.Row.Name:
		return own, nil
	case c.Identity.Role < auth.Operator:
		return nil, tenancy.ErrOtherTenant
	}
	return s.engine.TenantNamed(ctx, keyTenant, names[0])
}

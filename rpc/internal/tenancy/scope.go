// Package tenancy holds what a node knows of tenants outside the state machine: a cache of their rows, their load on
// this node, and the names that keep their data apart in external services. It knows nothing of gRPC or credentials.
package tenancy

import (
	"context"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// The states of a tenant, in the order of their numbers.
const (
	Active    = logpb.TenantState_TENANT_STATE_ACTIVE
	Suspended = logpb.TenantState_TENANT_STATE_SUSPENDED
	Deleting  = logpb.TenantState_TENANT_STATE_DELETING
	Deleted   = logpb.TenantState_TENANT_STATE_DELETED
)

// Reasons of refusals.
const (
	ReasonSuspended    = "TENANT_SUSPENDED"
	ReasonUnknown      = "TENANT_UNKNOWN"
	ReasonDenied       = "TENANT_DENIED"
	ReasonRequestQuota = "QUOTA_REQUESTS_PER_SECOND"
	ReasonStreamQuota  = "QUOTA_STREAMS"
)

// Default returns the row that stands for the tenant `default`, which has no stored one.
func Default() *logpb.Tenant {
	return &logpb.Tenant{Id: uint32(graph.DefaultTenant), Name: graph.DefaultTenantName, State: Active}
}

type scopeKey struct{}

// With returns a context for work on behalf of a tenant.
func With(ctx context.Context, t graph.Tenant) context.Context {
	return context.WithValue(ctx, scopeKey{}, t)
}

// Stored returns the tenant of ctx as manifests store it: 0 for `default`, which is also the tenant of a context that
// has none.
func Stored(ctx context.Context) uint32 {
	if t, _ := ctx.Value(scopeKey{}).(graph.Tenant); t != graph.DefaultTenant {
		return uint32(t)
	}
	return 0
}

// Prefix returns the prefix of the ids that external services get for the tenant of ctx: `t<id>.`, or nothing for
// `default`. Two tenants may have sessions with the same id, because imports derive ids from content. No session id and
// no policy name of `default` contains a dot.
func Prefix(ctx context.Context) string {
	if t := Stored(ctx); t != 0 {
		return "t" + strconv.FormatUint(uint64(t), 10) + "."
	}
	return ""
}

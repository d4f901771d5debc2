// Package tenantctx carries a tenant in a context to the clients of external services, which all tenants share.
package tenantctx

import (
	"context"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

type key struct{}

// With returns a context for work on behalf of a tenant.
func With(ctx context.Context, t graph.Tenant) context.Context {
	return context.WithValue(ctx, key{}, t)
}

// Prefix returns the prefix of the ids that external services get for the tenant of ctx: `t<id>.`, or nothing for
// `default` and for a context without a tenant. Two tenants may have sessions with the same id, because imports derive
// ids from content. No session id and no policy name contains a dot.
func Prefix(ctx context.Context) string {
	if t, _ := ctx.Value(key{}).(graph.Tenant); t > graph.DefaultTenant {
		return "t" + strconv.FormatUint(uint64(t), 10) + "."
	}
	return ""
}

// Package tenancy holds what a node knows of tenants outside the state machine: a cache of their rows, and their load
// on this node. It knows nothing of gRPC or credentials.
package tenancy

import (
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
	ReasonDeleting     = "TENANT_DELETING"
	ReasonUnknown      = "TENANT_UNKNOWN"
	ReasonDenied       = "TENANT_DENIED"
	ReasonRequestQuota = "QUOTA_REQUESTS_PER_SECOND"
	ReasonStreamQuota  = "QUOTA_STREAMS"
)

// Default returns the row that stands for the tenant `default`, which has no stored one.
func Default() *logpb.Tenant {
	return &logpb.Tenant{Id: uint32(graph.DefaultTenant), Name: graph.DefaultTenantName, State: Active}
}

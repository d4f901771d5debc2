// Package auth authenticates callers by API key, OIDC token or client certificate, and defines their roles.
package auth

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A Role is a set of permissions. Each role includes those below it.
type Role uint32

// The roles, in ascending order. The numbers are stored with API keys.
const (
	// None permits only health checks.
	None Role = iota
	// Reader reads the graph and the events of its tenant.
	Reader
	// Writer also creates, updates and deletes records.
	Writer
	// Admin also imports, exports, erases and archives, and manages the keys of its tenant.
	Admin
	// Operator also manages the cluster, backups, plugins and all tenants.
	Operator
)

var roleNames = []string{"none", "reader", "writer", "admin", "operator"}

func (r Role) String() string {
	if r > Operator {
		return "unknown"
	}
	return roleNames[r]
}

// ParseRole returns the role of a name, or None if there is no such role.
func ParseRole(name string) Role { return Role(max(slices.Index(roleNames, name), 0)) }

// An Identity is an authenticated caller.
type Identity struct {
	// CredentialID names the credential in audit records and on the records that it writes. It is no secret. It is empty
	// for an anonymous caller.
	CredentialID string
	Role         Role
	// An API key sets TenantID. A token or a certificate sets only TenantName, which the server resolves.
	TenantID   graph.Tenant
	TenantName string
}

// Anonymous is the identity of a caller without a credential, on a server that requires none.
func Anonymous() Identity { return Identity{Role: Operator, TenantID: graph.DefaultTenant} }

package tenancy

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// ErrOtherTenant does not name the tenant, so that it is the same whether or not that exists.
var ErrOtherTenant = &graph.Error{Kind: graph.Precondition, Reason: ReasonDenied,
	Message: "acting for another tenant needs the role operator"}

// Named returns the tenant whose name is in a field of a request.
func (t *Tenants) Named(field, name string) (*Entry, error) {
	if name == "" {
		return nil, graph.Invalidf(field, "is empty")
	}
	if entry := t.ByName(name); entry != nil {
		return entry, nil
	}
	return nil, &graph.Error{Kind: graph.NotFound, ResourceType: "tenant", ResourceName: name,
		Message: fmt.Sprintf("tenant %.80q not found", name)}
}

// RowByName returns the row of a tenant as this node has applied it, or NOT_FOUND if there is none or it is deleted.
// The tenant may be suspended or being deleted. The caller must not modify the row.
func (d *Directory) RowByName(name string) (*logpb.Tenant, error) {
	all, err := d.Get()
	if err != nil {
		return nil, err
	}
	t, err := all.Named("tenant", name)
	if err != nil {
		return nil, err
	}
	return t.Row, nil
}

// RowByID is like RowByName.
func (d *Directory) RowByID(id graph.Tenant) (*logpb.Tenant, error) {
	all, err := d.Get()
	if err != nil {
		return nil, err
	}
	if t := all.ByID(id); t != nil {
		return t.Row, nil
	}
	return nil, &graph.Error{Kind: graph.NotFound, ResourceType: "tenant", Message: fmt.Sprintf("tenant %d not found", id)}
}

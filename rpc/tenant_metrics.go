package rpc

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// tenantGauges returns the gauges of all tenants, from one snapshot.
func (s *Server) tenantGauges() (gauges []telemetry.Tenant, err error) {
	all, err := s.tenants.Get()
	if err != nil {
		return nil, err
	}
	snap := s.machine.Store().Snapshot()
	defer snap.Close()
	for _, t := range all.All() {
		id := graph.Tenant(t.Row.Id)
		view, g := snap.View(id), telemetry.Tenant{Name: t.Row.Name, StoredBytes: -1, MaxStoredBytes: t.Row.MaxStoredBytes}
		_, g.Streams = t.Current(time.Now())
		if g.Counts, err = txn.CountsOf(view); err == nil && id != graph.DefaultTenant { // `default` has no counter to read
			g.StoredBytes, err = view.StoredBytes()
		}
		if err != nil {
			return nil, err
		}
		gauges = append(gauges, g)
	}
	return gauges, nil
}

// counts returns the record counts of all tenants together.
func (s *Server) counts() (sum telemetry.Counts, err error) {
	all, err := s.tenantGauges()
	for _, t := range all {
		sum.Nodes, sum.Edges = sum.Nodes+t.Nodes, sum.Edges+t.Edges
		sum.Sessions, sum.ActiveSessions = sum.Sessions+t.Sessions, sum.ActiveSessions+t.ActiveSessions
	}
	return sum, err
}

// visibleRequestRate returns the request rate that a caller may see: that of its tenant, unless the node's rate shows
// nothing of other tenants or the caller is an operator who named none.
func (s *Server) visibleRequestRate(c *call, ofNode int64) (int64, error) {
	all, err := s.tenants.Get()
	if err != nil || all.OnlyDefault() || c.Identity.Role == auth.Operator && !c.NamesTenant {
		return ofNode, err
	}
	var own int64
	if t := all.ByID(c.Tenant); t != nil {
		own, _ = t.Current(time.Now())
	}
	return own, nil
}

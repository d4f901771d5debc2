package tenants

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// Gauges returns the gauges of all tenants, from one snapshot.
func Gauges(e *txn.Engine) (gauges []telemetry.Tenant, err error) {
	all, err := e.Tenants.Get()
	if err != nil {
		return nil, err
	}
	snap := e.Machine.Store().Snapshot()
	defer snap.Close()
	for _, t := range all.All() {
		id := graph.Tenant(t.Row.Id)
		view := snap.View(id)
		g := telemetry.Tenant{Name: t.Row.Name, StoredBytes: -1, MaxStoredBytes: t.Row.MaxStoredBytes}
		_, g.Streams = t.Current(time.Now())
		g.Counts, err = txn.CountsOf(view)
		if err != nil {
			return nil, err
		}
		if id != graph.DefaultTenant { // `default` has no counter to read
			g.StoredBytes, err = view.StoredBytes()
			if err != nil {
				return nil, err
			}
		}
		gauges = append(gauges, g)
	}
	return gauges, nil
}

// Counts returns the record counts of all tenants together.
func Counts(e *txn.Engine) (sum telemetry.Counts, err error) {
	all, err := Gauges(e)
	for _, t := range all {
		sum.Nodes += t.Nodes
		sum.Edges += t.Edges
		sum.Sessions += t.Sessions
		sum.ActiveSessions += t.ActiveSessions
	}
	return sum, err
}

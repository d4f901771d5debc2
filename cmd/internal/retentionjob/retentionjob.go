// Package retentionjob accesses the stored state of the job that deletes expired sessions, for the server and for a restore.
package retentionjob

import (
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A Policy is a retention policy that deletes sessions.
type Policy struct {
	Tenant string `json:"tenant"`
	Name   string `json:"name"`
	Days   uint32 `json:"days"`
}

// DeletingPolicies returns the policies with automatic deletion, of all tenants.
func DeletingPolicies(rows *store.Store) ([]Policy, error) {
	snap := rows.Snapshot()
	defer snap.Close()
	tenants, err := snap.Tenants()
	if err != nil {
		return nil, fmt.Errorf("read the tenants: %w", err)
	}
	tenants = slices.Insert(tenants, 0, &logpb.Tenant{Id: uint32(graph.DefaultTenant), Name: "default"})
	var deleting []Policy
	for _, tenant := range tenants {
		policies, err := snap.TenantPolicies(graph.Tenant(tenant.Id))
		if err != nil {
			return nil, fmt.Errorf("read the retention policies of the tenant %s: %w", tenant.Name, err)
		}
		for _, p := range policies {
			if p.AutoDelete {
				deleting = append(deleting, Policy{Tenant: tenant.Name, Name: p.Name, Days: p.Days})
			}
		}
	}
	return deleting, nil
}

// Pause pauses the job in a store that belongs to no cluster yet.
func Pause(rows *store.Store) error {
	batch := rows.Begin()
	state := jobs.DutyState(jobs.Retention, logpb.JobMode_JOB_MODE_PAUSED)
	state.Change = batch.System().Commands
	batch.PutJob(state)
	return batch.Commit()
}

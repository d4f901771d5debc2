package server

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
)

// observatoryJob names the job that exports events. The name is replicated state: never change it.
const observatoryJob = "observatory"

// newObservatoryJob returns the job that sends every event to the observatory, in the form that clients see.
func newObservatoryJob(node *cluster.Node, sender *observatory.Sender) jobs.Job {
	sender.Cluster = func() string { return node.Identity().ClusterID }
	return jobs.Job{Name: observatoryJob, Deliver: func(ctx context.Context, events []jobs.Event) error {
		converted := make([]observatory.Event, len(events))
		names := map[graph.Tenant]string{}
		for i, e := range events {
			if names[e.Tenant] == "" {
				row, err := tenantRow(node, e.Tenant)
				if err != nil {
					return err
				}
				names[e.Tenant] = cmp.Or(row.GetName(), rpc.TenantName(e.Tenant))
			}
			converted[i] = observatory.Event{Event: rpc.EventOf(e.Lineage, e.Key, e.Stored), Tenant: names[e.Tenant]}
		}
		return sender.Deliver(ctx, converted)
	}}
}

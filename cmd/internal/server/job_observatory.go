package server

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
)

// observatoryJob is the name of the job that sends events, in the replicated state: never change it.
const observatoryJob = "observatory"

// newObservatoryJob sends the events of a node's cluster as callers see them.
func newObservatoryJob(node *cluster.Node, sender *observatory.Sender) jobs.Job {
	sender.Cluster = func() string { return node.Identity().ClusterID }
	return jobs.Job{Name: observatoryJob, Deliver: func(ctx context.Context, events []jobs.Event) error {
		told := make([]observatory.Event, len(events))
		for i, e := range events {
			told[i] = observatory.Event{Event: rpc.EventOf(e.Lineage, e.Key, e.Stored), Tenant: rpc.TenantName(e.Tenant)}
		}
		return sender.Deliver(ctx, told)
	}}
}
